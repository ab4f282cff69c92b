"""Probes that check every member on a fixed schedule, however long earlier checks take.

Each round has these samples for each member: ``probe_success`` (1 or 0), ``probe_duration_seconds``, and ``probe_value`` if the
check returned a number. A member that stalls makes every check that was due meanwhile slow (no coordinated omission).

A failure of the probe itself is no evidence about a member. The round then lists the member under ``failed``, without samples.

While its indicator is bad, a probe runs up to ten times as often, which shows more exactly when the outage ended.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from msgspec import Struct

from meshkit_chaos.clock import Clock
from meshkit_chaos.indicators.probe_rounds import NEVER_ANSWERED_S, PROBE_DURATION, PROBE_LEAST_DURATION, PROBE_MOST_DURATION
from meshkit_chaos.journal.recorder import Sample
from meshkit_chaos.journal.samples import Round
from meshkit_chaos.measure.scrape import OnRound
from meshkit_chaos.measure.ticks import Ticker
from meshkit_chaos.network.stopwatch import Stopwatch
from meshkit_chaos.promql.series import Labels, labels_of
from meshkit_chaos.slo import Check, CheckResult, Duration, Probe
from meshkit_chaos.slo.probe import PROBE_VALUE

__all__ = ["CheckResult", "Prober", "RunCheck"]


RunCheck = Callable[[str, Check, Duration], Awaitable[CheckResult]]
"""A function that checks one member within a timeout.

It returns ``ok=False`` for any failure of the member, and raises only if the check itself is broken.
"""

_HASTE: Final = 10
"""The maximum factor by which a probe runs more often."""
_CLOSEST_NS: Final = 50 * 10**6
"""The shortest time between checks. More checks would fill a member's accept queue, in which clients wait too."""
_HASTENED_CHECKS: Final = 8
"""The maximum number of checks of one member that are outstanding because the probe runs more often."""


class _Answer(Struct, frozen=True, kw_only=True):
    """The result and timing of one check of one member. ``doubt`` is the reason why the result is unknown, if it is.

    The member took between ``least`` and ``most`` seconds. The request was sent between ``left[0]`` and ``left[1]`` (monotonic
    ns), and ``delay`` names what delayed it.
    """

    result: CheckResult = CheckResult(False)
    doubt: str = ""
    least: float = 0
    most: float = 0
    stalled: float = 0
    left: tuple[int, int] | None = None
    delay: str = ""


@dataclass(slots=True)
class _Pending:
    """A probe round that is still waiting for some members' results."""

    tick: int
    start: int
    end: int
    answers: dict[str, _Answer] = field(default_factory=dict)


