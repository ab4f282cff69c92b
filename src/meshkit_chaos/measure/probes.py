"""Probes every member on a fixed schedule, whatever the answers before did.

Takes a probe, the members and the function that checks one member; gives each round with samples of each member:
``probe_success`` (1 or 0), ``probe_duration_seconds``, and ``probe_value`` where the check found a number. The duration counts
from the tick at which the check was due, so a member that stalls makes every check that was due meanwhile slow (no coordinated
omission). A check that raises is our own fault, and says nothing about the member: the round lists it as failed and has no
value for it. So is a failure that took well over the time-out: then this process was held up, and nobody knows whether the
member was.

While what it measures is bad it asks up to ten times as often, so that one knows better when that ended; never before an
answer can be there, and with half of all checks that may be outstanding.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from msgspec import Struct

from meshkit_chaos.clock import Clock
from meshkit_chaos.journal.recorder import Sample
from meshkit_chaos.journal.samples import Round
from meshkit_chaos.measure.scrape import OnRound
from meshkit_chaos.measure.ticks import Ticker
from meshkit_chaos.promql.series import Labels, labels_of
from meshkit_chaos.slo import Check, CheckResult, Duration, Probe
from meshkit_chaos.slo.probe import PROBE_VALUE

__all__ = ["CheckResult", "Prober", "RunCheck"]


RunCheck = Callable[[str, Check, Duration], Awaitable[CheckResult]]
"""Checks one member within a time. Answers ``ok=False`` for whatever the member does; raises only where it is broken itself."""

_HASTE: Final = 10
"""So many times as often at most."""
_CLOSEST_NS: Final = 50 * 10**6
"""Closer looks would be felt: a member that does not accept just now has a queue of connections, and clients wait in it too."""
_LATE: Final = 1.25
"""A failure after more than so many time-outs shows that the asker was late."""


class _Answer(Struct, frozen=True):
    """``broke``: how the probe itself did; then ``ok`` means nothing."""

    ok: bool
    duration_ns: int
    broke: str = ""
    value: float | None = None


@dataclass(slots=True)
class _Pending:
    """A round whose answers are still coming in."""

    tick: int
    start: int
    end: int
    answers: dict[str, _Answer] = field(default_factory=dict)


class Prober:
    """Open-loop rounds of one probe; given out in the order of their ticks, each once all its answers are in."""

    def __init__(
        self,
        *,
        probe: Probe,
        members: Iterable[str],
        check: RunCheck,
        clock: Clock,
        on_round: OnRound,
        max_outstanding: int = 16,
    ) -> None:
        if probe.timeout <= Duration(0) or max_outstanding < 1:
            raise ValueError(
                f"the probe {probe.name!r} has time-out {probe.timeout} and at most {max_outstanding} checks outstanding;"
                " expected more than 0s and at least 1"
            )
        self._probe, self._members, self._check = probe, tuple(dict.fromkeys(members)), check
        if not self._members:
            raise ValueError(f"the probe {probe.name!r} has no member to check; expected at least one")
        self._clock, self._on_round, self._most = clock, on_round, max_outstanding
        self._ticker = Ticker(every=probe.every, grace=Duration(probe.every.ns // 2), clock=clock)
        self._running: dict[str, set[asyncio.Task[CheckResult]]] = {member: set() for member in self._members}
        self._pending: deque[_Pending] = deque()
        self._hastened, self._took = False, 0
        self._series = {member: _series_of(probe.name, member) for member in self._members}

    @property
    def source(self) -> str:
        """What its rounds are called: the probe's name."""
        return self._probe.name

    @property
    def skipped(self) -> int:
        """How many ticks came too late to be asked."""
        return self._ticker.skipped

    def hasten(self, *, wanted: bool) -> None:
        """Ask more often from now on, or as the schedule says. A time-out is no answer: the next check need not wait for it."""
        self._hastened = wanted
        between = max(self._probe.every.ns // _HASTE, _CLOSEST_NS, self._took, 2 * self._probe.timeout.ns // self._most)
        self._ticker.hasten(between if wanted and between < self._probe.every.ns else None)

    def stop(self) -> None:
        """No new round; ``run`` returns once the answers of the last ones are in."""
        self._ticker.stop()

    async def run(self) -> None:
        """Ask round after round until stopped or cancelled; rounds still open when cancelled are dropped."""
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
        pending.answers[member] = await self._ask(pending.tick, member)
        pending.end = max(pending.end, self._clock.monotonic_ns())
        while self._pending and len(self._pending[0].answers) == len(self._members):
            self._emit(self._pending.popleft())

    async def _ask(self, tick: int, member: str) -> _Answer:
        running = self._running[member]
        if len(running) >= self._most:
            return await self._stalled(tick, member)
        task = asyncio.create_task(self._checked(member))
        running.add(task)
        task.add_done_callback(lambda ended: _forget(ended, running))
        # Not asyncio.timeout: a check that shrugs off its cancellation must not hold up the round.
        await asyncio.wait({task}, timeout=self._probe.timeout.seconds)
        spent = self._clock.monotonic_ns() - tick
        if not task.done():
            task.cancel()
            return self._failed(spent)
        if task.cancelled():
            return _Answer(ok=False, duration_ns=spent, broke="the probe itself broke: its check was cancelled")
        if error := task.exception():
            return _Answer(ok=False, duration_ns=spent, broke=f"the probe itself broke: {type(error).__name__}: {error}")
        seen = task.result()
        return _Answer(ok=True, duration_ns=spent, value=seen.value) if seen.ok else self._failed(spent, seen.value)

    def _failed(self, spent: int, value: float | None = None) -> _Answer:
        """The member's failure, unless this process was held up meanwhile."""
        late = spent > self._probe.timeout.ns * _LATE
        took = Duration(round(spent, -6))
        reason = f"the probe itself was late: {took} passed, and its time-out is {self._probe.timeout}" if late else ""
        return _Answer(ok=False, duration_ns=spent, broke=reason, value=value)

    async def _checked(self, member: str) -> CheckResult:
        return await self._check(member, self._probe.check, self._probe.timeout)

    async def _stalled(self, tick: int, member: str) -> _Answer:
        """No slot was free at the tick: failed, with the time until one was (at most the time-out)."""
        left = tick + self._probe.timeout.ns - self._clock.monotonic_ns()
        await asyncio.wait(set(self._running[member]), timeout=max(left, 0) / 10**9, return_when=asyncio.FIRST_COMPLETED)
        return self._failed(self._clock.monotonic_ns() - tick)

    def _emit(self, pending: _Pending) -> None:
        broken = {member: answer.broke for member, answer in pending.answers.items() if answer.broke}
        samples = {member: self._samples(member, answer) for member, answer in pending.answers.items() if not answer.broke}
        self._on_round(
            Round(
                source=self._probe.name,
                tick=pending.tick,
                start=pending.start,
                end=pending.end,
                failed={member: broken[member] for member in self._members if member in broken},
            ),
            samples,
        )
        self._took = max((answer.duration_ns for answer in pending.answers.values() if answer.ok), default=self._took)
        self.hasten(wanted=self._hastened)

    def _samples(self, member: str, answer: _Answer) -> list[Sample]:
        success, duration, value = self._series[member]
        found = [] if answer.value is None else [(value, answer.value)]
        return [(success, 1.0 if answer.ok else 0.0), (duration, answer.duration_ns / 10**9), *found]


def _series_of(probe: str, member: str) -> tuple[Labels, Labels, Labels]:
    """What one member's answers become: whether it succeeded, after how long, and the value that it told."""
    labels = {"probe": probe, "member": member}
    return labels_of("probe_success", labels), labels_of("probe_duration_seconds", labels), labels_of(PROBE_VALUE, labels)


def _forget(task: asyncio.Task[CheckResult], running: set[asyncio.Task[CheckResult]]) -> None:
    """A check ended, perhaps long after its round: free its slot, and take its exception so that nobody reports it as lost."""
    running.discard(task)
    if not task.cancelled():
        task.exception()
