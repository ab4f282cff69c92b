"""Finds the ports of the host that a project's own services connect to.

Such a port must keep its number in a run. Otherwise the run's services would reach whatever else listens there, which is
usually the team's own stack.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Collection, Iterator
from typing import Final

from meshkit_chaos.environments.kinds.compose.compose_model import ComposeModel
from meshkit_chaos.environments.kinds.compose.host_addresses import parse_port_range
from meshkit_chaos.environments.kinds.compose.mounted_text_files import read_text_files
from meshkit_chaos.environments.kinds.compose.shared_data import is_system_path, outside_source

_DOCKER_NAMES: Final = frozenset({"host.docker.internal", "gateway.docker.internal", "host.containers.internal"})


def published_ports(model: ComposeModel) -> set[int]:
    ports = (port for service in model["services"].values() for port in service.get("ports") or ())
    return {number for port in ports for number in parse_port_range(port.get("published"))}


def find_used_host_ports(model: ComposeModel, host_addresses: Collection[str]) -> dict[int, str]:
    """Return the host ports that the services use or may use, each with a sentence on which service does so, and how."""
    published, used = published_ports(model), {}
    for name, service in model["services"].items():
        declared = _declared_host_names(service, host_addresses)
        names = "|".join(map(re.escape, sorted({*declared, *host_addresses, *_DOCKER_NAMES})))
        pattern = re.compile(rf"(?<![\w.-])({names})(?![\w-]|\.\w)(?::(\d+))?")
        mentions = pattern.findall(_settings_text(service))
        for text in _mounted_texts(model, service):
            numbers = published.intersection(map(int, re.findall(r"\b\d{1,5}\b", text)))
            mentions += [(host, one) for host, port in pattern.findall(text) for one in ([port] if port else numbers)]
        # Without a port beside it, the name may be used with any port. Without any mention, the image may use it.
        for host, port in mentions or [(host, "") for host in sorted(declared)[-1:]]:
            if port:
                used[int(port)] = f"{name} refers to {host}:{port}"
            else:
                used = dict.fromkeys(published, f"{name} can reach the host as {host}") | used
    return used


def _declared_host_names(service: ComposeModel, host_addresses: Collection[str]) -> set[str]:
    """Return the names that mean the host because of the service's ``extra_hosts`` or ``network_mode``."""
    entries = service.get("extra_hosts") or ()
    pairs = entries.items() if isinstance(entries, dict) else (re.split("[=:]", entry, maxsplit=1) for entry in entries)
    names = {name for name, address in pairs if address in ("host-gateway", *host_addresses)}
    return names | ({"localhost", "127.0.0.1"} if service.get("network_mode") == "host" else set())


def _settings_text(service: ComposeModel) -> str:
    words = (
        *(service.get("environment") or {}).values(),
        *(service.get("entrypoint") or ()),
        *(service.get("command") or ()),
        *(service.get("healthcheck") or {}).get("test", ()),
        *(json.dumps(service.get(key, ())) for key in ("post_start", "pre_stop")),
    )
    return " ".join(map(str, words))


def _mounted_texts(model: ComposeModel, service: ComposeModel) -> Iterator[str]:
    """Yield the service's configs, secrets and first small mounted files."""
    configs = [model[key][one["source"]] for key in ("configs", "secrets") for one in service.get(key) or ()]
    yield from (config.get("content") or os.environ.get(config.get("environment", ""), "") for config in configs)
    sources = [outside_source(model, mount) for mount in service.get("volumes") or ()] + [
        one.get("file", "") for one in configs
    ]
    for source in sources:
        if source.startswith("/") and not is_system_path(source):
            yield from (text for _, text in read_text_files(os.path.realpath(source)))