class Prober:
    """An open-loop scheduler of one probe. It emits rounds in tick order, each once all its results have arrived.

    With ``timed``, stalls are measured precisely, and each duration is recorded with its bounds.
    """

    def __init__(
        self,
        *,
        probe: Probe,
        members: Iterable[str],
        check: RunCheck,
        clock: Clock,
        on_round: OnRound,
        max_outstanding: int | None = None,
        timed: bool = False,
    ) -> None:
        if max_outstanding is None:  # enough for a member that hangs
            max_outstanding = 2 * _HASTENED_CHECKS + probe.timeout.ns // max(1, probe.every.ns)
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
        self._pending: deque[_Pending] = deque()
        self._hastened, self._took, self._timed = False, 0, timed
        self._last_left: dict[str, int] = {}
        self._series = {member: _series_of(probe.name, member) for member in self._members}

    @property
    def source(self) -> str:
        """The source name of the probe's rounds, which is the probe's name."""
        return self._probe.name

    @property
    def skipped(self) -> int:
        """The number of ticks that were skipped because they would have started too late."""
        return self._ticker.skipped

    def hasten(self, *, wanted: bool) -> None:
        """Switch between probing more often and the normal schedule.

        The faster rate is limited by the latest successful response time, but does not wait for checks that time out.
        """
        self._hastened = wanted
        between = max(self._probe.every.ns // _HASTE, _CLOSEST_NS, self._took, self._probe.timeout.ns // _HASTENED_CHECKS)
        self._ticker.hasten(between if wanted and between < self._probe.every.ns else None)

    def stop(self) -> None:
        """Start no new round. ``run`` returns once the outstanding results have arrived."""
        self._ticker.stop()

    async def run(self) -> None:
        """Probe all members at every tick until stopped or cancelled. Cancellation drops incomplete rounds."""
        try:
            async with asyncio.TaskGroup() as group:
                while (tick := await self._ticker.next()) is not None:
                    start = max(tick, self._clock.monotonic_ns())
                    pending = _Pending(tick, start, start)
                    self._pending.append(pending)
                    for member in self._members:
                        group.create_task(self._answer(pending, member))
        finally:
            for task in [task for running in self._running.values() for task in running]:
                task.cancel()

    async def _answer(self, pending: _Pending, member: str) -> None:
        """Check a member for a pending round, then emit the rounds that are complete, in order."""
        pending.answers[member] = await self._ask(member)
        pending.end = max(pending.end, self._clock.monotonic_ns())
        while self._pending and len(self._pending[0].answers) == len(self._members):
            self._emit(self._pending.popleft())

    async def _ask(self, member: str) -> _Answer:
        """Run one check of a member under the probe's timeout, and return its result and timing."""
        running = self._running[member]
        if len(running) >= self._most:
            return _Answer(doubt=f"the probe was not sent: {len(running)} earlier checks are still running")
        # The round does not wait for the task, so a check that ignores its cancellation holds nothing up.
        began, over = self._clock.monotonic_ns(), asyncio.Event()
        stopwatch = Stopwatch(self._probe.timeout, over.set, precise=self._timed)
        with stopwatch.as_current():
            task = asyncio.create_task(self._checked(member, stopwatch))
        running.add(task)
        task.add_done_callback(lambda ended: _forget(ended, running))
        task.add_done_callback(lambda _: over.set())
        try:
            await over.wait()
        finally:
            stopwatch.stop()
        if stopwatch.expired or not task.done():
            task.cancel()
            result = CheckResult(False, f"no response within {self._probe.timeout}")
        elif task.cancelled():
            return _Answer(doubt="the probe itself failed: its check was cancelled")
        elif error := task.exception():
            return _Answer(doubt=f"the probe itself failed: {type(error).__name__}: {error}")
        else:
            result = task.result()
        left = began + round(stopwatch.preparing * 1e9)
        return _Answer(
            result=result,
            doubt=stopwatch.doubt(succeeded=result.ok),
            least=stopwatch.counted,
            most=stopwatch.elapsed,
            stalled=stopwatch.stalled,
            left=(left, left + round((stopwatch.stalled + stopwatch.relayed) * 1e9)),
            delay=stopwatch.cause if stopwatch.preparing or stopwatch.elapsed > stopwatch.counted else "",
        )

    async def _checked(self, member: str, stopwatch: Stopwatch) -> CheckResult:
        """Run the probe's check on a member, and stop the stopwatch when it ends."""
        try:
            return await self._check(member, self._probe.check, self._probe.timeout)
        finally:
            stopwatch.stop()

    def _doubt(self, member: str, answer: _Answer) -> str:
        """Return why a check's result is unreliable, or an empty string.

        A request that was sent late leaves a gap after the previous one, in which an outage could be missed.
        """
        if answer.left is None:
            return answer.doubt
        before, self._last_left[member] = self._last_left.get(member), answer.left[0]
        gap = before is not None and answer.delay and answer.left[1] - before > 2 * self._probe.every.ns
        return answer.doubt or (f"the probe was late: {answer.delay}" if gap else "")

    def _emit(self, pending: _Pending) -> None:
        """Pass a completed round and its samples to ``on_round``."""
        answers = {member: pending.answers[member] for member in self._members}
        doubts = {member: doubt for member, answer in answers.items() if (doubt := self._doubt(member, answer))}
        known = {member: answer for member, answer in answers.items() if member not in doubts}
        served = any(answer.result.ok for answer in known.values())
        self._on_round(
            Round(
                source=self._probe.name,
                tick=pending.tick,
                start=pending.start,
                end=pending.end,
                failed=doubts,
                received={member: answer.result.detail for member, answer in known.items() if not answer.result.ok},
                stalled=round(max(answer.stalled for answer in answers.values()) * 1e9),
            ),
            {member: self._samples(member, answer, served=served) for member, answer in known.items()},
        )
        self._took = max((round(answer.most * 1e9) for answer in known.values() if answer.result.ok), default=self._took)
        self.hasten(wanted=self._hastened)

    def _samples(self, member: str, answer: _Answer, *, served: bool) -> list[Sample]:
        """Return the success, duration and value samples of one member's check.

        Unless some member succeeded, a quick failure is no evidence of a fast system, so its upper bound is that of a missing
        response.
        """
        success, duration, least, most, value = self._series[member]
        samples = [(success, float(answer.result.ok)), (duration, round(answer.most, 9))]
        if self._timed:
            unanswered = not answer.result.ok and (not served or answer.most > 0.99 * self._probe.timeout.seconds)
            samples += [(least, round(answer.least, 9)), (most, NEVER_ANSWERED_S if unanswered else round(answer.most, 9))]
        return samples if answer.result.value is None else [*samples, (value, answer.result.value)]


def _series_of(probe: str, member: str) -> tuple[Labels, ...]:
    """Return the label sets of a member's success, duration, lower bound, upper bound and value series."""
    names = ("probe_success", PROBE_DURATION, PROBE_LEAST_DURATION, PROBE_MOST_DURATION, PROBE_VALUE)
    return tuple(labels_of(name, {"probe": probe, "member": member}) for name in names)


def _forget(task: asyncio.Task[CheckResult], running: set[asyncio.Task[CheckResult]]) -> None:
    """Remove a finished check from ``running``, and retrieve its exception so that asyncio does not log it."""
    running.discard(task)
    if not task.cancelled():
        task.exception()
