"""A fixed-rate ticker: start, start + every, start + 2·every, regardless of how long the work takes.

A tick that would start later than the grace period allows is skipped and counted. It leaves a visible gap, and is never
compensated by two rounds in a row. Extra ticks can be requested between the scheduled ones without shifting the schedule.
"""

import asyncio
from contextlib import suppress

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.slo import Duration


def next_due_index(*, origin: int, every: int, grace: int, at_least: int, now: int) -> int:
    """Return the index of the first tick, from ``at_least`` on, that is at most ``grace`` late. Times are in ns."""
    first_in_time = -((origin + grace - now) // every)
    return max(at_least, first_in_time)


class Ticker:
    """A fixed-rate timer that returns each due tick once, until stopped. The schedule starts at the first ``next``."""

    def __init__(self, *, every: Duration, grace: Duration, clock: Clock) -> None:
        if every.ns <= 0:
            raise ValueError(f"a schedule cannot repeat every {every}; expected more than 0s")
        self._every, self._grace = every.ns, grace.ns
        self._clock = clock
        self._origin: int | None = None
        self._next = 0
        self._stopped = asyncio.Event()
        self.skipped = 0
        self._extra_interval: int | None = None
        self._last: int | None = None

    def set_extra_interval(self, interval_ns: int | None) -> None:
        """Insert extra ticks at this interval wherever they fit between the scheduled ticks. None turns them off."""
        self._extra_interval = interval_ns

    def stop(self) -> None:
        """Stop the ticker, so that ``next`` returns None."""
        self._stopped.set()

    async def next(self) -> int | None:
        """Wait for the next tick, and return its time in monotonic ns; None once stopped."""
        if self._origin is None:
            self._origin = self._clock.monotonic_ns()
        while not self._stopped.is_set():
            tick = self._origin + self._next * self._every
            if (extra := await self._wait_for_extra_tick(tick)) is not None:
                return extra
            await self._sleep_unless_stopped(tick - self._clock.monotonic_ns())
            due = next_due_index(
                origin=self._origin,
                every=self._every,
                grace=self._grace,
                at_least=self._next,
                now=self._clock.monotonic_ns(),
            )
            if self._stopped.is_set():
                break
            if due == self._next:
                self._next += 1
                self._last = tick
                return tick
            self.skipped += due - self._next
            self._next = due
        return None

    async def _wait_for_extra_tick(self, tick: int) -> int | None:
        """Wait for an extra tick before the scheduled ``tick``, and return its time; None if there is none."""
        if self._extra_interval is None or self._last is None or self._last + 2 * self._extra_interval > tick:
            return None
        due = self._last + self._extra_interval
        await self._sleep_unless_stopped(due - self._clock.monotonic_ns())
        now = self._clock.monotonic_ns()
        if self._extra_interval is None or self._stopped.is_set() or now >= tick:
            return None
        self._last = due if now - due < self._extra_interval else now
        return self._last

    async def _sleep_unless_stopped(self, ns: int) -> None:
        if ns <= 0:
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(ns / 10**9):
                await self._stopped.wait()
