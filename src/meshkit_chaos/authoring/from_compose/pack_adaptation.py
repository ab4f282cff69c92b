"""Adaptation of a pack's files to the size, credentials and timeouts of the user's system."""

import json
import math
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from meshkit_chaos.authoring.from_compose.draft import ENVIRONMENT_FILE, Draft
from meshkit_chaos.authoring.from_compose.layout import (
    CREATES_REDIS_CLUSTER,
    SERVERS,
    container_names,
    ports_as,
    server_of,
)
from meshkit_chaos.authoring.from_compose.services import Service
from meshkit_chaos.authoring.packs import Pack
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.redaction.encodings import MIN_SECRET_LENGTH
from meshkit_chaos.scenario.input_files import SCENARIOS

_PACK_SIZE: Final = 3
"""The number of members, or of Redis Cluster masters, that the packs' scenarios are written for."""
_REDIS_AUTH_SETTINGS: Final = "requirepass|(?:REDIS|VALKEY)_PASSWORD(?:_FILE)?"
_SENTINEL_AUTH_SETTINGS: Final = "requirepass|(?:REDIS|VALKEY)_SENTINEL_PASSWORD(?:_FILE)?"
_PATRONI_PROBE: Final = """\
      http: # Patroni queries PostgreSQL, which has a write position only if it is not in recovery
        url: http://${member.host}:${member.port.rest}/patroni
        path: xlog.location
"""


@dataclass(frozen=True, slots=True)
class PackAdapter:
    """The servers that are a pack's members, and the function that adapts the pack's files in a draft."""

    servers: tuple[str, ...]
    adapt: Callable[[Draft], None]


def add_pack(draft: Draft, pack: Pack) -> None:
    """Add the members' ports, and a pack's base file and scenarios. Its tests describe its own members, and are left out."""
    adapter = ADAPTERS[pack.name]
    for member in draft.layout.members:
        server = server_of(member)
        draft.ports[member.name] = ports_as(member, server if server in adapter.servers else adapter.servers[0])
    add_pack_files(draft, pack, adapter.adapt)


def add_pack_files(draft: Draft, pack: Pack, adapt: Callable[[Draft], None]) -> None:
    files = pack.read_files()
    draft.base = f"{pack.name}-base.yaml"
    draft.files = {name: text for name, text in files.items() if re.fullmatch(r"chaos-scenarios[\w-]*\.yaml", name)}
    draft.files.pop("chaos-scenarios-upgrade.yaml", None)  # the user's files name only one version
    rewrite(draft, r"^environment: .*", f"environment: {ENVIRONMENT_FILE}")
    rewrite(draft, r" +needs root, or user namespaces$", "")
    draft.notes.append(f"the roles and the readiness check are those of the pack, in {draft.base}")
    adapt(draft)
    draft.files[draft.base] = files[draft.base]


def rewrite(draft: Draft, pattern: str, replacement: str | Callable[[re.Match[str]], str]) -> None:
    """Replace a multi-line pattern in all files of the draft."""
    draft.files = {name: re.sub(pattern, replacement, text, flags=re.MULTILINE) for name, text in draft.files.items()}


def set_threshold(draft: Draft, indicator: str, good: str) -> None:
    rewrite(draft, rf"^(  {indicator}:\n(?:    .*\n)*?    good: ).*", rf'\1"{good}"')


def _first_setting(services: Sequence[Service], names: str) -> str:
    return next(filter(None, (service.setting(names) for service in services)), "")


def _add_secret(draft: Draft, variable: str, value: str) -> str:
    """Declare a secret that is read from an environment variable, and return its template. The value is never written."""
    draft.keys.setdefault("secrets", {})[variable] = {"env": variable}
    draft.notes.append(f"export {variable} before a run; members require this password, and it was not copied")
    if len(value) < MIN_SECRET_LENGTH and not value.startswith("$"):
        draft.notes.append(
            f"{variable} is too short to be redacted; use at least {MIN_SECRET_LENGTH} characters, or remove `secrets` from "
            f"{ENVIRONMENT_FILE} and write the password under `vars`"
        )
    return f"${{secret.{variable}}}"


def _note_size(draft: Draft) -> None:
    if (count := len(container_names(draft.layout.members))) != _PACK_SIZE:
        draft.notes.append(
            f"the scenarios are written for {_PACK_SIZE} members, not {count}; check their counts and thresholds"
        )


