"""Adaptation of a pack's files to a system that is already running in Kubernetes."""

import re
from collections.abc import Sequence
from typing import Final

import yaml

from meshkit_chaos.authoring.from_compose.draft import Draft
from meshkit_chaos.authoring.from_compose.layout import server_of
from meshkit_chaos.authoring.from_compose.pack_adaptation import add_pack, add_pack_files, rewrite
from meshkit_chaos.authoring.from_kubernetes.cluster_reader import Container, Snapshot, reference_of
from meshkit_chaos.authoring.from_kubernetes.starter_scenarios import find_metrics
from meshkit_chaos.authoring.packs import Pack
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.environments.kinds.kubernetes.client.resources import dig

PACKS: Final = ("etcd", "meshkit", "nats", "patroni", "redis-sentinel", "zookeeper")
_SCENARIO: Final = r"\n^  - id: (\S+)\n(?:    .*\n)+"
_INDICATOR: Final = r"^  ([\w-]+):\n    (?:promql|probe):.*\n(?:    .*\n)*"
_POD_START_S: Final = 60
"""Allows for scheduling a pod, attaching its volumes, and the 30 s for which CoreDNS caches its old address."""


def adapt_pack(draft: Draft, pack: Pack, *, members: Sequence[Container], snapshot: Snapshot) -> None:
    """Add the members' ports, and a pack's base file and scenarios. Raises UsageError if the members do not fit the pack."""
    if pack.name == "meshkit":
        draft.ports = {member.name: _meshkit_ports(member, snapshot) for member in members}
        add_pack_files(draft, pack, _adapt_meshkit)
    elif pack.name == "redis-sentinel":
        _require_servers_and_sentinels(members)
        add_pack(draft, pack)
        _remove_first_write(draft)
        _limit_redis_connections(draft)
    else:
        add_pack(draft, pack)
    _leave_out(draft, r"with: \{process:", "faults in Kubernetes act on all processes of a container")
    base = yaml.safe_load(draft.files[draft.base])
    draft.keys["ready"] = base["ready"]
    # Both run programs on this machine, which cannot resolve the members' names.
    draft.keys["remove"] = [key for key in ("clients", "named_levers") if key in base]
    extra = _POD_START_S + max(member.health_delay_s for member in members)
    waits = r"((?:rollback: \{|steady_state: \{for: \w+, |indicator: [\w-]+, )within: |until: [\w-]+, timeout: )(\d+)s"
    rewrite(draft, waits, lambda found: f"{found[1]}{int(found[2]) + extra}s")
    rewrite(draft, r"^    timeout: \d+m\n", "")
    rewrite(draft, r"^#( Requires root|   meshkit-chaos .*(--env |on the stand-in)).*\n", "")
    draft.notes.append(f"waits for a healthy system are {extra} s longer than in the pack, to let pods start and become ready")


def _require_servers_and_sentinels(members: Sequence[Container]) -> None:
    sentinels = sum(server_of(member) == "sentinel" for member in members)
    if sentinels in {0, len(members)}:
        workloads = ", ".join(dict.fromkeys(reference_of(member.workload) for member in members))
        raise UsageError(
            f"no {'Redis server' if sentinels else 'Sentinel'} was found in {workloads}",
            hint="if another workload runs it, name that workload with a second --from",
        )


def _remove_first_write(draft: Draft) -> None:
    """Remove the check for the key that a client writes after deployment. A probe that wrote the key would hide its loss."""
    rewrite(draft, r"^  kept:\n(?:    .*\n)+|^      - \{recover: kept,.*\n|, kept(?=[],])", "")
    draft.notes.append("the indicator `kept` is left out; the workload `numbers` finds lost writes in every scenario")


def _limit_redis_connections(draft: Draft) -> None:
    """Send fewer requests, because each one opens a port-forward. The probe that times a failover keeps its rate."""
    rewrite(draft, r'^(?=    promql: .*probe="(watched|replicated)")', "      every: 2s\n")
    rewrite(draft, r"^    model: set\n", r"\g<0>    every: 250ms\n")


def _meshkit_ports(member: Container, snapshot: Snapshot) -> dict[str, int]:
    fallbacks = {
        "control": member.port_number(dig(member.spec, "readinessProbe.httpGet.port", 0)),
        "metrics": find_metrics(member, snapshot)[0],
    }
    ports = {
        name: member.port_number(name) or member.port_setting(rf"\w*{name.upper()}_PORT") or fallback
        for name, fallback in fallbacks.items()
    }
    if missing := [name for name, number in ports.items() if not number]:
        raise UsageError(
            f"{reference_of(member.workload)} shows no {missing[0]} port of its container {member.spec['name']}",
            hint="name the container's ports `control` and `metrics`, or choose another one with --member CONTAINER",
        )
    return ports


def _adapt_meshkit(draft: Draft) -> None:
    stores = draft.layout.dependencies
    draft.notes.append(f"each node's id must be its member name, such as {draft.layout.members[0].member_names[0]}")
    _leave_out(draft, "fault: (clock|certificate)-", "Kubernetes environments have no clock or certificate faults")
    if not stores:
        _leave_out(draft, "dependency: leases|links: everyone", "no second --from names a lease store with one replica")
    if not any(
        "lease_store.py" in store.command and store.ports for store in stores
    ):  # only the stand-in's store counts late writes
        del draft.files["chaos-scenarios-fencing.yaml"]


def _leave_out(draft: Draft, pattern: str, reason: str) -> None:
    """Remove the scenarios whose text contains a pattern, and the indicators that only they use."""
    scenarios = (found for text in draft.files.values() for found in re.finditer(_SCENARIO, text, re.MULTILINE))
    ids = [found[1] for found in scenarios if re.search(pattern, found[0])]
    if not ids:
        return
    rewrite(draft, _SCENARIO, lambda found: "" if found[1] in ids else found[0])
    rewrite(draft, _INDICATOR, lambda found: found[0] if found[1] in found.string.replace(found[0], "") else "")
    draft.notes.append(f"{', '.join(ids)} are left out, because {reason}")
