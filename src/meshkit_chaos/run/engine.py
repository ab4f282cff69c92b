"""The event loop around the state machine: it executes each command, and feeds the outcome back.

The engine contains no rules about chaos experiments. An exception in a task becomes an input of the state machine, so the
rollback always runs. Reverts, verification and teardown are never cancelled.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.gateway import watch_gateway
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.errors import ChaosError, JournalUnwritable
from meshkit_chaos.faults import CATALOGUE, MemberState
from meshkit_chaos.indicators import Facts
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.store import Journal
from meshkit_chaos.measure.watch import IndicatorReading
from meshkit_chaos.plan import STEADY_WITHIN, Plan, UntilNode
from meshkit_chaos.run import commands as do
from meshkit_chaos.run.acting import Actor
from meshkit_chaos.run.deaths import Deaths
from meshkit_chaos.run.live_indicators import NO_LAG, Sight
from meshkit_chaos.run.machine import State, excused, step
from meshkit_chaos.run.prerequisites import check_prerequisites
from meshkit_chaos.run.sampling import FLUSH_EVERY_S, Measuring, SampleOutlet, Sampling
from meshkit_chaos.run.steadying import Steadying, awaited
from meshkit_chaos.run.undoing import compared, deployed_anew
from meshkit_chaos.run.watching import after_undo, tolerated
from meshkit_chaos.scenario.kinds.table import kind_of
from meshkit_chaos.slo import Duration

_HEAR_S: Final = 0.01
_BEFORE_EFFECTS: Final = (ev.FaultIntended, ev.DeployIntended)


CollectLogs = Callable[[], Awaitable[list[ev.LogCollected | ev.ProblemNoted]]]


class Engine:
    """Executes one plan in one environment and writes its journal.

    ``run`` returns the outcome. Failures of the run are recorded, not raised.
    """

    def __init__(
        self,
        plan: Plan,
        environment: Environment,
        journal: Journal,
        clock: Clock,
        *,
        deploys: bool,
        make_sampler: Callable[[], Sampling],
        collect_logs: CollectLogs | None = None,
        find_leaks: Callable[[], list[ev.SecretLeaked]] = list,
        flush_every_s: float = FLUSH_EVERY_S,
    ) -> None:
        self._plan = plan
        self._environment = environment
        self._journal = journal
        self._clock = clock
        self._collect_logs = collect_logs
        self._find_leaks = find_leaks
        self._facts = Facts(journal.opening)
        journal.follow(self._facts.add)
        self._state = State(plan=plan, deploys=deploys)
        self._inputs: asyncio.Queue[tuple[do.Input, int]] = asyncio.Queue()
        self._acting: set[asyncio.Task[None]] = set()
        self._undoing: set[asyncio.Task[None]] = set()
        self._timers: list[asyncio.TimerHandle] = []
        self._actor = Actor(plan, environment, clock, fact=self.fact, tell=self._tell)
        outlet = SampleOutlet(
            record=self._append, keep=journal.write_block, lose=self._lose_record, broke=self._background_broke
        )
        self._measuring = Measuring(make_sampler, self._sight_of, outlet, flush_every_s=flush_every_s)
        self._steadying = Steadying(
            indicators=awaited(plan.scenario),
            clock=clock,
            sight=lambda: self._measuring.sight,
            arrived=self._samples_arrived,
            fact=self.fact,
            tell=self._tell,
        )
        self._before: dict[str, MemberState] | None = None
        self._deaths: Deaths | None = None
        self._unheard: dict[str, tuple[str, ...]] = {}
        self._lost = ""
        self._outcome: ev.Outcome | None = None

    async def run(self) -> ev.Outcome:
        """Drive the state machine until the run ends, and return its outcome."""
        self._tell(do.Begin())
        try:
            if not self._state.deploys:
                self._start_measuring()
            while self._outcome is None:
                given, now = await self._inputs.get()
                self._state, commands = step(self._state, given, now)
                if isinstance(given, ev.FaultIntended):
                    self._unheard.pop(given.node, None)
                for command in commands:
                    self._perform(command)
        finally:
            await self._stop_all()
        return self._outcome

    @property
    def over(self) -> bool:
        """Whether the run has ended, after which nothing may be written to its journal."""
        return self._outcome is not None

    def fact(self, event: ev.AnyEvent, *, sync: bool = False) -> None:
        """Append an event to the journal and pass it to the state machine, unless the run has finished.

        An intent that cannot be recorded raises JournalUnwritable. Any other event still reaches the state machine.
        """
        if self.over and isinstance(event, _BEFORE_EFFECTS):
            raise JournalUnwritable("the run has finished, so no action can be added to its journal")
        if isinstance(event, ev.FaultIntended) and CATALOGUE[event.fault].excuses:
            self._unheard[event.node] = event.members
            if self._deaths is not None:
                self._deaths.expect(event.members)
        if not self.over:
            self._inputs.put_nowait((event, self._append(event, sync=sync)))

    def _append(self, event: ev.AnyEvent, *, sync: bool = False) -> int:
        """Append an event to the journal and return its timestamp.

        A failed write aborts the run, and raises JournalUnwritable only for a fault or deployment intent.
        """
        must_be_on_disk = isinstance(event, _BEFORE_EFFECTS)
        if self._lost and must_be_on_disk:
            raise JournalUnwritable(self._lost)
        try:
            return self._journal.append(event, sync=sync).t
        except JournalUnwritable as error:
            self._lose_record(error)
            if must_be_on_disk:
                raise
        try:  # the reserved disk space has just been released
            return self._journal.append(event, sync=sync).t
        except JournalUnwritable:
            return self._clock.monotonic_ns()

    def _lose_record(self, error: JournalUnwritable) -> None:
        """Release the journal's reserved space, and report the first failed write to the state machine."""
        if not self._lost:
            self._lost = f"{error.message} ({error.hint})"
            self._journal.release_reserve()
            self._tell(do.RecordLost(self._lost))

    def _tell(self, given: do.Input) -> None:
        """Queue an input for the state machine without recording it in the journal."""
        self._inputs.put_nowait((given, self._clock.monotonic_ns()))

    def _perform(self, command: do.Command) -> None:  # noqa: C901, PLR0912  # one case per command
        """Execute a command of the state machine, in a background task if it needs to wait."""
        match command:
            case do.Write():
                self._append(command.event)
            case do.Deploy():
                self._act(self._deploy())
            case do.CheckPrerequisites():
                self._act(self._check_prerequisites())
            case do.CheckSteadyState():
                self._act(self._steadying.check(command))
            case do.AwaitSteadyState():
                self._act(self._steadying.again(command))
            case do.TakeFingerprint():
                self._act(self._take_fingerprint())
            case do.SetTimer():
                self._set_timer(command)
            case do.Inject():
                self._act(self._actor.inject(command))
            case do.Adjust():
                self._act(self._actor.adjust(command.node))
            case do.AwaitCondition():
                self._act(self._await_condition(command.node))
            case do.AwaitSettled():
                self._act(self._steadying.settled(command))
            case do.StopActing():
                self._undo(self._stopped(self._cancel_acts()))
            case do.Revert():
                self._undo(self._actor.revert(command))
            case do.Verify():
                self._undo(self._verify())
            case do.LookLast():
                self._undo(self._look_last())
            case do.Teardown():
                self._undo(self._teardown())
            case do.Finish():
                self._undo(self._finish(command.outcome))

    def _act(self, work: Coroutine[Any, Any, None]) -> None:
        """Start a task that is cancelled if the run aborts."""
        self._start(work, self._acting)

    def _undo(self, work: Coroutine[Any, Any, None]) -> None:
        """Start a task, such as a revert or teardown, that keeps running if the run aborts."""
        self._start(work, self._undoing)

    def _start(self, work: Coroutine[Any, Any, None], among: set[asyncio.Task[None]]) -> None:
        """Start a task, and keep it in ``tasks`` until it ends."""
        task = asyncio.create_task(work)
        among.add(task)
        task.add_done_callback(lambda done: self._ended(done, among))

    def _ended(self, task: asyncio.Task[None], among: set[asyncio.Task[None]]) -> None:
        """Remove a finished task from ``tasks``. If it raised an exception, record that and abort the run."""
        among.discard(task)
        if task.cancelled() or (error := task.exception()) is None:
            return
        reason = str(error) if isinstance(error, ChaosError) else f"{type(error).__name__}: {error}"
        self._append(ev.ProblemNoted(where="engine", message=reason))
        if among is self._acting:
            self._tell(do.EngineFailed(reason))
        else:
            self._outcome = "aborted"  # the cleanup itself failed: leave the journal open for the watchdog
            self._tell(do.EngineFailed(reason))

    def _cancel_acts(self) -> set[asyncio.Task[None]]:
        """Cancel all action tasks and return them.

        This must happen in the same loop iteration that records the abort, or a ready task could still write its intent.
        """
        stopping = set(self._acting)
        for task in stopping:
            task.cancel()
        return stopping

    async def _stopped(self, stopping: set[asyncio.Task[None]]) -> None:
        """Wait until the cancelled tasks have ended, so that no intent can follow, and notify the state machine.

        The watchdog handles a task that never ends.
        """
        if stopping:
            await asyncio.wait(stopping)
        self._tell(do.ActingStopped())

    def _set_timer(self, command: do.SetTimer) -> None:
        delay = max(0, command.at - self._clock.monotonic_ns()) / 1e9
        loop = asyncio.get_running_loop()
        self._timers.append(loop.call_later(delay, self._tell, do.TimerFired(command.name)))

    async def _deploy(self) -> None:
        """Deploy the environment, record the intent and the outcome, and start sampling."""
        deadline = self._clock.monotonic_ns() + self._plan.limit.ns
        self.fact(
            ev.DeployIntended(marker=self._environment.marker, data=self._environment.data_folder, deadline=deadline),
            sync=True,
        )
        try:
            members = await self._environment.deploy()
        except ChaosError as error:
            self.fact(ev.DeployFailed(reason=error.with_hint))
            return
        self._start_measuring()
        self.fact(ev.DeployDone(members=members))

    def _start_measuring(self) -> None:
        """Start the sampler and the background watchers for members, the gateway and runner stalls."""
        self._measuring.start(
            self._watch_members,
            lambda: watch_gateway(self._environment, self.fact),
            lambda: self._actor.stalls.watch(self._append),
        )

    def _sight_of(self, sampler: Sampling) -> Sight:
        """Build the live view of the scenario's indicators on top of a sampler."""
        return Sight(
            self._plan.scenario,
            sampler.recorder,
            self._facts,
            tripped=self._guard_tripped,
            changed=self._changed,
            lag=self._plan.sample_lag,
            patience=self._patience,
            trouble=sampler.trouble,
            hasten=sampler.hasten,
        )

    def _background_broke(self, error: BaseException) -> None:
        """Abort the run because a background task raised an exception."""
        self._tell(do.EngineFailed(f"{type(error).__name__}: {error}"))

    def _held(self) -> frozenset[str]:
        """Return the members that an active fault has stopped or may crash.

        This includes intents that the state machine has not yet received, because their levers may already have acted.
        """
        return excused(self._state).union(*self._unheard.values())

    def _changed(self, reading: IndicatorReading) -> None:
        self._append(ev.IndicatorChanged(indicator=reading.indicator, state=reading.state, detail=reading.detail))

    def _guard_tripped(self, indicator: str, detail: str) -> None:
        self.fact(ev.GuardTripped(indicator=indicator, detail=detail))

    async def _check_prerequisites(self) -> None:
        """Check the prerequisites, enable the guard rails, and report the result to the state machine."""
        held = await check_prerequisites(self._plan, self._environment, self._measuring.sight, self._clock, fact=self.fact)
        if held:  # a system that has just started needs time to reach its steady state, which the baseline then checks
            await self._steadying.good(STEADY_WITHIN)
        if not self._plan.quiet:  # guard rails exist to end faults, so a run without faults is observed to its end
            self._measuring.sight.guard()
        self._tell(do.PrerequisitesSettled(held))

    @property
    def _patience(self) -> Duration:
        """How long to wait for a slow external metrics server."""
        metrics = self._plan.environment.metrics
        return metrics.external.patience if metrics is not None and metrics.external is not None else NO_LAG

    async def _samples_arrived(self) -> None:
        """Wait for samples that a slow metrics server has not delivered within its usual lag."""
        seen = self._clock.monotonic_ns() - self._plan.sample_lag.ns - 2 * self._plan.round_every.ns
        await self._measuring.sight.arrived(seen, within=self._patience)

    async def _take_fingerprint(self) -> None:
        """Record the state of all members before the first fault, and start detecting deaths."""
        self._before = await self._environment.observe()
        self._deaths = Deaths(self._before)
        self.fact(ev.FingerprintTaken(when="before", members=self._before), sync=True)

    async def _await_condition(self, node_id: str) -> None:
        """Wait for the indicator condition of an ``until`` node, and record whether it was met."""
        node = next(node for node in self._plan.nodes if node.id == node_id)
        assert isinstance(node, UntilNode)
        met, detail = await self._measuring.sight.until(
            node.indicator, node.state, after=self._clock.monotonic_ns(), within=node.timeout
        )
        self.fact(ev.ConditionDone(node=node_id, met=met, detail=detail))

    async def _verify(self) -> None:
        """Wait, up to the rollback's time limit, until the members and indicators are restored. Record the result."""
        if not self._state.abort and self._measuring.started:
            await self._samples_arrived()
        await self._actor.outlast(self._before)
        within = self._plan.scenario.rollback.within
        until = self._clock.monotonic_ns() + within.ns
        if not self._state.abort and self._measuring.started:
            sight = self._measuring.sight
            watched = tolerated(self._plan) | after_undo(self._plan, sight.last_good(), sight.undos())
            await self._steadying.outages_ended(watched, until=until)
        await self._look_at_members()
        while True:
            await self._await_verified_indicators(until)
            after, different = await self._compared()  # the wait took time, and the verdict must reflect the current state
            if not different or self._before is None or self._clock.monotonic_ns() >= until:
                break
            await asyncio.sleep(0.05)  # a member may serve, learn that another one leads, and restart
        if after is not None and self._note_deaths(after, self._held()):  # deaths during the wait for indicators
            after, different = await self._compared()
        if after is not None:
            self.fact(ev.FingerprintTaken(when="after", members=after))
        self.fact(ev.EnvironmentVerified(clean=not different, differences=different), sync=True)

    async def _look_last(self) -> None:
        """End a run without faults: wait for late samples and ongoing outages, then observe the members once more."""
        await self._samples_arrived()
        until = self._clock.monotonic_ns() + self._plan.scenario.rollback.within.ns
        await self._steadying.outages_ended(tolerated(self._plan), until=until)
        await self._look_at_members()
        self._tell(do.LookedLast())

    async def _compared(self) -> tuple[dict[str, MemberState] | None, tuple[str, ...]]:
        """Return the current member states, and how they differ from the fingerprint before the faults.

        In a persistent environment, targeted members must also be ready. In one that is torn down, the objectives cover that.
        """
        ready = None if self._state.deploys else self._plan.environment.ready_of
        return await compared(self._environment, self._before, ready=ready, touched=self._actor.touched)

    async def _await_verified_indicators(self, until: int) -> None:
        """Wait until the indicators in ``rollback.verify`` are good, or until the monotonic time ``until``."""
        now = self._clock.monotonic_ns()
        left = Duration(max(0, until - now))
        if self._measuring.started:
            sight = self._measuring.sight
            names = self._plan.scenario.rollback.verify
            await asyncio.gather(*(sight.until_good(name, after=now, within=left) for name in names))

    async def _teardown(self) -> None:
        """Stop sampling, collect the members' logs, and tear down the environment."""
        await self._measuring.stop()
        deadline = self._clock.monotonic_ns() + kind_of(self._plan.environment).teardown_within.ns
        self.fact(ev.TeardownIntended(marker=self._environment.marker, deadline=deadline), sync=True)
        for logged in await self._logs():
            self._append(logged)
        left = await self._environment.teardown()
        self.fact(ev.TeardownDone(left=left), sync=True)

    async def _logs(self) -> list[ev.LogCollected | ev.ProblemNoted]:
        """Collect the members' logs. A failure is returned as an event, so that it cannot prevent the teardown."""
        try:
            return await self._collect_logs() if self._collect_logs is not None else []
        except (ChaosError, OSError) as error:
            return [ev.ProblemNoted(where="logs", message=str(error))]

    async def _finish(self, outcome: ev.Outcome) -> None:
        """Stop sampling, record any leaked secrets, and write the journal's final entry."""
        await self._measuring.stop()
        await asyncio.sleep(_HEAR_S)  # handle a signal that arrived while the teardown blocked this thread
        for leaked in self._find_leaks():
            self._append(leaked)
        self._outcome = "aborted" if self._state.abort else outcome
        self._append(ev.RunFinished(outcome=self._outcome), sync=True)
        self._tell(do.TimerFired("over"))  # wake the loop

    async def _watch_members(self) -> None:
        """Poll the members in the background, to detect any that exit without an active fault."""
        while True:
            await asyncio.sleep(kind_of(self._plan.environment).look_every_s)
            if self._state.stage not in ("verifying", "tearing", "over"):
                await self._look_at_members()

    async def _look_at_members(self) -> None:
        """Observe the members once, update the evidence of active faults, and record unexpected deaths."""
        if self._deaths is None:
            return
        held, revision = self._held(), self._actor.revision
        seen = (await compared(self._environment, self._before))[0] or {}  # a failed observation proves nothing
        if seen:
            self._actor.look_again(revision, seen)
        self._note_deaths(seen, held | self._held())

    def _note_deaths(self, seen: dict[str, MemberState], held: frozenset[str]) -> bool:
        """Record the members that died, and return whether one of them was in fact redeployed from outside.

        After a redeployment, binaries and configurations are no longer compared with the fingerprint.
        """
        died = tuple(self._deaths.look(seen, held)) if self._deaths is not None else ()
        for event in died:
            self.fact(event)
        deployed = any(event.detail.startswith(ev.DEPLOYED) for event in died)
        if deployed and self._before is not None:
            self._before = deployed_anew(self._before)
        return deployed

    async def _stop_all(self) -> None:
        """Cancel all timers and tasks, stop sampling, and wait for the tasks to end."""
        for timer in self._timers:
            timer.cancel()
        await self._measuring.stop()
        for task in self._acting | self._undoing:
            task.cancel()
        await asyncio.gather(*self._acting, *self._undoing, return_exceptions=True)
