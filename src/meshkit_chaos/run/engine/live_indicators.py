"""Live evaluation of every indicator during a run, with the same results as the later evaluation of the record.

It feeds guard rails, conditions, prerequisites, the steady-state check and the verification of the rollback.
"""

import asyncio
import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import pairwise, takewhile
from typing import Final, Literal, Protocol

from msgspec.structs import replace

from meshkit_chaos.environments.sampling.guard_rails import GuardRailState, IndicatorReading
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.run.engine.evaluation_queue import MAX_LAG, EvaluationQueue
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration, Indicator
from meshkit_chaos.verdict.indicators import (
    SCRAPE,
    IndicatorPoint,
    IndicatorTracker,
    JournalFacts,
    probes_by_name,
)
from meshkit_chaos.verdict.indicators.completeness import unavailable_during
from meshkit_chaos.verdict.indicators.tracker import drop_lost_points
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round

NO_LAG: Final = Duration(0)


class SamplingAccelerator(Protocol):
    """A callback that switches faster sampling of a metrics source on or off."""

    def __call__(self, source: str, *, enabled: bool) -> None: ...


class OverdueListener(Protocol):
    """A callback for an indicator whose evaluation is far behind. ``guarding`` is true if an active guard rail needs it."""

    def __call__(self, indicator: str, detail: str, /, *, guarding: bool) -> None: ...


