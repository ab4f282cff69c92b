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
from meshkit_chaos.scenario.environment import Drain
from meshkit_chaos.slo import Check, CheckResult, Duration

_LOOK_EVERY_S: Final = 0.05
_ANSWER_WITHIN: Final = Duration(2 * 10**9)
Ask = Callable[[str, Check, Duration], Awaitable[CheckResult]]


async def drain(member: str, how: Drain | None, ask: Ask, clock: Clock | None = None) -> None:
    """Send a member the drain request and, if the settings have an ``until`` check, wait until it passes.

    Returns at once if ``settings`` is None. Raises EnvironmentProblem if the request is rejected or draining times out.
    """
    if how is None:
        return
    taken = await ask(member, how.check, how.within)
    if not taken.ok:
        raise EnvironmentProblem(
            f"member {member} rejected the request to drain: {taken.detail}",
            hint="check the `drain` settings in the environment file",
        )
    clock = clock or SystemClock()
    until = clock.monotonic_ns() + how.within.ns
    while how.until is not None and not (seen := await ask(member, how.until, min(how.within, _ANSWER_WITHIN))).ok:
        if clock.monotonic_ns() >= until:
            raise EnvironmentProblem(
                f"member {member} was not drained within {how.within}: {seen.detail}",
                hint="increase `drain.within` in the environment file",
            )
        await asyncio.sleep(_LOOK_EVERY_S)
