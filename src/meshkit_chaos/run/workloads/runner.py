"""Runs the clients of a run's workloads, and records their operations.

An invocation is recorded before its request is sent, and a completion after its response has arrived. All clients share one
event loop, so the order of the records is the real order, however late the runner is.
"""

import asyncio
import math
import zlib
from collections import deque
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import count, product
from random import Random
from typing import Any, Final, Literal

from msgspec import UNSET, structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import EnvironmentProblem, JournalUnwritable
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.members.checks import not_checked
from meshkit_chaos.environments.network.pool import OperationTimer
from meshkit_chaos.environments.protocol import Environment, RunsWorkloads, WorkloadClient
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.engine.sampling import SampleSink
from meshkit_chaos.run.workloads.final_read import RETRY_PAUSE_S, FinalRead, IncompleteRead, RecordEvent
from meshkit_chaos.run.workloads.load import RunningLoad
from meshkit_chaos.run.workloads.operations import OperationChooser, final_operation
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.slo import Band, CheckResult, Duration, Probe
from meshkit_chaos.slo.consistency.jepsen_format import Event, fits_shape
from meshkit_chaos.slo.consistency.operations import hashable
from meshkit_chaos.slo.consistency.registry import MODELS
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.slo.probe import WorkloadCheck
from meshkit_chaos.slo.workload import UNREADABLE_VALUE, Reply, Request, Workload
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.requests import encode_requests

_INSERTIONS: Final = frozenset({"add", "enqueue"})
_EVENT_TYPES: Final[Mapping[str, Literal["ok", "fail", "info"]]] = {"ok": "ok", "fail": "fail", "unknown": "info"}
_MAX_ERROR_LENGTH: Final = 160
_RECENT_OPERATIONS: Final = 20_000
_STICKY_REFUSALS: Final = 10
"""After this many declined operations in a row, a sticky client moves on, because its member may be a replica."""
_FINAL_READ_TIMEOUT: Final = Duration(5 * 10**9)
"""The least time that one attempt at the final read gets, because it may return every value of the run."""


@dataclass(slots=True)
class _Timing:
    """The start of a recent operation, and a future for its duration in seconds. That is None if it did not succeed."""

    start: int
    took: asyncio.Future[float | None]


def _open_client(environment: Environment, workload: Workload) -> WorkloadClient:
    if not isinstance(environment, RunsWorkloads):
        raise EnvironmentProblem("this kind of environment cannot run workloads")
    return environment.open_workload_client(workload)


