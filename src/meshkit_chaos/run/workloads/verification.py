"""Waits after the rollback until the loads and workloads of blocking objectives work again, and records what it saw.

A load is checked over its most recent requests. That period grows with the time since the revert, so that a system which keeps
failing part of the time cannot pass by one lucky second.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.run.workloads.load import RunningLoad
from meshkit_chaos.run.workloads.runner import WorkloadRunner
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Objective
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, fault_windows
from meshkit_chaos.verdict.journal.requests import LoadRequest
from meshkit_chaos.verdict.objectives.request_load import requests_needed
from meshkit_chaos.verdict.objectives.restored_workloads import find_failed_baseline, limits_after_rollback, meets_limits

_START: Final = attrgetter("start")
_CHECK_EVERY_S: Final = 0.2
_FEWEST_REQUESTS: Final = 20
_SHORTEST_PERIOD_NS: Final = 10**9
_LONGEST_FIRST_PERIOD_NS: Final = 5 * 10**9
_LONGEST_PERIOD_NS: Final = 15 * 10**9
_SHARE_OF_ELAPSED_TIME: Final = 1 / 3


def _as_stored(time: int) -> int:
    """Round a time down to µs like the starts of stored requests, so that the evaluation selects the same ones."""
    return time // 1000 * 1000


class _LoadCheck:
    """Decides when a load has been observed for long enough after the last revert, which ended at ``since``."""

    def __init__(self, load: RunningLoad, limits: Sequence[Objective], *, since: int, lasting: int) -> None:
        assert load.workload.load
        self._load, self._limits, self._since = load, limits, since
        needed = max([_FEWEST_REQUESTS, *map(requests_needed, limits)]) * 10**9 // load.workload.load.rate
        # A slow load needs time for one request to each member.
        one_round = (len(load.members) + 1) * 10**9 // load.workload.load.rate
        self._shortest = max(_SHORTEST_PERIOD_NS, lasting, min(needed, _LONGEST_FIRST_PERIOD_NS), one_round)

    def check(self, now: int, *, until: int) -> ev.WorkloadVerified | None:
        """Return the period to judge, or None to keep waiting. A load that is good from ``until`` on may prove that."""
        end = _as_stored(self._load.complete_until(now))
        if end - self._since >= self._shortest and meets_limits(self._sent(self._start_of(end), end), self._limits):
            event = self._event(end)
            if not event.unsuccessful or end >= until + self._shortest:
                return event
        late = self._sent(until, now)
        is_over = (late and not meets_limits(late, self._limits)) or now >= until + max(_LONGEST_PERIOD_NS, self._shortest)
        return self._event(now) if is_over else None

    def _start_of(self, end: int) -> int:
        grown = min(_LONGEST_PERIOD_NS, round((end - self._since) * _SHARE_OF_ELAPSED_TIME))
        return _as_stored(max(self._since, end - max(self._shortest, grown)))

    def _sent(self, start: int, end: int) -> list[LoadRequest]:
        requests = self._load.requests
        period = requests[bisect_left(requests, start, key=_START) : bisect_left(requests, end, key=_START)]
        return [request for request in period if request.outcome != "unsent"]

    def _event(self, end: int) -> ev.WorkloadVerified:
        load, start = self._load, self._start_of(end)
        # A limit that allows for one member's outage must not excuse it for ever. Which members serve may change with a role.
        serving = load.members_serving(since=start)
        silent = [name for name in load.members if name not in serving] if len(serving) < load.served_in_baseline else []
        return ev.WorkloadVerified(workload=load.workload.name, start=start, end=end, unsuccessful=dict.fromkeys(silent, ""))


class WorkloadVerifier:
    """Verifies a scenario's loads and workloads. ``record`` holds the journal entries up to the start of the verification."""

    def __init__(self, scenario: Scenario, workloads: WorkloadRunner, record: Record, clock: Clock) -> None:
        self._workloads, self._clock, self._began = workloads, clock, clock.monotonic_ns()
        names = scenario.verified_workloads
        loads = {name: load for name, load in workloads.loads.items() if name in names}
        record = replace(record, requests={name: load.requests for name, load in loads.items()})
        since = max((window.reverted or window.intended for window in fault_windows(record)), default=self._began)
        lasting = scenario.rollback.lasting.ns if scenario.rollback.lasting else 0
        self._loads = [
            _LoadCheck(load, limits_after_rollback(record, scenario, name), since=since, lasting=lasting)
            for name, load in loads.items()
            if not find_failed_baseline(record, name)  # the run is invalid
        ]
        self._others = [name for name in names if name not in loads]

    async def wait(self, *, until: int, aborted: Callable[[], bool]) -> list[ev.WorkloadVerified]:
        """Wait until all work at the same time, or until the monotonic time ``until``. Return nothing after an abort."""
        while not aborted():
            now = self._clock.monotonic_ns()
            loads = [load.check(now, until=until) for load in self._loads]
            others = [self._check_operations(name, now) for name in self._others]
            if None not in loads and (now >= until or not any(check.unsuccessful for check in others)):
                return [*filter(None, loads), *others]
            await asyncio.sleep(_CHECK_EVERY_S)
        return []

    def _check_operations(self, name: str, now: int) -> ev.WorkloadVerified:
        unsuccessful = self._workloads.find_unsuccessful_operations(name, since=self._began)
        return ev.WorkloadVerified(workload=name, start=self._began, end=now, unsuccessful=unsuccessful)
