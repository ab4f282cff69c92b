"""Requires ``compose.host_ports`` if one of a project's services names the host.

A port that a service reaches through the host must keep its number in a run. Otherwise the run's services would reach
whatever else listens there, which is usually the team's own stack.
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
from meshkit_chaos.errors import EnvironmentProblem

_DOCKER_NAMES: Final = frozenset({"host.docker.internal", "gateway.docker.internal", "host.containers.internal"})


def published_ports(model: ComposeModel) -> set[int]:
    ports = (port for service in model["services"].values() for port in service.get("ports") or ())
    return {number for port in ports for number in parse_port_range(port.get("published"))}


def require_host_ports(model: ComposeModel, host_addresses: Collection[str]) -> Iterator[EnvironmentProblem]:
    """Yield a problem for each service that names the host. Call this if the environment does not declare ``host_ports``."""
    names = "|".join(map(re.escape, sorted({*host_addresses, *_DOCKER_NAMES, "host-gateway"})))
    pattern = re.compile(rf"(?<![\w.-])({names})(?![\w-]|\.\w)")
    published = ", ".join(map(str, sorted(published_ports(model)))) or "no port"
    for name, service in model["services"].items():
        texts = (_settings_text(service), *_mounted_texts(model, service))
        mention = next((found[1] for found in map(pattern.search, texts) if found), "")
        if mention or service.get("network_mode") == "host":
            how = f"names the host as {mention}" if mention else "uses the host's network"
            yield EnvironmentProblem(
                f"{name} {how}, but the environment does not declare which ports of the host its services connect to",
                hint=f"list them under `compose.host_ports`, or write `host_ports: []`; the project publishes {published}",
            )


def _settings_text(service: ComposeModel) -> str:
    words = (
        *(service.get("environment") or {}).values(),
        *(service.get("entrypoint") or ()),
        *(service.get("command") or ()),
        *(service.get("healthcheck") or {}).get("test", ()),
        *(json.dumps(service.get(key, ())) for key in ("post_start", "pre_stop", "extra_hosts")),
    )
    return " ".join(map(str, words))


def _mounted_texts(model: ComposeModel, service: ComposeModel) -> Iterator[str]:
    """Yield the service's configs, secrets and first small mounted files."""
    configs = [model[key][use["source"]] for key in ("configs", "secrets") for use in service.get(key) or ()]
    yield from (config.get("content") or os.environ.get(config.get("environment", ""), "") for config in configs)
    sources = [outside_source(model, mount) for mount in service.get("volumes") or ()] + [
        config.get("file", "") for config in configs
    ]
    for source in sources:
        if source.startswith("/") and not is_system_path(source):
            yield from (text for _, text in read_text_files(os.path.realpath(source)))
