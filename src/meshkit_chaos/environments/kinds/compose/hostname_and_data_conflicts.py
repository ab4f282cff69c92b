"""Detection of host name and data conflicts between a run's project and containers that are already running.

A typical case is the team's own project from the same Compose file.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator, Sequence

from meshkit_chaos.environments.kinds.compose.containers import Container
from meshkit_chaos.environments.kinds.compose.engine_client import DockerEngine
from meshkit_chaos.environments.kinds.compose.project_isolation import ComposeModel, external_names
from meshkit_chaos.errors import EnvironmentProblem


async def list_running_containers(engine: DockerEngine) -> list[Container]:
    listed = await engine.get("/containers/json")
    found = await asyncio.gather(*(engine.get(f"/containers/{entry['Id']}/json") for entry in listed))
    return [Container(facts) for facts in found if facts is not None]


def reject_host_name_conflicts(model: ComposeModel, running: Sequence[Container]) -> None:
    """Raise EnvironmentProblem if a running container already uses a service's host name in an external network.

    Docker would resolve the name to either container. The run's container would then get the other's clients, and the other
    container would hide the faults.
    """
    external = external_names(model, "networks")
    for name, service in model["services"].items():
        for key in sorted(external.keys() & service.get("networks", {})):
            network, names = external[key], {name, *(service["networks"][key] or {}).get("aliases", ())}
            for other in (container for container in running if network in container.networks):
                if conflicts := names & {other.name, *(other.networks[network].get("Aliases") or ())}:
                    raise EnvironmentProblem(
                        f"the container {other.name} already uses the host name {min(conflicts)} in the external network "
                        f"{network}, and this environment needs the same name",
                        hint="stop that container, or give the environment its own network by adding a compose file with "
                        f"`networks: {{{key}: {{external: false}}}}`",
                    )


def describe_shared_data(model: ComposeModel, running: Sequence[Container]) -> Iterator[str]:
    """Yield a warning for each directory or volume that a service can write to and a running container uses.

    These are not errors, because such mounts often hold only settings or source code.
    """
    users = {
        mount.get("Name") or mount["Source"]: container.name
        for container in running
        for mount in container.facts["Mounts"] or ()
    }
    external = external_names(model, "volumes")
    for name, service in model["services"].items():
        for mount in service.get("volumes") or ():
            source = mount.get("source", "")
            location = source if mount["type"] == "bind" and os.path.isdir(source) else external.get(source)  # noqa: PTH112  # never raises
            if location in users and not mount.get("read_only"):
                yield f"{name} may write to {location}, which the container {users[location]} is using"