def _adapt_etcd(draft: Draft) -> None:
    _note_size(draft)
    if _first_setting(draft.layout.members, SERVERS["etcd"].ports["client"][1]).startswith("https"):
        draft.notes.append(f"etcd uses TLS; change http to https in the generated files, and add `tls` to {ENVIRONMENT_FILE}")
    if _first_setting(draft.layout.members, "ETCD_ROOT_PASSWORD"):
        draft.notes.append("the probes cannot log in to etcd; unset ETCD_ROOT_PASSWORD for chaos runs")


def _adapt_zookeeper(draft: Draft) -> None:
    _note_size(draft)
    draft.notes.append("the time limits assume a tickTime of 500; raise them if yours is longer")


def _adapt_nats(draft: Draft) -> None:
    _note_size(draft)
    members = draft.layout.members
    # Routes between the servers have credentials of their own.
    clients = [
        replace(member, settings=re.sub(r"\bcluster\W*\{(?:[^{}]|\{[^{}]*\})*\}", "", member.settings)) for member in members
    ]
    user = _first_setting(clients, "user|NATS_USERNAME").rstrip(",")
    if _first_setting(members, "accounts"):
        draft.notes.append(f"NATS has accounts; if clients must log in, set the variable `login` as {draft.base} shows")
    elif user and (password := _first_setting(clients, "pass|password|NATS_PASSWORD")):
        draft.keys["vars"] = {"login": f',"user":{json.dumps(user)},"pass":"{_add_secret(draft, "NATS_PASSWORD", password)}"'}
    elif token := _first_setting(clients, "auth|token|NATS_TOKEN"):
        draft.keys["vars"] = {"login": f',"auth_token":"{_add_secret(draft, "NATS_TOKEN", token)}"'}
    if silent := [
        member.name for member in members if member.command and not member.port_setting(SERVERS["nats"].ports["monitor"][1])
    ]:
        draft.notes.append(f"no monitoring port was found for {', '.join(silent)}; the pack needs `--http_port 8222`")
    if not any(re.search(r"(?i)jetstream|-js\b", member.settings) for member in members):
        draft.notes.append("JetStream does not seem to be enabled; the pack needs `--jetstream`")


def _adapt_patroni(draft: Draft) -> None:
    layout = draft.layout
    draft.files = {SCENARIOS: draft.files[SCENARIOS]}
    set_threshold(draft, "replicas", f"== {len(container_names(layout.members)) - 1}")
    rewrite(draft, r"^      tcp: # PostgreSQL.*\n(?:        .*\n)+", _PATRONI_PROBE)
    draft.notes.append(
        "`writes` queries Patroni's REST API, and the data and operator scenarios are left out, because they cannot log in"
    )
    stores = [one for one in (*layout.dependencies, *layout.others) if server_of(one) in ("etcd", "zookeeper")]
    if len(container_names(stores)) == 1:
        draft.aliases[stores[0].name] = "store"
        if stores[0] in layout.others:
            layout.others.remove(stores[0])
            layout.dependencies.append(stores[0])
    else:  # a fault on one container of several would pass without taking the store away
        rewrite(draft, r"^  - id: store-.*\n(?:    .*\n)+\n", "")
        draft.notes.append("the store-away scenarios are left out, because they need a store that is a single container")