class _RunningWorkload:
    """The clients and the unwritten history of one workload."""

    def __init__(self, workload: Workload, plan: Plan, environment: Environment, clock: Clock, *, run: str) -> None:
        self.workload = workload
        self.lines: list[bytes] = []
        self.stopping = False
        self.disagreement = ""
        self.diverged: tuple[str, ...] = ()
        self.unread: tuple[str, ...] = ()
        self.redactor = Redactor()
        self._environment, self._clock, self._seed = environment, clock, plan.seed
        self._members = tuple(member.name for member in plan.environment.members)
        self._prefix = f"chaos-{run.lower()}-{workload.name}"
        self._keys = tuple(f"{self._prefix}-{number}" for number in range(workload.keys))
        self._last_number = 0
        self._numbers = self._issue_numbers()
        self.client_count = len(self._members) if workload.members == "each" else workload.clients
        self._new_processes = count(self.client_count)
        self._expected: dict[str, set[Hashable]] = {key: set() for key in self._keys}
        """For each set or queue, the values that were acknowledged or are being sent, and have not been dequeued."""
        self.added: set[Hashable] = set()
        """The key and value of each acknowledged addition to a set."""
        self._recent: deque[_Timing] = deque(maxlen=_RECENT_OPERATIONS)
        self._in_progress: set[asyncio.Future[float | None]] = set()
        self._starting = set(range(self.client_count))
        self.under_way = asyncio.Event()
        """Set when a write or a lock request is acknowledged after every client has completed an operation."""
        self._acknowledged = False
        self._refused_since: dict[str, int] = {}
        """For each lock, when the first unsuccessful ``acquire`` since its last grant was sent."""
        self._granted_finally = False
        self.last_success: dict[str, int] = {}
        """For each kind of operation, when the latest successful one was sent."""
        self.last_error: dict[str, str] = {}

    def _issue_numbers(self) -> Iterator[int]:
        while True:
            self._last_number += 1
            yield self._last_number

    def _open_client(self) -> WorkloadClient:
        return _open_client(self._environment, self.workload)

    async def run_client(self, number: int) -> None:
        """Send one client's operations until the workload stops."""
        workload, rng = self.workload, Random(f"{self._seed}/{self.workload.name}/{number}")  # noqa: S311  # reproducible
        chooser = OperationChooser(workload, f"{self._prefix}-client-{number}", self._keys, self._numbers, rng)
        client, process, position, due = self._open_client(), number, number, self._clock.monotonic_ns()
        refusals = 0
        try:
            while not self.stopping:
                await client.prepare()
                # Clients in step would only send concurrent operations, which no read can prove stale.
                due = max(due + round(workload.every.ns * rng.uniform(0.5, 1.5)), self._clock.monotonic_ns())
                await asyncio.sleep((due - self._clock.monotonic_ns()) / 1e9)
                position = rng.randrange(len(self._members)) if workload.members == "random" else position
                member, request = self._members[position % len(self._members)], chooser.next_request()
                sent_at = self._clock.monotonic_ns()
                reply = await self._perform(client, process, member, request, limit=workload.timeout, record=self._record)
                if (request.f, reply.outcome) == ("acquire", "ok"):
                    # Hold the lock longer when responses are slow. Otherwise two holders would rarely overlap.
                    due = sent_at + min(2 * (self._clock.monotonic_ns() - sent_at), workload.timeout.ns)
                    self._refused_since.pop(request.key, None)
                elif request.f == "acquire":
                    self._refused_since.setdefault(request.key, sent_at)
                chooser.observe(request, reply)
                self._starting.discard(number)
                if reply.outcome == "ok" and request.f in MODELS[workload.consistency_model].evidence:
                    self._acknowledged = True
                    if not self._starting:
                        self.under_way.set()
                refusals = refusals + 1 if reply.declined else 0
                is_stuck = reply.declined and refusals % _STICKY_REFUSALS == 0
                position += workload.members == "sticky" and (is_stuck or (reply.outcome != "ok" and not reply.declined))
                if reply.outcome == "unknown" and workload.model != "lock":  # in Jepsen's shape, that process never returns
                    process = next(self._new_processes)
        finally:
            await client.close()

    async def await_final_grant(self, *, within: Duration, aborted: Callable[[], bool]) -> None:
        """Keep the clients of a lock running until it is granted once more, and no key is stuck. This is its final read."""
        if final_operation(self.workload):
            return
        self._acknowledged, began = False, self._clock.monotonic_ns()
        while not (self._granted_finally or aborted() or self._clock.monotonic_ns() > began + within.ns):
            await asyncio.sleep(RETRY_PAUSE_S)
            self._granted_finally = self._acknowledged and all(since >= began for since in self._refused_since.values())

    async def read_final_state(self, *, within: Duration, aborted: Callable[[], bool]) -> bool:
        """Read every key. Return false if the state of one key is still unknown after the time ``within``."""
        f = final_operation(self.workload)
        if not f:
            return self._granted_finally
        client, timeout = self._open_client(), max(self.workload.timeout, _FINAL_READ_TIMEOUT)

        async def send(member: str, key: str, record: RecordEvent) -> Reply:
            await client.prepare()
            request = Request(f, key, None, f"{self._prefix}-final")
            return await self._perform(client, next(self._new_processes), member, request, limit=timeout, record=record)

        try:
            self.unread = await FinalRead(
                workload=self.workload,
                members=self._members,
                expected=self._expected,
                send=send,
                record=self._record,
                clock=self._clock,
                within=within,
                aborted=aborted,
            ).run()
        except IncompleteRead as incomplete:
            self.disagreement, self.diverged = str(incomplete), incomplete.diverged
            return False
        finally:
            await client.close()
        return True

    async def read_stored_values(self) -> set[Hashable]:
        """Return each key and value that any member holds, without recording the reads.

        Raises EnvironmentProblem if no member answers every read.
        """
        client, found, silent = self._open_client(), set[Hashable](), set[str]()
        try:
            for key, member in product(self._keys, self._members):
                if member in silent:
                    continue
                await client.prepare()
                request = Request("read", key, None, f"{self._prefix}-final")
                reply = await self._perform(client, 0, member, request, limit=_FINAL_READ_TIMEOUT, record=lambda _: None)
                if reply.outcome != "ok":
                    silent.add(member)
                elif reply.value is not None:
                    found.update(
                        (key, hashable(item)) for item in (reply.value if isinstance(reply.value, list) else [reply.value])
                    )
        finally:
            await client.close()
        if silent.issuperset(self._members):
            raise EnvironmentProblem("no member answered")
        return set() if self.workload.model == "register" and len(found) > len(self._keys) else found  # a member lags

    async def _perform(
        self, client: WorkloadClient, process: int, member: str, request: Request, *, limit: Duration, record: RecordEvent
    ) -> Reply:
        """Send one operation, and pass its invocation and completion to ``record``."""
        timing = _Timing(self._clock.monotonic_ns(), asyncio.Future())
        self._recent.append(timing)
        self._in_progress.add(timing.took)
        if request.f in _INSERTIONS:
            self._expected[request.key].add(request.value)
        record(Event(process, "invoke", request.f, request.value, request.key, timing.start, member))
        timer = OperationTimer(limit)
        try:
            async with timer.running():
                reply = await client.send(member, request)
        except TimeoutError as timeout:
            # A client that is cancelled notes what it has received on that cancellation.
            received = "".join(getattr(timeout.__context__, "__notes__", ()))
            reply = Reply("unknown", error=f"no {'complete ' * bool(received)}response within {limit}{received}")
        now = self._clock.monotonic_ns()
        reply = self._correct_outcome(request.f, structs.replace(reply, value=self._redact_value(reply.value)))
        value = reply.value if request.f in MODELS[self.workload.consistency_model].reads else request.value
        message = self._to_storable_text(self.redactor.text(reply.error))
        error = None if reply.declined else " ".join(message.split())[:_MAX_ERROR_LENGTH] or None
        record(Event(process, _EVENT_TYPES[reply.outcome], request.f, value, request.key, now, member, error))
        if reply.outcome == "ok":
            self.last_success[request.f] = max(timing.start, self.last_success.get(request.f, 0))
        else:
            self.last_error[request.f] = error or "declined"
        if request.f in _INSERTIONS and reply.outcome != "ok":
            self._expected[request.key].discard(request.value)
        elif request.f == "add" and self.workload.model == "set":
            self.added.add((request.key, hashable(request.value)))
        elif request.f == "dequeue":
            self._expected[request.key].discard(hashable(reply.value))
        self._in_progress.discard(timing.took)
        timing.took.set_result(
            (now - timing.start) / 1e9 - timer.discounted_s if reply.outcome == "ok" or reply.declined else None
        )
        return reply

    def _correct_outcome(self, f: str, reply: Reply) -> Reply:
        """Apply the rules that hold for every kind of client."""
        shape = MODELS[self.workload.consistency_model].reads.get(f, "any")
        if reply.outcome == "ok" and not fits_shape(reply.value, shape):
            reply = Reply("unknown", error=f"{UNREADABLE_VALUE}: it is not a {'list' if shape == 'list' else 'number'}")
        if reply.outcome == "unknown" and f == "read":  # it has no effect
            return Reply("fail", error=reply.error)
        if reply.outcome == "fail" and f == "release":  # the client no longer uses the lock, and a lease may expire
            return Reply("unknown", error=reply.error)
        return reply

    def _redact_value(self, value: Any) -> Any:
        """Redact secrets from a value that the system returned. Workloads write only numbers, so anything else becomes text."""
        if isinstance(value, list):
            return [self._redact_value(item if isinstance(item, int | float | str) else repr(item)) for item in value]
        if not (isinstance(value, int) or (isinstance(value, float) and math.isfinite(value))):
            return value if value is None else self._to_storable_text(value)
        if 0 < value <= self._last_number:
            return value
        text = self.redactor.declared.text(str(value))  # a fencing token may contain the digits of a secret by chance
        return text if text.startswith("[") and text.endswith("]") else value

    def _to_storable_text(self, value: object) -> str:
        """Return a value as text without secrets, and without the lone surrogates that JSON input can have."""
        return self.redactor.declared.text(str(value)).encode(errors="backslashreplace").decode()

    def _record(self, event: Event) -> None:
        self.lines.append(encode(event) + b"\n")

    async def measure(self, check: WorkloadCheck, window: Duration, good: Band | None) -> CheckResult:
        """Measure the operations that begin within ``window`` from now, or else those for which the clients are waiting."""
        since = self._clock.monotonic_ns()
        waiting = list(self._in_progress)
        await asyncio.sleep(window.seconds)
        begun = []
        for timing in reversed(self._recent):
            if timing.start < since:
                break
            begun.append(timing.took)
        if not (begun := begun or waiting):
            return not_checked("the workload's clients are not ready")
        await asyncio.wait(begun)
        times = [took.result() for took in begun]
        if check.measure == "success":
            return CheckResult(True, value=1 - times.count(None) / len(times))
        slowest = max(self.workload.timeout.seconds if seconds is None else seconds for seconds in times)
        if None in times and good is not None and good.assess(slowest) == "good":
            return not_checked(
                f"an operation failed, and the workload's timeout of {self.workload.timeout} is below the threshold"
            )
        return CheckResult(True, value=slowest)


