"""Notice when the runner itself does not run for a while, such as on a machine that is short of CPU."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.journal.events import RunnerStalled

_CHECK_EVERY_NS: Final = 100 * 10**6
_STALLED_AFTER_NS: Final = 200 * 10**6


async def watch_stalls(clock: Clock, note: Callable[[RunnerStalled], object]) -> None:
    """Record each stall as soon as it is over."""
    while True:
        due = clock.monotonic_ns() + _CHECK_EVERY_NS
        await asyncio.sleep(_CHECK_EVERY_NS / 1e9)
        if clock.monotonic_ns() - due >= _STALLED_AFTER_NS:
            note(RunnerStalled(since=due))
