"""Probes that check every member on a fixed schedule, however long earlier checks take.

Each round has these samples for each member: ``probe_success`` (1 or 0), ``probe_duration_seconds``, and ``probe_value`` if the
check returned a number. A member that stalls makes every check that was due meanwhile slow (no coordinated omission).

A failure of the probe itself is no evidence about a member. The round then lists the member under ``failed``, without samples.

With ``fixed_rate: false``, a probe runs up to ten times as often while its indicator is bad, which times the recovery better.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec import UNSET, Struct

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.network.timeouts import Stopwatch
from meshkit_chaos.environments.sampling.overlapping_pods import HasOverlappingPods, OverlapRound
from meshkit_chaos.environments.sampling.scrape.scraper import OnRound
from meshkit_chaos.environments.sampling.ticker import Ticker
from meshkit_chaos.slo import Check, CheckResult, Duration, Probe
from meshkit_chaos.slo.probe import PROBE_VALUE
from meshkit_chaos.slo.promql.storage import Labels, make_labels
from meshkit_chaos.verdict.indicators.incomplete_probes import (
    NO_RESPONSE_S,
    PROBE_DURATION,
    PROBE_LEAST_DURATION,
    PROBE_MOST_DURATION,
)
from meshkit_chaos.verdict.journal.sample_store import Sample
from meshkit_chaos.verdict.journal.samples import Round

__all__ = ["CheckResult", "Prober", "RunCheck"]


RunCheck = Callable[[str, Check, Duration], Awaitable[CheckResult]]
"""A function that checks one member within a timeout.

It returns ``ok=False`` for any failure of the member, and raises only if the check itself is broken.
"""

_MAX_SPEEDUP: Final = 10
"""The maximum factor by which a probe runs more often."""
_MIN_INTERVAL_NS: Final = 50 * 10**6
"""The shortest time between checks. More checks would fill a member's accept queue, in which clients wait too."""
_MAX_ACCELERATED_CHECKS: Final = 8
"""The maximum number of checks of one member that are outstanding because the probe runs more often."""


class _TimedResult(Struct, frozen=True, kw_only=True):
    """The result and timing of one probe request to one member. ``doubt`` is why the result is unknown, if it is.

    The member took between ``least`` and ``most`` seconds. The request was sent between ``left[0]`` and ``left[1]`` (monotonic
    ns), and ``delay`` names what delayed it.
    """

    result: CheckResult = CheckResult(False)
    doubt: str = ""
    least: float = 0
    most: float = 0
    stalled: float = 0
    preparing: float = 0
    left: tuple[int, int] | None = None
    delay: str = ""


@dataclass(slots=True)
class _PendingRound:
    """A probe round that is still waiting for some members' results."""

    tick: int
    start: int
    end: int
    overlap: OverlapRound | None
    results: dict[str, _TimedResult] = field(default_factory=dict)

    def is_complete(self, members: int) -> bool:
        return len(self.results) == members and (self.overlap is None or self.overlap.complete)


