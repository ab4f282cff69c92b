"""Reads and waits for Docker's health status. Proxies and ``depends_on`` rely on it, and it lags by up to one interval."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Mapping
from typing import Any, Final

from meshkit_chaos.environments.http_tcp_command_checks import not_checked
from meshkit_chaos.environments.kinds.compose.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.fault_requirements import print_progress
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.network.pausable_request_timeout import pause_stopwatch
from meshkit_chaos.slo import CheckResult, Duration

_POLL_INTERVAL_S: Final = 0.5
_MAX_AWAITED_INTERVAL_NS: Final = 60 * 10**9
_MIN_TIMEOUT_S: Final = 120
"""With Docker's defaults, a container becomes unhealthy after three checks, 30 s apart."""


async def read_health(containers: ProjectContainers, member: str) -> CheckResult:
    """Return whether a member is running and healthy. The result is unknown if the Engine does not respond."""
    try:
        with pause_stopwatch("the Docker Engine"):
            container = await containers.find(member)
    except EnvironmentProblem as error:
        return not_checked(error.message)
    if container is None or not container.up or container.paused:
        return CheckResult(False, "the container is stopped or paused")
    return CheckResult(container.health == "healthy", f"Docker reports the health status {container.health}")


def find_unchecked(containers: Mapping[str, Container], names: Collection[str]) -> list[str]:
    """Return those of the named containers whose health Docker has not determined since a resume, a start or a failed check."""
    running = ((name, one) for name, one in containers.items() if name in names and one.up and not one.paused)
    return [
        name
        for name, one in running
        if one.health == "starting" or (one.health == "unhealthy") != bool(_health(one).get("FailingStreak"))
    ]


async def wait_until_checked(containers: ProjectContainers, names: Collection[str] | None, within: Duration) -> None:
    """Wait until Docker has determined the health of the named containers (None: all), or until the time is up."""
    with contextlib.suppress(TimeoutError, EnvironmentProblem):
        async with asyncio.timeout(max(within.seconds, _MIN_TIMEOUT_S)):
            first = {name: _health(one) for name, one in (await containers.all()).items() if names is None or name in names}
            if pending := [name for name, health in first.items() if _is_undecided(health, health)]:
                print_progress(f"waiting for Docker's next health check of {', '.join(pending)}")
            while pending:
                await asyncio.sleep(_POLL_INTERVAL_S)
                found = await containers.all()
                pending = [name for name in pending if name in found and _is_undecided(_health(found[name]), first[name])]


def decided_health(containers: Mapping[str, Container]) -> dict[str, CheckResult]:
    """Return the health of the containers that Docker has checked since their start or their last pause."""
    return {
        name: CheckResult(one.health == "healthy", f"Docker reports it as {one.health}")
        for name, one in containers.items()
        if (health := _health(one)) and (one.health == "healthy" or (one.health == "unhealthy" and health["FailingStreak"]))
    }


def _health(container: Container) -> Mapping[str, Any]:
    """Return the health details of a container that Docker is checking, or else an empty mapping."""
    if not container.up or container.paused or not (health := container.facts["State"].get("Health")):
        return {}
    return {**health, "Interval": (container.facts["Config"].get("Healthcheck") or {}).get("Interval", 0)}


def _is_undecided(health: Mapping[str, Any], first: Mapping[str, Any]) -> bool:
    """Return whether further checks may change a status. Failures up to the ``first`` status may be due to the fault."""
    if health.get("Status") == "unhealthy":
        return bool(health["FailingStreak"] == first["FailingStreak"])
    if health.get("Status") == "starting" or health.get("FailingStreak"):
        return True
    # The last check may have passed before the fault broke the container.
    return bool(health) and health["Log"] == first["Log"] and health["Interval"] <= _MAX_AWAITED_INTERVAL_NS
