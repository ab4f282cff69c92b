"""Retries with exponential backoff up to a time limit, for unattended rollbacks."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.slo import Duration

RETRY_DURATION: Final = Duration.parse("12h")
"""How long to keep retrying: overnight, plus the hours until a person checks."""
_FIRST_PAUSE_NS: Final = 10**9
_LONGEST_PAUSE_NS: Final = 60 * 10**9


@dataclass(frozen=True, slots=True, kw_only=True)
class RetryStatus:
    """The state of a retry loop after a failed attempt.

    ``count``: the attempts so far. ``next_at``: the time of the next one, or 0. ``until``: the deadline. Times are wall-clock
    ns.
    """

    count: int
    next_at: int
    until: int


async def retry_until_done(
    attempt: Callable[[], Awaitable[bool]],
    clock: Clock,
    *,
    on_failure: Callable[[RetryStatus], object],
    limit: Duration = RETRY_DURATION,
    is_hopeless: Callable[[], bool] = lambda: False,
) -> bool:
    """Call ``attempt`` with exponential backoff until it returns true. Return false if ``limit`` expires first.

    ``on_failure`` is called after each failed attempt. After the last one, its ``next_at`` is 0. ``is_hopeless`` can end the
    attempts early.
    """
    until = clock.monotonic_ns() + limit.ns
    pause, tries = _FIRST_PAUSE_NS, 0
    while not await attempt():
        tries += 1
        now, wall = clock.monotonic_ns(), clock.wall_ns()
        will_retry = now + pause <= until and not is_hopeless()
        on_failure(RetryStatus(count=tries, next_at=wall + pause if will_retry else 0, until=wall + max(0, until - now)))
        if not will_retry:
            return False
        await asyncio.sleep(pause / 1e9)
        pause = min(2 * pause, _LONGEST_PAUSE_NS)
    return True
