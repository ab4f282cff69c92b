"""Tests that ticks stay on their grid, and are never repeated or bunched up."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.environments.sampling.ticker import Ticker, next_due_index
from meshkit_chaos.slo import Duration
from tests.support.environments.sampling.virtual_time import VirtualLoop, run_virtually

MS = 10**6


@settings(deadline=None)
@given(
    origin=st.integers(0, 10**15),
    every=st.integers(1, 10**12),
    at_least=st.integers(0, 10**6),
    late=st.integers(0, 10**15),
    share=st.floats(0, 1),
)
def test_the_next_tick_is_the_first_not_too_late(origin: int, every: int, at_least: int, late: int, share: float) -> None:
    """The next tick is late by at most the grace period, and the previous one was later than that or already delivered."""
    grace = int(every * share)
    now = origin + late
    due = next_due_index(origin=origin, every=every, grace=grace, at_least=at_least, now=now)
    assert due >= at_least
    assert now - (origin + due * every) <= grace
    assert due == at_least or now - (origin + (due - 1) * every) > grace


def test_late_ticks_are_skipped_and_counted() -> None:
    """After the thread stalls, there is a gap and ticks resume on the grid, without extra rounds to catch up."""
    loop = VirtualLoop()
    ticker = Ticker(every=Duration(100 * MS), grace=Duration(50 * MS), clock=loop)

    async def work() -> list[tuple[int, int]]:
        got = []
        for hang in (0, 30 * MS, 260 * MS, 0, 150 * MS, 0):
            tick = await ticker.next()
            assert tick is not None
            got.append((tick // MS, loop.monotonic_ns() // MS))
            loop.hang(hang)
        return got

    # A 260 ms stall from 200: ticks 300 and 400 are 160 and 60 ms late and are skipped, and 500 is on time. A 150 ms stall from
    # 600: tick 700 is exactly 50 ms late and still delivered.
    assert run_virtually(loop, work()) == [(0, 0), (100, 100), (200, 200), (500, 500), (600, 600), (700, 750)]
    assert ticker.skipped == 2


def test_a_stopped_schedule_has_no_next_tick() -> None:
    """Stopping the ticker wakes a task that is waiting for a tick."""
    loop = VirtualLoop()
    ticker = Ticker(every=Duration(10**12), grace=Duration(0), clock=loop)

    async def work() -> list[int | None]:
        first = await ticker.next()
        loop.call_later(1, ticker.stop)
        return [first, await ticker.next(), await ticker.next()]

    assert run_virtually(loop, work()) == [0, None, None]


def test_zero_interval_is_rejected() -> None:
    """A ticker with an interval of zero would never yield to other tasks."""
    with pytest.raises(ValueError, match="more than 0s"):
        Ticker(every=Duration(0), grace=Duration(0), clock=ManualClock())


def test_extra_ticks_fit_between_scheduled_ticks() -> None:
    """Extra ticks keep their distance from scheduled ticks, do not move them, and stop when they are switched off."""
    loop = VirtualLoop()
    ticker = Ticker(every=Duration(100 * MS), grace=Duration(50 * MS), clock=loop)

    async def work() -> list[int]:
        got = []
        for between in (None, 30 * MS, 30 * MS, 30 * MS, 30 * MS, None, None):
            ticker.set_extra_interval(between)
            tick = await ticker.next()
            assert tick is not None
            got.append(tick // MS)
        return got

    assert run_virtually(loop, work()) == [0, 30, 60, 100, 130, 200, 300]
