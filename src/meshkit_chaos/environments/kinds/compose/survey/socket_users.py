"""Finds the containers that can use the Docker API, such as Traefik, Watchtower or a backup job that stops a database.

Such programs select containers by label or image, so they cannot distinguish a run's copy from the team's own stack.
"""

import os
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.containers import Container
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel, replica_count
from meshkit_chaos.environments.kinds.compose.project.shared_data import contains, outside_source
from meshkit_chaos.environments.kinds.compose.survey.conflicts import is_part_of_a_run
from meshkit_chaos.environments.risks import Risk

_DEFAULT_SOCKET: Final = "/var/run/docker.sock"


def _exposes_socket(source: str, address: str) -> bool:
    """Return whether a mount is a Docker socket or its directory. Exporters that mount all of ``/`` do not use the socket."""
    sockets = [Path(os.path.realpath(one)) for one in (_DEFAULT_SOCKET, address.removeprefix("unix://")) if one.startswith("/")]
    path = Path(os.path.realpath(source))
    return source.startswith("/") and (path.name == "docker.sock" or any(path in {one, one.parent} for one in sockets))


def find_socket_users(model: ComposeModel, address: str) -> dict[str, str]:
    """Return the mount through which each service can reach the Engine at ``address``, by service name."""
    return {
        name: source
        for name, service in model["services"].items()
        for mount in service.get("volumes") or ()
        if replica_count(service) and _exposes_socket(source := outside_source(model, mount), address)
    }


def reject_socket_users(users: dict[str, str], *, shared: Collection[str]) -> Iterator[EnvironmentProblem]:
    """Yield a problem for each service that could act on other containers, unless ``compose.shared`` lists its mount."""
    for name, source in users.items():
        if not any(contains(one, source) for one in shared):
            yield EnvironmentProblem(
                f"{name} mounts the Docker socket, so its copy could stop or change any container",
                hint=f"add `shared: [{source}]` under `compose` if {name} leaves other projects alone",
            )


def find_label_readers(model: ComposeModel, running: Sequence[Container], address: str) -> Iterator[Risk]:
    """Yield a risk for each container that may select the run's copies by their labels."""
    if not any(service.get("labels") for service in model["services"].values()):
        return
    for one in (one for one in running if not is_part_of_a_run(one)):
        if any(_exposes_socket(mount["Source"], address) for mount in one.facts["Mounts"] or ()):
            yield Risk(
                "shared-labels",
                f"your container {one.name} mounts the Docker socket: if it selects containers by label, as Traefik does, it "
                "may send your traffic to the run's copies or restart them",
            )