def _adapt_redis_cluster(draft: Draft) -> None:
    layout, count = draft.layout, len(container_names(draft.layout.members))
    variables = draft.keys["vars"] = {}
    if password := _first_setting(layout.members, _REDIS_AUTH_SETTINGS):
        secret = _add_secret(draft, "REDIS_PASSWORD", password)
        variables["login"] = f"AUTH '{secret}'\r\n"
    everything = (*layout.jobs, *layout.members, *layout.dependencies, *layout.others)
    creators = [one for one in everything if CREATES_REDIS_CLUSTER.search(one.settings)]
    creators = creators or [
        job for job in layout.jobs if re.search("cluster|redis", job.name) and any(map(job.uses, layout.members))
    ]
    replicas = max(0, count // _PACK_SIZE - 1)
    if creators:
        written = _first_setting(creators, "cluster-replicas|[A-Z]+_CLUSTER_REPLICAS")
        replicas = int(written) if written.isdecimal() else replicas
        draft.keys["remove"] = ["clients.form"]
        draft.notes.append(f"the service {creators[0].name} forms the cluster")
    else:
        variables |= {"replicas": str(replicas)} | ({"password": secret} if password else {})
        draft.notes.append("no service seems to form the cluster, so each run forms it with redis-cli")
    masters = count // (replicas + 1)
    set_threshold(draft, "replicated", f"== {count - masters}")
    set_threshold(draft, "whole", f"== {_PACK_SIZE + count - masters}")
    if (masters, replicas) != (_PACK_SIZE, 1):
        draft.notes.append(f"the scenarios are written for 3 masters with 1 replica each, not {masters} with {replicas}")
    written = _first_setting(layout.members, "cluster-node-timeout|[A-Z]+_CLUSTER_NODE_TIMEOUT")
    # A node is pinged after half the timeout at the latest, and only then does the timeout start.
    _allow_for_detection(draft, "cluster-node-timeout", written, default_ms=15_000, pack_ms=2000, factor=1.5)


def _adapt_redis_sentinel(draft: Draft) -> None:
    members = draft.layout.members
    sentinels = [member for member in members if server_of(member) == "sentinel"]
    servers = [member for member in members if member not in sentinels]
    if not sentinels or not servers:
        raise UsageError(
            f"expected both Redis servers and Sentinels among {', '.join(member.name for member in members)}",
            hint="start each Sentinel with a `command` that runs redis-sentinel, or omit --mesh",
        )
    draft.ports = {name: {"main": ports["client"]} for name, ports in draft.ports.items()}
    variables = {_first_setting(sentinels, _SENTINEL_AUTH_SETTINGS): "SENTINEL_PASSWORD"}
    variables[_first_setting(servers, _REDIS_AUTH_SETTINGS)] = "REDIS_PASSWORD"
    # Each member accepts its own password, and a rejected AUTH does not end a login.
    if login := "".join(f"AUTH '{_add_secret(draft, name, value)}'\r\n" for value, name in variables.items() if value):
        draft.keys["vars"] = {"login": login}
    if len(variables) > 1:
        draft.notes.append("servers and Sentinels differ in their password, so reports can quote a harmless AUTH error")
    replicas, watchers = len(container_names(servers)) - 1, len(container_names(sentinels))
    rewrite(draft, "slaves=2,sentinels=3", f"slaves={replicas},sentinels={watchers}")
    set_threshold(draft, "replicated", f"== {replicas}")
    set_threshold(draft, "watched", f">= {watchers}")
    written = _first_setting(sentinels, r"down-after-milliseconds \S+|\w*SENTINEL_DOWN_AFTER\w*")
    default_ms = 60_000 if "bitnami" in sentinels[0].image else 30_000
    _allow_for_detection(draft, "down-after-milliseconds", written, default_ms=default_ms, pack_ms=1000, factor=1)


def _allow_for_detection(draft: Draft, setting: str, written: str, *, default_ms: int, pack_ms: int, factor: float) -> None:
    """Lengthen the failover limits and their faults by the extra time that the user's Redis needs to detect a failure."""
    timeout_ms = int(written) if written.isdecimal() else default_ms
    extra = max(0, math.ceil((timeout_ms - pack_ms) * factor / 1000))
    rewrite(draft, r", here \d s\)", f", here {timeout_ms / 1000:g} s)")
    if extra:
        times = r"(converge: [\w-]+, within: |hold: (?=8s|20s))(\d+)s"
        rewrite(draft, times, lambda found: f"{found[1]}{int(found[2]) + extra}s")
        rewrite(draft, "within six seconds", f"within {6 + extra} seconds")
        rewrite(draft, "after fifteen seconds", f"after {15 + extra} seconds")
    source = "is" if written.isdecimal() else "was not found, and is assumed to be"
    draft.notes.append(
        f"{setting} {source} {timeout_ms}, so a failover may take {6 + extra} s; set your own limit in {SCENARIOS}"
    )


ADAPTERS: Final = {
    "etcd": PackAdapter(("etcd",), _adapt_etcd),
    "nats": PackAdapter(("nats",), _adapt_nats),
    "patroni": PackAdapter(("patroni",), _adapt_patroni),
    "redis-cluster": PackAdapter(("redis",), _adapt_redis_cluster),
    "redis-sentinel": PackAdapter(("redis", "sentinel"), _adapt_redis_sentinel),
    "zookeeper": PackAdapter(("zookeeper",), _adapt_zookeeper),
}
