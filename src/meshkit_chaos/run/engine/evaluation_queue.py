"""Keeps the evaluation of indicators from delaying the samples.

An indicator is evaluated on the event loop only while that is known to be quick. Otherwise its rounds wait, in order, for a
worker thread. Guard rails have their own thread, so that no other query can hold them up.
"""

import asyncio
import sys
import time
from collections import deque
from collections.abc import Callable, Container, Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from copy import copy
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.indicators import IndicatorPoint, IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal.sample_store import RecorderView
from meshkit_chaos.verdict.journal.samples import Round

MAX_LAG: Final = Duration(5 * 10**9)
"""An indicator is overdue once one of its rounds has waited this long."""
_BEATS_TO_MAX_LAG: Final = 20
_QUICK_S: Final = 0.001
"""The most CPU time that an evaluation may take on the event loop."""
_TURN_S: Final = 0.05
"""How long one indicator works through its backlog before the next has its turn."""
_SWITCH_INTERVAL_S: Final = 0.0001
"""The event loop waits this long for a busy worker after each system call. Python's 5 ms would add up to a late scrape."""


class _Job(NamedTuple):
    """A round to evaluate, with what was known when it arrived."""

    samples: RecorderView
    round: Round
    facts: JournalFacts
    beat: int


@dataclass(slots=True)
class _Lane:
    """The rounds that one indicator has yet to evaluate, and the CPU time of its last evaluation."""

    tracker: IndicatorTracker
    waiting: deque[_Job] = field(default_factory=deque)
    has_work: asyncio.Event = field(default_factory=asyncio.Event)
    cost_s: float | None = None

    def evaluate(self, jobs: list[_Job]) -> list[IndicatorPoint | None]:
        """Evaluate as many of the first ``jobs`` as fit into one turn, and at least one."""
        points, turn_began = [], time.thread_time()
        for job in jobs:
            began = time.thread_time()
            points.append(self.tracker.at(job.samples, job.round, job.facts))
            self.cost_s = time.thread_time() - began
            if began + self.cost_s - turn_began > _TURN_S:
                break
        return points


class EvaluationQueue:
    """Evaluates each indicator's rounds in order, and passes the results to ``on_result`` on the event loop.

    Unless ``run`` is in progress, every round is evaluated at once. ``on_beat`` is called regularly while rounds are waiting.
    """

    def __init__(
        self,
        trackers: Mapping[str, IndicatorTracker],
        *,
        urgent: Container[str],
        on_result: Callable[[str, Round, IndicatorPoint | None], None],
        on_beat: Callable[[], None],
    ) -> None:
        self._lanes = {name: _Lane(tracker) for name, tracker in trackers.items()}
        self._urgent, self._on_result, self._on_beat = urgent, on_result, on_beat
        self._running = False
        self._beat = 0

    def add(self, samples: RecorderView, round_: Round, facts: JournalFacts) -> None:
        """Have a new round evaluated by every indicator of its source."""
        job = _Job(samples, round_, copy(facts), self._beat)
        for name, lane in self._lanes.items():
            if lane.tracker.source != round_.source:
                continue
            if self._running and (lane.waiting or lane.cost_s is None or lane.cost_s > _QUICK_S):
                lane.waiting.append(job)
                lane.has_work.set()
            else:
                self._on_result(name, round_, lane.evaluate([job])[0])

    def backlog(self, name: str) -> list[Round]:
        """Return the rounds that an indicator has yet to evaluate, oldest first."""
        return [job.round for job in self._lanes[name].waiting]

    def is_overdue(self, name: str) -> bool:
        waiting = self._lanes[name].waiting
        return bool(waiting) and self._beat - waiting[0].beat > _BEATS_TO_MAX_LAG

    def cost(self, name: str) -> Duration:
        """Return the CPU time of an indicator's last evaluation, in whole milliseconds."""
        return Duration(round((self._lanes[name].cost_s or 0) * 1000) * 10**6)

    async def run(self) -> None:
        """Evaluate slow indicators in worker threads until cancelled."""
        workers = {is_urgent: ThreadPoolExecutor(1, "evaluation") for is_urgent in (True, False)}
        switch_interval, self._running = sys.getswitchinterval(), True
        sys.setswitchinterval(_SWITCH_INTERVAL_S)
        tasks = [asyncio.create_task(self._work(name, workers[name in self._urgent])) for name in self._lanes]
        tasks.append(asyncio.create_task(self._count_beats()))
        try:
            await asyncio.gather(*tasks)
        finally:
            sys.setswitchinterval(switch_interval)
            for task in tasks:
                task.cancel()
            for worker in workers.values():
                worker.shutdown(wait=False, cancel_futures=True)
            for lane in self._lanes.values():
                lane.waiting.clear()  # the verdict evaluates these rounds from the record
            self._on_beat()

    async def _work(self, name: str, worker: Executor) -> None:
        lane, loop = self._lanes[name], asyncio.get_running_loop()
        while await lane.has_work.wait():
            for point in await loop.run_in_executor(worker, lane.evaluate, list(lane.waiting)):
                self._on_result(name, lane.waiting.popleft().round, point)
            if not lane.waiting:
                lane.has_work.clear()

    async def _count_beats(self) -> None:
        """Measure waiting time in beats, so that a stall of the whole runner does not count against a query."""
        while True:
            await asyncio.sleep(MAX_LAG.seconds / _BEATS_TO_MAX_LAG)
            self._beat += 1
            if any(lane.waiting for lane in self._lanes.values()):
                self._on_beat()