class WorkloadRunner:
    """Runs all workloads of one run in the background, until ``finish``. The run's id makes their keys unique."""

    def __init__(self, plan: Plan, environment: Environment, clock: Clock, *, run: str) -> None:
        self._within, self._clock, self._environment = plan.scenario.rollback.within, clock, environment
        loads = [workload for workload in plan.scenario.workloads if workload.load]
        members, virtual = tuple(member.name for member in plan.environment.members), kind_of(plan.environment).virtual
        self.loads = {load.name: RunningLoad(load, members, clock, virtual=virtual, loads=len(loads)) for load in loads}
        self._workloads = {
            workload.name: _RunningWorkload(workload, plan, environment, clock, run=run)
            for workload in plan.scenario.workloads
            if not workload.load
        }
        self._thresholds = {
            indicator.probe.name: indicator.band for indicator in plan.scenario.indicators if indicator.probe is not None
        }
        self._clients: list[asyncio.Task[None]] = []
        self._sink: SampleSink | None = None
        self._writing = asyncio.Lock()
        self._unwritable = False

    @property
    def running(self) -> bool:
        """Whether there are workloads with a final read that have been started and not yet finished."""
        return bool(self._workloads) and self._sink is not None

    async def run(self, sink: SampleSink, *, flush_every_s: float, redactor: Redactor) -> None:
        """Start the clients, and write their history at intervals until this is cancelled. The clients then continue."""
        self._sink = sink
        for running in self._workloads.values():
            running.redactor = redactor
            self._clients += (asyncio.create_task(running.run_client(number)) for number in range(running.client_count))
        self._clients += (asyncio.create_task(self._run_load(load, redactor)) for load in self.loads.values())
        for task in self._clients:
            task.add_done_callback(
                lambda done: sink.on_error(error) if not done.cancelled() and (error := done.exception()) else None
            )
        while self._workloads or self.loads:
            await asyncio.sleep(flush_every_s)
            await asyncio.shield(self._flush(sink))

    async def _run_load(self, load: RunningLoad, redactor: Redactor) -> None:
        await load.run(_open_client(self._environment, load.workload), redactor)

    async def wait_until_under_way(self, deadline: int) -> None:
        """Wait for the clients until the monotonic time ``deadline``, so that the first fault does not hit an idle system."""
        with suppress(TimeoutError):
            async with asyncio.timeout((deadline - self._clock.monotonic_ns()) / 1e9):
                for running in self._workloads.values():
                    await running.under_way.wait()
                for load in self.loads.values():
                    await load.under_way.wait()

    async def measure(self, probe: Probe) -> CheckResult:
        """Take one sample for the probe of an indicator on a workload."""
        assert isinstance(probe.check, WorkloadCheck)
        if (running := self._workloads.get(probe.check.workload) or self.loads.get(probe.check.workload)) is None:
            return not_checked(f"the workload {probe.check.workload} is not running")
        return await running.measure(probe.check, probe.every, self._thresholds.get(probe.name))

    async def finish(self, *, aborted: Callable[[], bool]) -> None:
        """Let the clients complete their operations, read the final state unless the run was aborted, and store the history."""
        sink, self._sink = self._sink, None
        if sink is None:
            return
        for load in self.loads.values():
            load.stopping = True
        await asyncio.gather(
            *(workload.await_final_grant(within=self._within, aborted=aborted) for workload in self._workloads.values())
        )
        for running in self._workloads.values():
            running.stopping = True
        if aborted():
            await self.cancel()
        await asyncio.gather(*self._clients, return_exceptions=True)
        await self._flush(sink)
        for name in () if self._unwritable else self.loads:
            sink.record(ev.WorkloadFinished(workload=name, final_read=False, repeated=self.loads[name].repeated or UNSET))
        await asyncio.gather(*(self._finish_workload(name, sink, aborted) for name in self._workloads))

    async def _finish_workload(self, name: str, sink: SampleSink, aborted: Callable[[], bool]) -> None:
        running = self._workloads[name]
        try:
            was_read = not aborted() and await running.read_final_state(within=self._within, aborted=aborted)
        except EnvironmentProblem as error:
            sink.record(ev.ProblemNoted(where=f"workload {name}", message=error.message))
            was_read = False
        await self._flush(sink)
        if not self._unwritable:
            sink.record(
                ev.WorkloadFinished(
                    workload=name,
                    final_read=was_read,
                    disagreement=running.disagreement,
                    unread=running.unread,
                    diverged=running.diverged,
                )
            )

    def find_unsuccessful_operations(self, name: str, *, since: int) -> dict[str, str]:
        """Return the kinds of a workload's operations that last succeeded before a monotonic time, with their last errors."""
        running = self._workloads[name]
        return {kind: running.last_error.get(kind, "") for kind, at in sorted(running.last_success.items()) if at < since}

    def added_values(self) -> dict[str, set[Hashable]]:
        """Return what each workload has added to its sets so far, in the form of ``read_stored_values``."""
        return {name: set(running.added) for name, running in self._workloads.items()}

    async def read_stored_values(self) -> dict[str, set[Hashable]]:
        """Return what the system holds for each workload whose ``read`` a member answers. Call this after ``finish``."""
        found = {}
        for name, running in self._workloads.items():
            if "read" in running.workload.operations:
                with suppress(EnvironmentProblem):
                    found[name] = await running.read_stored_values()
        return found

    async def cancel(self) -> None:
        """Stop the clients at once. Their operations in progress keep an unknown outcome."""
        for task in self._clients:
            task.cancel()
        await asyncio.gather(*self._clients, return_exceptions=True)

    async def _flush(self, sink: SampleSink) -> None:
        """Write the new events of each workload. After a failed write nothing follows, so a history never has a gap."""
        async with self._writing:
            for name, running in self._workloads.items():
                lines, running.lines = running.lines, []
                if lines and (block := await self._keep(sink, b"".join(lines))):
                    sink.record(ev.OperationsFlushed(workload=name, block=block, events=len(lines)))
            for name, load in self.loads.items():
                requests, load.completed = load.completed, []
                if requests and (block := await self._keep(sink, encode_requests(requests))):
                    sink.record(ev.RequestsFlushed(workload=name, block=block, requests=len(requests)))

    async def _keep(self, sink: SampleSink, data: bytes) -> str:
        """Store a compressed block and return its name, or an empty string if the journal cannot be written."""
        try:
            return "" if self._unwritable else await asyncio.to_thread(lambda: sink.keep(zlib.compress(data)))
        except JournalUnwritable as error:
            self._unwritable = True
            sink.on_unwritable(error)
            return ""
