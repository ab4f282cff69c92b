"""Removal of all containers, networks and volumes that have a project's label.

This needs neither Compose nor the Compose files, which may have changed or been deleted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.compose.containers import PROJECT_LABEL
from meshkit_chaos.environments.kinds.compose.engine_client import GONE, DockerEngine
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_LABEL
from meshkit_chaos.errors import EnvironmentProblem

_RETRY_FOR_NS: Final = 6 * 10**9
_RETRY_DELAY_S: Final = 0.2


async def remove_project(engine: DockerEngine, project: str, *, anonymous: Collection[str], quiet_s: float) -> tuple[str, ...]:
    """Remove a Compose project's containers, networks and volumes, and describe each one that could not be removed.

    This waits for a Docker Engine that is restarting. ``anonymous`` lists unlabelled volumes, which remain if their container
    was removed externally. ``quiet_s`` is how long no new resource may appear, because Docker completes the requests of a
    process that has since been killed.
    """
    clock = SystemClock()
    deadline = clock.monotonic_ns() + _RETRY_FOR_NS
    while True:
        try:
            found, leftovers = await _remove_all_once(engine, project, anonymous)
            if not found and quiet_s:
                await asyncio.sleep(quiet_s)
                found, leftovers = await _remove_all_once(engine, project, anonymous)
        except EnvironmentProblem as error:
            found, leftovers = True, [f"project {project} may still be there: {error.message}"]
        if not found or (leftovers and clock.monotonic_ns() >= deadline):
            return tuple(leftovers)
        if leftovers:
            await asyncio.sleep(_RETRY_DELAY_S)


async def _remove_all_once(engine: DockerEngine, project: str, anonymous: Collection[str]) -> tuple[bool, list[str]]:
    """Try once to remove a Compose project's containers, networks and volumes.

    Returns whether any were found, and an error message for each that remains. ``anonymous`` lists unlabelled volumes.
    """
    label = f"{PROJECT_LABEL}={project}"
    listed = await engine.list_by_label("containers", f"{HELPER_LABEL}={project}") + await engine.list_by_label(
        "containers", label
    )
    errors = await asyncio.gather(
        *(_remove_resource(engine, "container", resource["Names"][0].lstrip("/"), resource["Id"]) for resource in listed)
    )
    rest = [("network", resource["Name"], resource["Id"]) for resource in await engine.list_by_label("networks", label)]
    rest += [("volume", resource["Name"], resource["Name"]) for resource in await engine.list_by_label("volumes", label)]
    rest += [("volume", name, name) for name in anonymous if await engine.get(f"/volumes/{name}") is not None]
    errors += await asyncio.gather(*(_remove_resource(engine, *resource) for resource in rest))
    return bool(listed or rest), [message for message in errors if message]


async def _remove_resource(engine: DockerEngine, kind: str, name: str, key: str) -> str:
    """Remove one container, network or volume, and return an error message, or "" on success."""
    try:
        await (engine.remove_container(key) if kind == "container" else engine.request("DELETE", f"/{kind}s/{key}", allow=GONE))
    except EnvironmentProblem as error:
        return f"the {kind} {name} is still there: {error.message}"
    return ""
