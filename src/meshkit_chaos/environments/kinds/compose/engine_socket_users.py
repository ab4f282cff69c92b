"""Finds the containers that can use the Docker API, such as Traefik, Watchtower or a backup job that stops a database.

Such programs select containers by label or image, so they cannot distinguish a run's copy from the team's own stack.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.compose.compose_model import ComposeModel, replica_count
from meshkit_chaos.environments.kinds.compose.containers import PROJECT_LABEL, Container
from meshkit_chaos.environments.kinds.compose.neighbour_conflicts import is_part_of_a_run, suggest_testing_in_place
from meshkit_chaos.environments.kinds.compose.shared_data import contains, outside_source
from meshkit_chaos.errors import EnvironmentProblem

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


def reject_socket_users(
    users: dict[str, str], original: ComposeModel, running: Sequence[Container], *, shared: Collection[str]
) -> Iterator[EnvironmentProblem]:
    """Yield a problem if a service could act on the team's own stack, or on containers with the same labels."""
    labels = {label for service in original["services"].values() for label in (service.get("labels") or {}).items()}
    alike = (one for one in running if one.labels.get(PROJECT_LABEL) == original["name"] or labels & one.labels.items())
    if (other := next((one for one in alike if not is_part_of_a_run(one)), None)) is None:
        return
    for name, source in users.items():
        if not any(contains(one, source) for one in shared):
            yield EnvironmentProblem(
                f"{name} mounts the Docker socket, so its copy could stop your container {other.name} or send requests to it",
                hint=f"stop that stack first, or add `shared: [{source}]` under `compose` if {name} leaves other projects alone"
                f"{suggest_testing_in_place(other.labels)}",
            )


def describe_socket_users(users: Collection[str], running: Sequence[Container], address: str) -> Iterator[str]:
    """Yield warnings about the services that can act on other containers, and the containers that can act on the run's."""
    for name in users:
        yield f"{name} mounts the Docker socket, so its copy can stop or change any container, and the run does not undo that"
    for one in (one for one in running if not is_part_of_a_run(one)):
        if any(_exposes_socket(mount["Source"], address) for mount in one.facts["Mounts"] or ()):
            yield (
                f"your container {one.name} mounts the Docker socket: if it selects containers by label, as Traefik does, it "
                "may send your traffic to the run's copies or restart them"
            )
