"""Waits for Docker's health status after a run. Proxies and ``depends_on`` rely on it, and it lags by up to one interval."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Mapping
from typing import Final

from meshkit_chaos.environments.kinds.compose.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.fault_requirements import print_progress
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

_POLL_INTERVAL_S: Final = 0.5


def find_unchecked(containers: Mapping[str, Container], names: Collection[str]) -> list[str]:
    """Return those of the named containers whose health Docker has not determined since they were resumed or started."""
    running = ((name, one) for name, one in containers.items() if name in names and one.up and not one.paused)
    return [
        name
        for name, one in running
        if one.health == "starting" or (one.health == "unhealthy" and not one.facts["State"]["Health"]["FailingStreak"])
    ]


async def wait_until_checked(containers: ProjectContainers, names: Collection[str], within: Duration) -> None:
    """Wait until Docker has determined the health of the named containers, or until the time is up."""
    with contextlib.suppress(TimeoutError, EnvironmentProblem):
        async with asyncio.timeout(within.seconds):
            if unchecked := find_unchecked(await containers.all(), names):
                print_progress(f"waiting for Docker's next health check of {', '.join(unchecked)}")
            while unchecked:
                await asyncio.sleep(_POLL_INTERVAL_S)
                unchecked = find_unchecked(await containers.all(), unchecked)
