"""Removal of all containers, networks and volumes that have a project's label.

This needs neither Compose nor the Compose files, which may have changed or been deleted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.compose.containers import PROJECT_LABEL
from meshkit_chaos.environments.kinds.compose.engine import GONE, DockerEngine
from meshkit_chaos.environments.kinds.compose.link_helpers import HELPER_LABEL
from meshkit_chaos.errors import EnvironmentProblem

_PATIENCE_NS: Final = 6 * 10**9
_AGAIN_S: Final = 0.2


async def remove_project(engine: DockerEngine, project: str, *, anonymous: Collection[str], quiet_s: float) -> tuple[str, ...]:
    """Remove a project's containers, networks and volumes, and return a description of each leftover.

    This waits for an Engine that is restarting. ``anonymous`` lists unlabelled volumes, which remain if their container was
    removed externally. ``quiet_s`` is how long no new resource may appear, because the Engine completes the requests of a
    process that has since been killed.
    """
    clock = SystemClock()
    until = clock.monotonic_ns() + _PATIENCE_NS
    while True:
        try:
            found, left = await _sweep(engine, project, anonymous)
            if not found and quiet_s:
                await asyncio.sleep(quiet_s)
                found, left = await _sweep(engine, project, anonymous)
        except EnvironmentProblem as error:
            found, left = True, [f"project {project} may still be there: {error.message}"]
        if not found or (left and clock.monotonic_ns() >= until):
            return tuple(left)
        if left:
            await asyncio.sleep(_AGAIN_S)


async def _sweep(engine: DockerEngine, project: str, anonymous: Collection[str]) -> tuple[bool, list[str]]:
    """Try once to remove a project's resources. Return whether any were found, and the errors for those that remain."""
    label = f"{PROJECT_LABEL}={project}"
    listed = await engine.labelled("containers", f"{HELPER_LABEL}={project}") + await engine.labelled("containers", label)
    left = await asyncio.gather(*(_remove(engine, "container", one["Names"][0].lstrip("/"), one["Id"]) for one in listed))
    rest = [("network", one["Name"], one["Id"]) for one in await engine.labelled("networks", label)]
    rest += [("volume", one["Name"], one["Name"]) for one in await engine.labelled("volumes", label)]
    rest += [("volume", name, name) for name in anonymous if await engine.get(f"/volumes/{name}") is not None]
    left += await asyncio.gather(*(_remove(engine, *one) for one in rest))
    return bool(listed or rest), [said for said in left if said]


async def _remove(engine: DockerEngine, what: str, name: str, key: str) -> str:
    """Remove one container, network or volume, and return an error message, or "" on success."""
    try:
        await (engine.remove_container(key) if what == "container" else engine.call("DELETE", f"/{what}s/{key}", allow=GONE))
    except EnvironmentProblem as error:
        return f"the {what} {name} is still there: {error.message}"
    return ""
