"""Detects when the runner process itself is stalled, such as on a machine that is short of CPU."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.run_journal.events import STALL_CHECK_NS, UNRECORDED_STALL_NS, RunnerStalled

_STALLED_AFTER_NS: Final = UNRECORDED_STALL_NS - STALL_CHECK_NS


class StallDetector:
    """Detects stalls of the runner's event loop. ``total`` is the stalled time so far, in ns."""

    def __init__(self, clock: Clock) -> None:
        self.total = 0
        self._clock = clock

    async def watch(self, on_stall: Callable[[RunnerStalled], object]) -> None:
        """Check for stalls of the event loop until cancelled, and report each one as soon as it ends."""
        while True:
            due = self._clock.monotonic_ns() + STALL_CHECK_NS
            await asyncio.sleep(STALL_CHECK_NS / 1e9)
            if (late := self._clock.monotonic_ns() - due) >= _STALLED_AFTER_NS:
                self.total += late
                on_stall(RunnerStalled(since=due))
