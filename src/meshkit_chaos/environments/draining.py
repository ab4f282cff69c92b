"""Before a member ends in good order it may be asked to drain: to hand on what it holds while it still answers.

Takes how that is asked and how a member answers checks. Refuses (EnvironmentProblem) a member that does not take the request,
or is not drained in time: ending it then would show something else than an orderly end.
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
    """Return once the member took the request and, where the document says how to tell, says that it is drained.

    At once where nothing is to be asked.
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
