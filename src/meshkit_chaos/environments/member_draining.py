"""Drain a member before a graceful stop, so that it hands over its work while it still responds.

Raises EnvironmentProblem if the member rejects the request or is not drained in time, because stopping it then would not test a
graceful stop.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from meshkit_chaos.clock import Clock, SystemClock
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.scenario.environment_file_model import DrainSettings
from meshkit_chaos.slo import Check, CheckResult, Duration

_POLL_INTERVAL_S: Final = 0.05
_RESPONSE_TIMEOUT: Final = Duration(2 * 10**9)
RunCheck = Callable[[str, Check, Duration], Awaitable[CheckResult]]


async def drain(member: str, settings: DrainSettings | None, check_member: RunCheck, clock: Clock | None = None) -> None:
    """Send a member the drain request and, if the settings have an ``until`` check, wait until it passes.

    Returns at once if ``settings`` is None. Raises EnvironmentProblem if the request is rejected or draining times out.
    """
    if settings is None:
        return
    response = await check_member(member, settings.check, settings.within)
    if not response.ok:
        raise EnvironmentProblem(
            f"member {member} rejected the request to drain: {response.detail}",
            hint="check the `drain` settings in the environment file",
        )
    clock = clock or SystemClock()
    deadline = clock.monotonic_ns() + settings.within.ns
    while (
        settings.until is not None
        and not (result := await check_member(member, settings.until, min(settings.within, _RESPONSE_TIMEOUT))).ok
    ):
        if clock.monotonic_ns() >= deadline:
            raise EnvironmentProblem(
                f"member {member} was not drained within {settings.within}: {result.detail}",
                hint="increase `drain.within` in the environment file",
            )
        await asyncio.sleep(_POLL_INTERVAL_S)