class LiveIndicators:
    """Evaluates a run's indicators (SLIs) as samples arrive, checks the guard rails, and lets callers wait for a state.

    ``facts``: the journal so far. ``on_trip``: called once for each guard rail that trips. ``on_change``: called whenever an
    indicator becomes good, bad or unknown. ``lag``: the delay until a scrape is visible. ``patience``: how much longer to wait
    for a slow server. ``describe_problem``: returns why a source delivers no samples. ``accelerate``: samples a source more
    often. ``on_overdue``: called if a query cannot keep up with the samples.
    """

    def __init__(
        self,
        scenario: Scenario,
        sampled: Recorder,
        facts: JournalFacts,
        *,
        on_trip: Callable[[str, str], None],
        on_change: Callable[[IndicatorReading], None] = lambda _: None,
        lag: Duration = NO_LAG,
        patience: Duration = NO_LAG,
        describe_problem: Callable[[str], str] = lambda _: "",
        accelerate: SamplingAccelerator | None = None,
        on_overdue: OverdueListener = lambda *_, **__: None,
    ) -> None:
        self._sampled, self._facts = sampled, facts
        self._on_trip, self._on_change, self._describe_problem = on_trip, on_change, describe_problem
        self._guards = [GuardRailState(indicator=guard.indicator, bad_for=guard.bad_for) for guard in scenario.guard_rails]
        self._guarded_after: dict[str, float] | None = None
        """While the guard rails are enabled, the last tick from before that time of each of their indicators."""
        self._settle = max((objective.settle.ns for objective in scenario.objectives), default=0)
        probes = probes_by_name(scenario.indicators)
        self._indicators = {indicator.name: indicator for indicator in scenario.indicators}
        self._trackers = {indicator.name: IndicatorTracker(indicator, probes) for indicator in scenario.indicators}
        self._lag, self._patience = lag, patience
        self.points: dict[str, list[IndicatorPoint]] = {name: [] for name in self._indicators}
        self._new_round = asyncio.Event()
        self._accelerate, self._bad = accelerate, set[str]()
        self._on_overdue, self._reported_slow = on_overdue, set[tuple[str, bool]]()
        guarded = {guard.indicator for guard in self._guards}
        self._queue = EvaluationQueue(self._trackers, urgent=guarded, on_result=self._on_result, on_beat=self._check_backlog)

    async def run(self) -> None:
        """Keep slow queries off the event loop until cancelled. Without this, ``on_round`` evaluates all of them itself."""
        await self._queue.run()

    def on_round(self, round_: Round) -> None:
        """Have every indicator that reads this new scrape or probe round evaluated."""
        self._queue.add(self._sampled.view(), round_, self._facts)
        self._wake_waiters()

    def _on_result(self, name: str, round_: Round, point: IndicatorPoint | None) -> None:
        self._wake_waiters()
        if point is None:
            return
        tracker, history = self._trackers[name], self.points[name]
        history.append(point)
        if len(history) == 1 or history[-2].state != point.state:
            self._on_change(build_reading(self._indicators[name], point))
        self._adjust_sampling_rate(name, tracker, bad=point.state == "bad" and not self._would_build_backlog(name, round_))
        if self._guarded_after is not None and round_.tick > self._guarded_after.get(name, math.inf):
            reading = build_reading(self._indicators[name], point)
            self._feed_guards(
                replace(reading, silent=point.state == "unknown" and self._has_unresponsive_members(tracker, round_))
            )

    def _wake_waiters(self) -> None:
        changed, self._new_round = self._new_round, asyncio.Event()
        changed.set()

    def _check_backlog(self) -> None:
        """Report each indicator whose evaluation is overdue, once, and again if that leaves a guard rail blind."""
        for name in filter(self._queue.is_overdue, self._indicators):
            guarding = name in (self._guarded_after or ())
            if (name, guarding) not in self._reported_slow:
                self._reported_slow.add((name, guarding))
                self._on_overdue(name, self._describe_backlog(name), guarding=guarding)
        self._wake_waiters()

    def _describe_backlog(self, name: str) -> str:
        """Name the query that keeps an indicator overdue. That may be another one that shares its thread."""
        guarded = {guard.indicator for guard in self._guards}
        slowest = max((other for other in self._indicators if (other in guarded) == (name in guarded)), key=self._queue.cost)
        cost = self._queue.cost(slowest)
        return (
            f"its evaluation is more than {MAX_LAG} behind the samples, because the query of {slowest if cost.ns else name} is "
            f"too slow{f' ({cost} per sample)' if cost.ns else ''}: select fewer series, or sample less often"
        )

    async def catch_up(self, *indicators: str) -> None:
        """Wait until the indicators, by default all, have evaluated the rounds so far, unless they are overdue."""
        newest = {name: backlog[-1] for name in indicators or self._indicators if (backlog := self._queue.backlog(name))}
        for name, round_ in newest.items():
            while round_ in self._queue.backlog(name) and not self._queue.is_overdue(name):
                await self._new_round.wait()

    def _adjust_sampling_rate(self, name: str, tracker: IndicatorTracker, *, bad: bool) -> None:
        """Sample an indicator's sources more often while it is bad, if it measures a state and not a count of events."""
        if self._accelerate is None or self._indicators[name].kind != "state" or bad == (name in self._bad):
            return
        self._bad = self._bad | {name} if bad else self._bad - {name}
        fast_sources = {source for name in self._bad for source in self._trackers[name].sources}
        for source in tracker.sources:
            self._accelerate(source, enabled=source in fast_sources)

    def _would_build_backlog(self, name: str, round_: Round) -> bool:
        """Return whether extra checks would queue up in a starved or paused member, and so delay its recovery.

        A starved member still has its backlog after the revert. During a pause, extra checks are useful only if the indicator
        can recover without the paused member.
        """
        indicator, windows = self._indicators[name], self._facts.windows
        if any(window.fault in CATALOGUE and CATALOGUE[window.fault].starves for window in windows):
            return True
        paused = {
            member
            for window in windows
            if window.fault == "pause" and window.revert_intended is None
            for member in window.members
        }
        needs_all = indicator.query.startswith("min(") and indicator.probe is not None and indicator.probe.addresses_members
        return needs_all and not paused.isdisjoint(round_.received)

    def enable_guard_rails(self) -> None:
        """Start checking the guard rails. They are off at first, so that a system that is starting up trips none."""
        self._guarded_after = {
            guard.indicator: max((round_.tick for round_ in self._queue.backlog(guard.indicator)), default=-math.inf)
            for guard in self._guards
        }

    def disable_guard_rails(self) -> None:
        self._guarded_after = None

    def _has_unresponsive_members(self, tracker: IndicatorTracker, round_: Round) -> bool:
        """Return whether a member without an active fault failed to answer the scrape that an indicator depends on.

        A broken probe is this tool's own problem, and does not count.
        """
        if SCRAPE not in tracker.sources:
            return False
        scraped = (round_,) if round_.source == SCRAPE else self._sampled.rounds_of(SCRAPE)[-1:]
        return any(
            not sampled.doubt and sampled.failed.keys() - unavailable_during(self._facts.windows, sampled.start, sampled.end)
            for sampled in scraped
        )

    def _feed_guards(self, reading: IndicatorReading) -> None:
        """Pass a reading to its indicator's guard rails, and report any that trip."""
        for index, guard in enumerate(self._guards):
            if guard.indicator != reading.indicator or guard.tripped:
                continue
            fed = self._guards[index] = guard.advance(reading)
            if fed.tripped:
                self._on_trip(fed.indicator, fed.detail)

    def last(self, indicator: str) -> IndicatorReading:
        """Return an indicator's latest reading, with any problem that keeps its source from delivering more."""
        if self._queue.is_overdue(indicator):
            return IndicatorReading(indicator=indicator, state="unknown", detail=self._describe_backlog(indicator))
        source = self._trackers[indicator].source
        suffix = f": {problem}" if (problem := self._describe_problem(source)) else ""
        if not self.points[indicator]:
            return IndicatorReading(indicator=indicator, state="unknown", detail=f"no sample from {source!r} yet{suffix}")
        reading = build_reading(self._indicators[indicator], self.points[indicator][-1])
        return IndicatorReading(indicator=indicator, state=reading.state, detail=f"{reading.detail}{suffix}", tick=reading.tick)

    def last_good(self) -> dict[str, int]:
        """Return the monotonic time at which each indicator was last good, or 0 if it never was."""
        return {
            name: max((point.end for point in history if point.state == "good"), default=0)
            for name, history in self.points.items()
        }

    def revert_times(self) -> list[int]:
        """Return the monotonic times at which reverts began."""
        return [window.revert_intended for window in self._facts.windows if window.revert_intended is not None]

    async def wait_for_samples(self, until: int, *, within: Duration) -> None:
        """Wait at most ``within`` for an external metrics server to deliver its scrapes up to the time ``until``."""
        if self._lag == NO_LAG or all(tracker.source != SCRAPE for tracker in self._trackers.values()):
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(within.seconds):
                while all(round_.tick < until for round_ in self._sampled.rounds_of(SCRAPE)[-1:]):
                    await self._new_round.wait()

    async def wait_for_pending_alerts(self, *, within: Duration) -> None:
        """Wait at most ``within`` until each pending alert has fired or cleared."""
        with suppress(TimeoutError):
            async with asyncio.timeout(within.seconds):
                await self.catch_up()
                while any(
                    points[-1].state != "bad" and points[-1].pending_since is not None
                    for points in self.points.values()
                    if points
                ):
                    await self._new_round.wait()

    async def wait_until_good(self, indicator: str, *, after: int, within: Duration) -> tuple[bool, str]:
        """Wait for an indicator to be good. Return whether it was in time, and a description of the last reading."""
        return await self.wait_for_state(indicator, "good", after=after, within=within)

    async def wait_for_state(
        self, indicator: str, state: Literal["good", "bad"], *, after: int, within: Duration
    ) -> tuple[bool, str]:
        """Wait for a sample in which an indicator has ``state``, and that began at or after ``after`` (monotonic ns).

        Return whether there was one in time, and a description of that reading or of the last one.
        """
        is_scraped = self._trackers[indicator].source == SCRAPE
        lag, page_age = (self._lag, Duration(self._facts.page_age)) if is_scraped else (NO_LAG, NO_LAG)
        with suppress(TimeoutError):
            async with asyncio.timeout((within + lag + page_age).seconds):
                checked = 0
                while self._find_first_point(indicator, state, after=after, skip=checked) is None:
                    checked = len(self.points[indicator])
                    await self._new_round.wait()
        met = self._find_first_point(indicator, state, after=after)
        if met is None and (backlog := self._queue.backlog(indicator)):
            await self.catch_up(indicator)
            met = self._find_first_point(indicator, state, after=after, by=backlog[-1].tick)
        if met is None and lag != NO_LAG:  # a slow server may deliver a timely sample late
            await self.wait_for_samples(after + within.ns, within=self._patience)
            await self.catch_up(indicator)
            met = self._find_first_point(indicator, state, after=after, by=after + within.ns)
        if met is None:
            return False, f"{indicator} was not {state} within {within}: {self.last(indicator).detail}"
        return True, build_reading(self._indicators[indicator], met).detail

    def _find_first_point(
        self, indicator: str, state: str, *, after: int, by: int | None = None, skip: int = 0
    ) -> IndicatorPoint | None:
        """Return an indicator's first evaluated sample that has ``state`` and began at or after ``after``, or None.

        Several samples may arrive at once, and all are considered. ``by`` is the latest scheduled time to accept, and ``skip``
        the number of samples already checked.
        """
        points = self.points[indicator][skip:]
        later = takewhile(lambda point: point.end >= after, reversed(points))
        found = [point for point in later if point.state == state and point.start >= after and (by is None or point.tick <= by)]
        return found[-1] if found else None

    async def wait_until_settled(self, *, after: int) -> None:
        """Wait until every indicator has stayed good for the longest stabilisation time of any objective.

        The latest sample must also have begun at or after ``after`` (monotonic ns).
        """
        while not all(self._has_settled(points, after) for points in self.points.values()):
            await self._new_round.wait()

    def _has_settled(self, points: Sequence[IndicatorPoint], after: int) -> bool:
        """Return whether an indicator's latest samples have been good for the whole stabilisation time.

        The last sample must also have begun at or after ``after`` (monotonic ns).
        """
        good = takewhile(lambda point: point.state == "good", reversed(points))
        return any(points[-1].end - point.end >= self._settle for point in good) and points[-1].start >= after

    async def wait_until_unsteady(self, indicators: Sequence[str], *, since: int, within: Duration) -> bool:
        """Wait at most ``within`` for any of the indicators to stop being good, and return whether one did.

        Samples from the monotonic time ``since`` on are considered.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(within.seconds):
                while all(self._is_good_since(name, since) for name in indicators):
                    await self._new_round.wait()
                return True
        return False

    def _is_good_since(self, indicator: str, since: int) -> bool:
        """Return whether an indicator has been good since a time. One missed sample is ignored, as it hides no outage."""
        points = list(takewhile(lambda point: point.requested >= since, reversed(self.points[indicator])))
        return all(point.state == "good" or point.lost for point in points) and not any(
            a.lost and b.lost for a, b in pairwise(points)
        )

    def check_good_since(self, indicator: str, since: int, *, min_samples: int = 2) -> tuple[bool, str]:
        """Return whether an indicator was good in every sample since a time, and an explanation.

        At least ``min_samples`` samples are required.
        """
        if self._queue.is_overdue(indicator):
            return False, f"{indicator} is unknown: {self._describe_backlog(indicator)}"
        points: Sequence[IndicatorPoint] = [point for point in self.points[indicator] if point.requested >= since]
        points = drop_lost_points(points) if min_samples else points
        wrong = next((point for point in points if point.state != "good"), None)
        if wrong is not None:
            return False, f"{indicator} was {wrong.state}: {build_reading(self._indicators[indicator], wrong).detail}"
        if len(points) < min_samples:
            sample_count = "1 sample" if points else "no sample"
            return (
                False,
                f"{indicator} has {sample_count} in the baseline; at least {min_samples} are needed: raise `steady_state.for`",
            )
        return True, f"{indicator} was good in all {len(points)} samples"


def build_reading(indicator: Indicator, point: IndicatorPoint) -> IndicatorReading:
    """Convert one evaluated sample of an indicator to a reading with a human-readable description of its value."""
    word = "its increase since the previous sample" if indicator.kind == "event" else "its value"
    detail = point.reason if point.value is None else f"{word} is {point.value:g}; expected {indicator.band}"
    if indicator.alert:
        detail = point.reason or "the alert does not fire"
    elif point.value is not None and point.reason:
        detail = f"{detail}; {point.reason}"
    return IndicatorReading(indicator=indicator.name, state=point.state, detail=detail, tick=point.tick)
