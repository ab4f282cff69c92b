"""Sends a request load at a fixed rate, whether or not earlier requests have finished, and records each outcome.

The load shares the runner's event loop, so every request also records how much of its latency the runner can have caused.
"""

import asyncio
import resource
from bisect import bisect_left, insort
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from itertools import count
from operator import attrgetter
from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.members.checks import not_checked
from meshkit_chaos.environments.network.timeouts import MemberTimeout
from meshkit_chaos.environments.protocol import WorkloadClient
from meshkit_chaos.slo import Band, CheckResult, Duration
from meshkit_chaos.slo.probe import WorkloadCheck
from meshkit_chaos.slo.workload import Request, Workload
from meshkit_chaos.verdict.journal.requests import LoadRequest, Outcome

_HEARTBEAT_NS: Final = 5 * 10**6
_JITTER_NS: Final = 2 * 10**6
"""A timer of an idle event loop can be this late."""
_BURST_NS: Final = 10 * 10**6
"""A load that is behind may send this much of its doubled rate at once, or five requests if that is more."""
_REQUESTS_PER_ITERATION: Final = 5
"""Short iterations of the event loop keep the sampling on time, even if the load takes all of the remaining CPU."""
_MAX_LATENESS: Final = Duration(500 * 10**6)
_DESCRIPTORS_PER_REQUEST: Final = 4
"""A connection through a port-forward takes three, and the rest of the run needs some too."""
_MAX_ERROR_LENGTH: Final = 160
_REQUEST: Final = Request("request", "", None, "")