class Prober:
    """Runs one probe against all members on a fixed schedule, without waiting for earlier checks to finish.

    The results for each scheduled time form a round, which is emitted in order once all its results have arrived. With
    ``timed``, stalls are measured precisely, and each duration is recorded with its bounds.
    """

    def __init__(
        self,
        *,
        probe: Probe,
        members: Iterable[str],
        check: Callable[[str, Any, Duration], Awaitable[CheckResult]],
        clock: Clock,
        on_round: OnRound,
        max_outstanding: int | None = None,
        timed: bool = False,
        overlaps: HasOverlappingPods | None = None,
    ) -> None:
        if max_outstanding is None:  # enough for a member that hangs
            max_outstanding = 2 * _MAX_ACCELERATED_CHECKS + probe.timeout.ns // max(1, probe.every.ns)
        if probe.timeout <= Duration(0) or max_outstanding < 1:
            raise ValueError(
                f"the probe {probe.name!r} has timeout {probe.timeout} and at most {max_outstanding} checks outstanding; "
                "expected more than 0s and at least 1"
            )
        self._probe, self._members, self._check = probe, tuple(dict.fromkeys(members)), check
        if not self._members:
            raise ValueError(f"the probe {probe.name!r} has no member to check; expected at least one")
        self._clock, self._on_round, self._most = clock, on_round, max_outstanding
        self._ticker = Ticker(every=probe.every, grace=Duration(probe.every.ns // 2), clock=clock)
        self._running: dict[str, set[asyncio.Task[CheckResult]]] = {member: set() for member in self._members}
        self._pending: deque[_PendingRound] = deque()
        self._accelerated, self._last_duration, self._timed = False, 0, timed
        self._overlaps = overlaps
        self._preparation = 0
        """The recent time to set up one round's connections, in ns. A faster rate would overload a port-forward's servers."""
        self._last_sent: dict[str, int] = {}
        self._series = {member: _probe_series_labels(probe.name, member) for member in self._members}

    @property
    def source(self) -> str:
        """The probe's name, under which its results are recorded as a source of samples."""
        return self._probe.name

    @property
    def skipped(self) -> int:
        """The number of scheduled probe rounds that were skipped because they would have started too late."""
        return self._ticker.skipped

    def set_accelerated(self, *, enabled: bool) -> None:
        """Switch between probing more often and the normal schedule.

        The faster rate is limited by the latest successful response time, but does not wait for checks that time out.
        """
        self._accelerated = enabled
        interval = max(
            self._probe.every.ns // _MAX_SPEEDUP,
            _MIN_INTERVAL_NS,
            self._last_duration,
            self._preparation,
            self._probe.timeout.ns // _MAX_ACCELERATED_CHECKS,
        )
        self._ticker.set_extra_interval(interval if enabled and interval < self._probe.every.ns else None)

    def stop(self) -> None:
        """Start no new checks of the members. ``run`` returns once the outstanding results have arrived."""
        self._ticker.stop()

    async def run(self) -> None:
        """Probe all members at every tick until stopped or cancelled. Cancellation drops incomplete rounds."""
        try:
            async with asyncio.TaskGroup() as group:
                while (tick := await self._ticker.next()) is not None:
                    start = max(tick, self._clock.monotonic_ns())
                    pending = _PendingRound(tick, start, start, OverlapRound(self._overlaps) if self._overlaps else None)
                    self._pending.append(pending)
                    for member in self._members:
                        group.create_task(self._collect_result(pending, member))
                    if pending.overlap and not pending.overlap.complete:
                        group.create_task(self._collect_overlap(pending, pending.overlap))
        finally:
            for task in [task for running in self._running.values() for task in running]:
                task.cancel()

    async def _collect_result(self, pending: _PendingRound, member: str) -> None:
        """Check a member for a pending round, then emit the rounds that are complete, in order."""
        pending.results[member] = await self._run_timed_check(member)
        self._emit_complete_rounds(pending)

    async def _collect_overlap(self, pending: _PendingRound, overlap: OverlapRound) -> None:
        """Check the pods that are starting or terminating. They need not respond, so only a success is a sample."""

        async def sample(member: str) -> tuple[list[Sample], str]:
            timed = await self._run_timed_check(member) if member in self._members else _TimedResult()
            return self._build_samples(member, timed, any_succeeded=True) if timed.result.ok else [], timed.doubt

        await overlap.collect(sample)
        self._emit_complete_rounds(pending)

    def _emit_complete_rounds(self, updated: _PendingRound) -> None:
        updated.end = max(updated.end, self._clock.monotonic_ns())
        while self._pending and self._pending[0].is_complete(len(self._members)):
            self._emit_round(self._pending.popleft())

    async def _run_timed_check(self, member: str) -> _TimedResult:
        running = self._running[member]
        if len(running) >= self._most:
            return _TimedResult(doubt=f"the probe was not sent: {len(running)} earlier checks are still running")
        # The round does not wait for the task, so a check that ignores its cancellation holds nothing up.
        began, finished = self._clock.monotonic_ns(), asyncio.Event()
        stopwatch = Stopwatch(self._probe.timeout, finished.set, precise=self._timed)
        with stopwatch.as_current():
            task = asyncio.create_task(self._run_check(member, stopwatch))
        running.add(task)
        task.add_done_callback(lambda ended: _release_task(ended, running))
        task.add_done_callback(lambda _: finished.set())
        try:
            await finished.wait()
        finally:
            stopwatch.close()
        if stopwatch.expired or not task.done():
            task.cancel()
            result = CheckResult(False, f"no response within {self._probe.timeout}")
        elif task.cancelled():
            return _TimedResult(doubt="the probe itself failed: its check was cancelled")
        elif error := task.exception():
            return _TimedResult(doubt=f"the probe itself failed: {type(error).__name__}: {error}")
        else:
            result = task.result()
        sent_at = began + round(stopwatch.preparing * 1e9)
        return _TimedResult(
            result=result,
            doubt=stopwatch.inconclusive_reason(succeeded=result.ok),
            least=stopwatch.counted,
            most=stopwatch.elapsed,
            stalled=stopwatch.stalled,
            preparing=stopwatch.preparing,
            left=(sent_at, sent_at + round((stopwatch.stalled + stopwatch.relayed) * 1e9)),
            delay=stopwatch.cause if stopwatch.preparing or stopwatch.elapsed > stopwatch.counted else "",
        )

    async def _run_check(self, member: str, stopwatch: Stopwatch) -> CheckResult:
        """Run the probe's check on a member, and stop the stopwatch when it ends."""
        try:
            return await self._check(member, self._probe.check, self._probe.timeout)
        finally:
            stopwatch.stop()

    def _explain_unreliable_result(self, member: str, result: _TimedResult) -> str:
        """Return why a check's result is unreliable, or an empty string.

        A request that was sent late leaves a gap after the previous one, in which an outage could be missed.
        """
        if result.left is None:
            return result.doubt
        before, self._last_sent[member] = self._last_sent.get(member), result.left[0]
        gap = before is not None and result.delay and result.left[1] - before > 2 * self._probe.every.ns
        return result.doubt or (f"the probe was late: {result.delay}" if gap else "")

    def _emit_round(self, pending: _PendingRound) -> None:
        """Convert one round of probe results, one for each member, to samples and pass them to ``on_round``."""
        results = {member: pending.results[member] for member in self._members}
        unreliable = {
            member: reason for member, timed in results.items() if (reason := self._explain_unreliable_result(member, timed))
        }
        known = {member: timed for member, timed in results.items() if member not in unreliable}
        any_succeeded = any(timed.result.ok for timed in known.values())
        self._on_round(
            Round(
                source=self._probe.name,
                tick=pending.tick,
                start=pending.start,
                end=pending.end,
                failed=unreliable,
                received={member: timed.result.detail for member, timed in known.items() if not timed.result.ok},
                stalled=round(max(timed.stalled for timed in results.values()) * 1e9),
                overlapping=pending.overlap.result() if pending.overlap else UNSET,
            ),
            {member: self._build_samples(member, timed, any_succeeded=any_succeeded) for member, timed in known.items()},
        )
        self._last_duration = max(
            (round(timed.most * 1e9) for timed in known.values() if timed.result.ok), default=self._last_duration
        )
        self._preparation = max(round(sum(timed.preparing for timed in results.values()) * 1e9), self._preparation // 2)
        self.set_accelerated(enabled=self._accelerated)

    def _build_samples(self, member: str, timed: _TimedResult, *, any_succeeded: bool) -> list[Sample]:
        """Return the success, duration and value samples of one member's check.

        Unless some member succeeded, a quick failure is no evidence of a fast system, so its upper bound is that of a missing
        response.
        """
        success, duration, least, most, value = self._series[member]
        samples = [(success, float(timed.result.ok)), (duration, round(timed.most, 9))]
        if self._timed:
            unanswered = not timed.result.ok and (not any_succeeded or timed.most > 0.99 * self._probe.timeout.seconds)
            samples += [(least, round(timed.least, 9)), (most, NO_RESPONSE_S if unanswered else round(timed.most, 9))]
        return samples if timed.result.value is None else [*samples, (value, timed.result.value)]


def _probe_series_labels(probe: str, member: str) -> tuple[Labels, ...]:
    """Return the label sets of a member's success, duration, lower bound, upper bound and value series."""
    names = ("probe_success", PROBE_DURATION, PROBE_LEAST_DURATION, PROBE_MOST_DURATION, PROBE_VALUE)
    return tuple(make_labels(name, {"probe": probe, "member": member}) for name in names)


def _release_task(task: asyncio.Task[CheckResult], running: set[asyncio.Task[CheckResult]]) -> None:
    """Remove a finished check from ``running``, and retrieve its exception so that asyncio does not log it."""
    running.discard(task)
    if not task.cancelled():
        task.exception()
