"""Tests that a slow query delays neither the samples nor other guard rails, and is never taken for good."""

import asyncio
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from meshkit_chaos.run.engine import evaluation_queue
from meshkit_chaos.run.engine.live_indicators import LiveIndicators
from meshkit_chaos.scenario.model import GuardRail
from meshkit_chaos.slo import Band, Duration, Indicator
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.indicators import IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round
from tests.support.verdict.synthetic_run import SyntheticRun

SECOND = 10**9


class Watched:
    """Two indicators of one gauge. The evaluation of ``slow`` does not end until ``released`` is set."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *, guarded: str) -> None:
        self.released, self.recorder = threading.Event(), Recorder()
        self.tripped: list[str] = []
        self.overdue: asyncio.Queue[tuple[str, bool]] = asyncio.Queue()
        indicators = tuple(Indicator(name=name, query="healthy", band=Band.parse("== 1")) for name in ("slow", "quick"))
        guard = GuardRail(indicator=guarded, bad_for=Duration(SECOND))
        scenario = replace(SyntheticRun(objectives=(), indicators=indicators).scenario, guard_rails=(guard,))
        self.live = LiveIndicators(
            scenario,
            self.recorder,
            JournalFacts(),
            on_trip=lambda name, _: self.tripped.append(name),
            on_overdue=lambda name, _, guarding: self.overdue.put_nowait((name, guarding)),
        )
        evaluate = IndicatorTracker.at

        def evaluate_when_released(tracker, *arguments):
            assert tracker is not self.live._trackers["slow"] or self.released.wait(30)
            return evaluate(tracker, *arguments)

        monkeypatch.setattr(IndicatorTracker, "at", evaluate_when_released)

    def scrape(self, *values: float) -> None:
        for value in values:
            tick = (len(self.recorder.rounds_of("scrape")) + 1) * SECOND
            round_ = Round(source="scrape", tick=tick, start=tick, end=tick)
            self.recorder.add(round_, {"a": [(make_labels("healthy", {"member": "a"}), value)]})
            self.live.on_round(round_)


@asynccontextmanager
async def watching(monkeypatch: pytest.MonkeyPatch, *, guarded: str) -> AsyncIterator[Watched]:
    watched = Watched(monkeypatch, guarded=guarded)
    task = asyncio.create_task(watched.live.run())
    await asyncio.sleep(0)
    try:
        async with asyncio.timeout(30):
            yield watched
    finally:
        watched.released.set()
        task.cancel()


def test_a_slow_query_holds_up_neither_samples_nor_a_guard_rail(monkeypatch: pytest.MonkeyPatch) -> None:
    """The guard rail trips while another query is stuck, and that query later evaluates every round as it was."""

    async def check() -> None:
        async with watching(monkeypatch, guarded="quick") as watched:
            watched.live.enable_guard_rails()
            watched.scrape(1, 0, 0, 1)
            await watched.live.catch_up("quick")
            assert (watched.tripped, watched.live.points["slow"]) == (["quick"], [])
            watched.released.set()
            await watched.live.catch_up()
            assert [point.state for point in watched.live.points["slow"]] == ["good", "bad", "bad", "good"]

    asyncio.run(check())


def test_rounds_from_before_the_guard_rails_trip_none(monkeypatch: pytest.MonkeyPatch) -> None:
    """The bad samples of a system that is starting do not count, even if they are evaluated late."""

    async def check() -> None:
        async with watching(monkeypatch, guarded="slow") as watched:
            watched.scrape(0, 0, 0)
            watched.live.enable_guard_rails()
            watched.scrape(0, 1)
            watched.released.set()
            await watched.live.catch_up()
            assert not watched.tripped

    asyncio.run(check())


def test_a_timely_sample_counts_although_it_is_evaluated_late(monkeypatch: pytest.MonkeyPatch) -> None:
    """A condition is met by a sample that was still waiting for its evaluation at the timeout."""

    async def check() -> None:
        async with watching(monkeypatch, guarded="quick") as watched:
            watched.scrape(0, 1)
            asyncio.get_running_loop().call_later(0.05, watched.released.set)
            assert (await watched.live.wait_until_good("slow", after=0, within=Duration(10**6)))[0]

    asyncio.run(check())


@pytest.mark.parametrize("guarded", ["slow", "quick"])
def test_an_overdue_indicator_is_reported_and_unknown(monkeypatch: pytest.MonkeyPatch, guarded: str) -> None:
    """The report says whether a guard rail is blind, and earlier good samples no longer count as a steady state."""
    monkeypatch.setattr(evaluation_queue, "MAX_LAG", Duration(SECOND // 5))
    monkeypatch.setattr(evaluation_queue, "_QUICK_S", -1)

    async def check() -> None:
        async with watching(monkeypatch, guarded=guarded) as watched:
            watched.live.enable_guard_rails()
            watched.released.set()
            watched.scrape(1, 1)
            await watched.live.wait_until_good("slow", after=2 * SECOND, within=Duration(30 * SECOND))
            watched.released.clear()
            watched.scrape(1)
            await watched.live.catch_up("slow")
            while (report := await watched.overdue.get())[0] != "slow":
                pass
            assert report == ("slow", guarded == "slow")
            assert watched.live.last("slow").state == "unknown"
            assert not watched.live.check_good_since("slow", 0)[0]

    asyncio.run(check())