class RunningLoad:
    """The requests in progress and the unwritten outcomes of one load. It is one of ``loads`` that share the runner."""

    def __init__(self, workload: Workload, members: tuple[str, ...], clock: Clock, *, virtual: bool, loads: int = 1) -> None:
        assert workload.load
        self.workload = workload
        self.completed: list[LoadRequest] = []
        self.requests: list[LoadRequest] = []
        """All completed requests, ordered by their start."""
        self.members, self.served_in_baseline = members, 0
        self._by_member: dict[str, list[LoadRequest]] = {member: [] for member in members}
        self.stopping = False
        self.repeated = 0
        self.under_way = asyncio.Event()
        """Set when a request has succeeded."""
        self._timeout, self._rate, self._clock = workload.timeout, workload.load.rate, clock
        self._heartbeat = 10**9 if virtual else _HEARTBEAT_NS  # nothing stalls in virtual time
        self._max_in_progress = resource.getrlimit(resource.RLIMIT_NOFILE)[0] // _DESCRIPTORS_PER_REQUEST // loads
        self._timeout_error = f"no complete response within {workload.timeout}"
        self._in_progress = 0
        self._pending: dict[int, int] = {}
        """The start of each request in progress, by the time at which it was due."""
        self._windows: dict[object, list[asyncio.Future[LoadRequest]]] = {}
        self._stalled = self._slept_at = self._wake_at = 0
        self._mask: Callable[[str], str] = str

    async def run(self, client: WorkloadClient, redactor: Redactor) -> None:
        """Send requests until ``stopping`` is set, and then wait for their outcomes."""
        self._mask = lru_cache(256)(lambda error: " ".join(redactor.text(error).split())[:_MAX_ERROR_LENGTH])
        try:
            await client.prepare()
            async with asyncio.TaskGroup() as tasks:
                await self._keep_rate(client, tasks)
                while self._in_progress:
                    await self._sleep_until(self._clock.monotonic_ns() + _HEARTBEAT_NS)
        finally:
            await client.close()

    async def _keep_rate(self, client: WorkloadClient, tasks: asyncio.TaskGroup) -> None:
        """Start each request when it is due.

        After a stall, the load catches up at twice its rate. A large burst could overwhelm the system.
        """
        began = now = allowed = self._slept_at = self._wake_at = self._clock.monotonic_ns()
        burst = max(_BURST_NS, 2 * 10**9 // self._rate)
        for number in count():
            due = began + number * 10**9 // self._rate
            if now - due > _MAX_LATENESS.ns:
                self._skip(due, f"the runner fell more than {_MAX_LATENESS} behind", late=now - due)
                continue
            if number % _REQUESTS_PER_ITERATION == 0 and now >= max(due, allowed):
                now = await self._sleep_until(now)
            while now < max(due, allowed) and not self.stopping:
                now = await self._sleep_until(min(max(due, allowed), now + self._heartbeat))
            if self.stopping:
                return
            allowed = max(allowed, now - burst) + 10**9 // (2 * self._rate)
            if self._in_progress >= self._max_in_progress:
                self._skip(due, f"the limit on open files (ulimit -n) allows only {self._max_in_progress} requests at once")
                continue
            self._in_progress += 1
            task = tasks.create_task(self._send(client, self.members[number % len(self.members)], due))
            for window in self._windows.values():
                window.append(task)

    def note_baseline(self, *, since: int) -> None:
        """Count the members that served the load throughout the baseline. Two successive leaders do not count as two."""
        self.served_in_baseline = len(self.members_serving(since=since, share=0.8))

    def members_serving(self, *, since: int, share: float = 0.5) -> set[str]:
        """Return the members on which more than a share of the requests since a monotonic time succeeded."""
        recent = {name: sent[bisect_left(sent, since, key=attrgetter("start")) :] for name, sent in self._by_member.items()}
        return {name for name, sent in recent.items() if sum(not request.failed for request in sent) > share * len(sent)}

    def complete_until(self, now: int) -> int:
        """Return the time before which every request that was sent has its outcome."""
        return next(iter(self._pending.values()), now)

    def _skip(self, due: int, reason: str, *, late: int = 0) -> None:
        self.completed.append(LoadRequest(due, "unsent", reason, late, late))

    async def _sleep_until(self, time: int) -> int:
        """Sleep, note whether the runner was stalled meanwhile, and return the time."""
        self._slept_at = self._clock.monotonic_ns()
        self._wake_at = max(time, self._slept_at)
        await asyncio.sleep((self._wake_at - self._slept_at) / 1e9)
        now = self._clock.monotonic_ns()
        self._stalled = self._total_stall(now)
        return max(now, time)  # a timer can be early by its clock's resolution

    def _total_stall(self, now: int) -> int:
        """Return for how many ns the runner can have been stalled so far. A stall may have begun as soon as the load slept."""
        return self._stalled + (now - self._slept_at if now - self._wake_at > _JITTER_NS else 0)

    async def _send(self, client: WorkloadClient, member: str, due: int) -> LoadRequest:
        start, timer = self._clock.monotonic_ns(), MemberTimeout(self._timeout)
        stalled, late = self._total_stall(start), max(0, start - due)
        self._pending[due] = start
        outcome: Outcome = "timeout"
        error = self._timeout_error
        with suppress(TimeoutError):
            async with timer:
                reply = await client.send(member, _REQUEST)
                self.repeated += reply.repeated
                if not timer.stopwatch.expired:
                    outcome, error = "ok" if reply.outcome == "ok" else "error", reply.error
        self._in_progress -= 1
        watch = timer.stopwatch
        if doubt := watch.inconclusive_reason(succeeded=outcome == "ok"):
            outcome, error = "unknown", doubt
        took = round((watch.preparing + watch.elapsed) * 1e9)
        # The stopwatch notices only long stalls, and the heartbeat knows nothing of relays.
        stalled = max(self._total_stall(self._clock.monotonic_ns()) - stalled, round(watch.stalled * 1e9))
        delay = min(took, stalled + round((watch.preparing + watch.relayed) * 1e9))
        request = LoadRequest(start, outcome, error and self._mask(error), late + took, late + delay)
        self.completed.append(request)
        insort(self.requests, request, key=attrgetter("start"))
        insort(self._by_member[member], request, key=attrgetter("start"))
        del self._pending[due]
        if outcome == "ok":
            self.under_way.set()
        return request

    async def measure(self, check: WorkloadCheck, window: Duration, good: Band | None) -> CheckResult:
        """Measure the requests that are sent within ``window`` from now. The runner's own trouble makes no sample bad."""
        begun = self._windows[key := object()] = list[asyncio.Future[LoadRequest]]()
        try:
            await asyncio.sleep(window.seconds)
        finally:
            del self._windows[key]
        if begun:
            await asyncio.wait(begun)
        requests = [task.result() for task in begun if not task.cancelled()]
        known = [request for request in requests if request.outcome != "unknown"]
        if not known:
            return not_checked(requests[0].error if requests else "the load sent no request")
        if check.measure == "success":
            succeeded = sum(request.outcome == "ok" for request in known)
            worst, best = succeeded / len(requests), (succeeded + len(requests) - len(known)) / len(requests)
        else:
            worst = max(one.latency if one.outcome == "ok" else max(one.latency, self._timeout.ns) for one in requests) / 1e9
            best = max(self._timeout.ns if one.failed else one.latency - one.delay for one in known) / 1e9
            if good is not None and good.assess(worst) == "good" and any(one.outcome != "ok" for one in requests):
                return not_checked(f"a request failed, and the workload's timeout of {self._timeout} is below the threshold")
        if good is not None and good.assess(worst) != good.assess(best):
            return not_checked("the runner itself delayed or lost a request")
        return CheckResult(True, value=worst)
