"""The event loop around the state machine: it executes each command, and feeds the outcome back.

The engine contains no rules about chaos experiments. An exception in a task becomes an input of the state machine, so the
rollback always runs. Reverts, verification and teardown are never cancelled.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from functools import partial
from typing import Any, Final

from msgspec import UNSET

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import ChaosError, JournalUnwritable
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.fingerprints import SETTING_DIFFERENCE, ignore_digests
from meshkit_chaos.environments.network.gateway_outages import watch_gateway
from meshkit_chaos.environments.protocol import (
    Environment,
    HasHealthChecks,
    ListsProcesses,
    ReportsIncidents,
    RunsOtherServices,
    SupervisesMembers,
)
from meshkit_chaos.environments.sampling.guard_rails import IndicatorReading
from meshkit_chaos.faults import CATALOGUE, MemberState, Start
from meshkit_chaos.plan import STEADY_STATE_TIMEOUT, Plan, UntilNode
from meshkit_chaos.run.engine import messages as do
from meshkit_chaos.run.engine.faults import FaultExecutor
from meshkit_chaos.run.engine.live_indicators import NO_LAG, LiveIndicators
from meshkit_chaos.run.engine.observation_time import revert_outage_waits, stay_outage_waits
from meshkit_chaos.run.engine.preconditions import SteadyStateMonitor, check_prerequisites, startup_indicators
from meshkit_chaos.run.engine.request_counts import record_request_counts
from meshkit_chaos.run.engine.sampling import FLUSH_EVERY_S, RunSampler, SampleCollector, SampleSink
from meshkit_chaos.run.engine.state_machine import State, expected_unavailable, step
from meshkit_chaos.run.engine.unexpected_exits import DeathDetector
from meshkit_chaos.run.engine.upgrades import find_bad_indicators, find_lost_values
from meshkit_chaos.run.rollback.crash_loops import describe_crash_loops, find_hit_processes, find_unstable_processes
from meshkit_chaos.run.rollback.owner_changes import record_outside_changes
from meshkit_chaos.run.rollback.undo import (
    compare_with_fingerprint,
    describe_moved_roles,
    restore_sidecars,
    run_undo_calls,
)
from meshkit_chaos.run.rollback.versions import BROKEN_BY_RESTORING, restore_first_version
from meshkit_chaos.run.workloads.runner import WorkloadRunner
from meshkit_chaos.run.workloads.verification import WorkloadVerifier
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.indicators import JournalFacts
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import Journal
from meshkit_chaos.verdict.journal.record import Record

_BUILD_REMOVAL_NS: Final = 90 * 10**9
"""Extra time for the teardown to delete the copy of a build with many files."""
_EXIT_REPORT_LAG_S: Final = 1.5
"""The kubelet lists its containers once a second."""
_SIGNAL_GRACE_S: Final = 0.01
_WRITE_AHEAD_EVENTS: Final = (ev.FaultIntended, ev.DeployIntended)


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
        make_sampler: Callable[[], RunSampler],
        collect_logs: CollectLogs | None = None,
        find_leaks: Callable[[], list[ev.SecretLeaked]] = list,
        flush_every_s: float = FLUSH_EVERY_S,
        workloads: WorkloadRunner | None = None,
        redactor: Redactor | None = None,
    ) -> None:
        self._plan = plan
        self._environment = environment
        self._journal = journal
        self._clock = clock
        self._collect_logs = collect_logs
        self._find_leaks = find_leaks
        self._facts = JournalFacts(journal.opening)
        self._entries = list(journal.opening)
        journal.follow(self._facts.add)
        journal.follow(self._entries.append)
        self._state = State(plan=plan, deploys=deploys)
        self._inputs: asyncio.Queue[tuple[do.Input, int]] = asyncio.Queue()
        self._action_tasks: set[asyncio.Task[None]] = set()
        self._cleanup_tasks: set[asyncio.Task[None]] = set()
        self._timers: list[asyncio.TimerHandle] = []
        self._executor = FaultExecutor(
            plan, environment, clock, emit=self.emit, notify=self._notify, sync=self._sync_journal, deploys=deploys
        )
        sink = SampleSink(
            record=self._append,
            keep=journal.write_block,
            on_unwritable=self._on_journal_error,
            on_error=self._on_background_error,
        )
        self._collector = SampleCollector(make_sampler, self._build_live_indicators, sink, flush_every_s=flush_every_s)
        self._workloads = workloads or WorkloadRunner(plan, environment, clock, run="")
        self._run_workloads = partial(self._workloads.run, sink, flush_every_s=flush_every_s, redactor=redactor or Redactor())
        self._steady_state = SteadyStateMonitor(
            indicators=startup_indicators(plan.scenario),
            hint=kind_of(plan.environment).startup_hint(plan.environment),
            clock=clock,
            live_indicators=lambda: self._collector.live_indicators,
            await_samples=self._await_samples,
            emit=self.emit,
            notify=self._notify,
        )
        self._find_bad_indicators = partial(find_bad_indicators, plan, make_sampler, self._facts, clock)
        self._good_before: list[str] = []
        self._added_before: dict[str, set[Hashable]] = {}
        self._before: dict[str, MemberState] | None = None
        self._deaths: DeathDetector | None = None
        self._observing = asyncio.Lock()
        """Held while members are checked for deaths, or restarted by the verification, so that neither confuses a check."""
        self._has_undone_faults = plan.quiet
        self._pending_intents: dict[str, tuple[str, ...]] = {}
        self._journal_error = ""
        self._verified_clean = False
        self._outcome: ev.Outcome | None = None

    async def run(self) -> ev.Outcome:
        """Execute the run by driving its state machine until the end, and return the run's outcome."""
        self._notify(do.Begin())
        try:
            if not self._state.deploys:
                self._start_sampling()
            while self._outcome is None:
                message, now = await self._inputs.get()
                self._state, commands = step(self._state, message, now)
                if isinstance(message, ev.FaultIntended):
                    self._pending_intents.pop(message.node, None)
                for command in commands:
                    self._dispatch(command)
        finally:
            await self._stop_all()
        return self._outcome

    @property
    def finished(self) -> bool:
        """Whether the run has ended, after which nothing may be written to its journal."""
        return self._outcome is not None

    def emit(self, event: ev.AnyEvent, *, sync: bool = False) -> None:
        """Append an event to the run's journal and pass it to the state machine, unless the run has finished.

        An intent, which announces a fault or deployment in advance, raises JournalUnwritable if it cannot be recorded. Any
        other event still reaches the state machine.
        """
        if self.finished and isinstance(event, _WRITE_AHEAD_EVENTS):
            raise JournalUnwritable("the run has finished, so no action can be added to its journal")
        if isinstance(event, ev.FaultIntended) and CATALOGUE[event.fault].excuses:
            self._pending_intents[event.node] = event.members
            if self._deaths is not None:
                self._deaths.expect_fault(event.members)
        if isinstance(event, ev.FaultIntended) and self._deaths is not None:
            self._deaths.allow_exits(event.may_exit)
        if not self.finished:
            self._inputs.put_nowait((event, self._append(event, sync=sync)))

    def _append(self, event: ev.AnyEvent, *, sync: bool = False) -> int:
        """Append an event to the journal and return its timestamp.

        A failed write aborts the run, and raises JournalUnwritable only for a fault or deployment intent.
        """
        must_be_on_disk = isinstance(event, _WRITE_AHEAD_EVENTS)
        if self._journal_error and must_be_on_disk:
            raise JournalUnwritable(self._journal_error)
        try:
            return self._journal.append(event, sync=sync).t
        except JournalUnwritable as error:
            self._on_journal_error(error)
            if must_be_on_disk:
                raise
        try:  # the reserved disk space has just been released
            return self._journal.append(event, sync=sync).t
        except JournalUnwritable:
            return self._clock.monotonic_ns()

    async def _sync_journal(self) -> None:
        """Put an intent on disk before its action. A thread waits for the disk, so that requests keep flowing."""
        try:
            await asyncio.to_thread(self._journal.sync)
        except JournalUnwritable as error:
            self._on_journal_error(error)
            raise

    def _on_journal_error(self, error: JournalUnwritable) -> None:
        """Handle the first failed journal write: release the reserved disk space, and notify the state machine."""
        if not self._journal_error:
            self._journal_error = f"{error.message} ({error.hint})"
            self._journal.release_reserve()
            self._notify(do.JournalLost(self._journal_error))

    def _notify(self, message: do.Input) -> None:
        """Queue an input for the state machine without recording it in the journal."""
        self._inputs.put_nowait((message, self._clock.monotonic_ns()))

    def _dispatch(self, command: do.Command) -> None:  # noqa: C901, PLR0912  # one case per command
        """Execute a command of the state machine, in a background task if it needs to wait."""
        match command:
            case do.Write():
                self._append(command.event)
            case do.Deploy():
                self._start_action(self._deploy())
            case do.CheckPrerequisites():
                self._start_action(self._check_prerequisites())
            case do.CheckSteadyState():
                self._start_action(self._steady_state.check_baseline(command))
            case do.AwaitSteadyState():
                self._start_action(self._steady_state.await_steady_state(command))
            case do.TakeFingerprint():
                self._start_action(self._take_fingerprint())
            case do.SetTimer():
                self._set_timer(command)
            case do.Inject():
                self._start_action(self._executor.inject(command))
            case do.Adjust():
                self._start_action(self._executor.adjust(command.node))
            case do.AwaitCondition():
                self._start_action(self._await_condition(command.node))
            case do.AwaitSettled():
                self._start_action(self._steady_state.await_settled(command))
            case do.StopActing():
                self._start_cleanup(self._await_cancelled(self._cancel_actions()))
            case do.Revert():
                self._start_cleanup(self._executor.revert(command))
            case do.Verify():
                self._start_cleanup(self._verify_rollback())
            case do.ObserveFinalState():
                self._start_cleanup(self._observe_final_state())
            case do.Teardown():
                self._start_cleanup(self._teardown())
            case do.Finish():
                self._start_cleanup(self._finish(command.outcome))

    def _start_action(self, work: Coroutine[Any, Any, None]) -> None:
        """Start a background task that is cancelled if the run aborts, such as an injection or a check."""
        self._start_task(work, self._action_tasks)

    def _start_cleanup(self, work: Coroutine[Any, Any, None]) -> None:
        """Start a task, such as a revert or teardown, that keeps running if the run aborts."""
        self._start_task(work, self._cleanup_tasks)

    def _start_task(self, work: Coroutine[Any, Any, None], tasks: set[asyncio.Task[None]]) -> None:
        """Start a task, and keep it in ``tasks`` until it ends."""
        task = asyncio.create_task(work)
        tasks.add(task)
        task.add_done_callback(lambda done: self._on_task_done(done, tasks))

    def _on_task_done(self, task: asyncio.Task[None], tasks: set[asyncio.Task[None]]) -> None:
        """Remove a finished task from ``tasks``. If it raised an exception, record that and abort the run."""
        tasks.discard(task)
        if task.cancelled() or (error := task.exception()) is None:
            return
        reason = _describe_error(error)
        self._append(ev.ProblemNoted(where="engine", message=reason))
        if tasks is self._action_tasks:
            self._notify(do.EngineFailed(reason))
        else:
            self._outcome = "aborted"  # the cleanup itself failed: leave the journal open for the watchdog
            self._notify(do.EngineFailed(reason))

    def _cancel_actions(self) -> set[asyncio.Task[None]]:
        """Cancel the background tasks that an abort must stop, such as injections, and return them.

        This must happen in the same loop iteration that records the abort, or a ready task could still record its intent to
        inject.
        """
        stopping = set(self._action_tasks)
        for task in stopping:
            task.cancel()
        return stopping

    async def _await_cancelled(self, tasks: set[asyncio.Task[None]]) -> None:
        """Wait until the cancelled tasks have ended, so that no further injection can begin, and notify the state machine.

        The watchdog handles a task that never ends.
        """
        if tasks:
            await asyncio.wait(tasks)
        self._notify(do.ActingStopped())

    def _set_timer(self, command: do.SetTimer) -> None:
        """Schedule a ``TimerFired`` input for the state machine at the monotonic time that the command gives."""
        delay = max(0, command.at - self._clock.monotonic_ns()) / 1e9
        loop = asyncio.get_running_loop()
        self._timers.append(loop.call_later(delay, self._notify, do.TimerFired(command.name)))

    async def _deploy(self) -> None:
        """Deploy the environment, record the intent and the outcome, and start sampling."""
        deadline = self._clock.monotonic_ns() + self._plan.limit.ns
        self.emit(
            ev.DeployIntended(marker=self._environment.marker, data=self._environment.data_folder, deadline=deadline),
            sync=True,
        )
        try:
            members = await self._environment.deploy()
            await self._executor.versions.identify()
        except ChaosError as error:
            self.emit(ev.DeployFailed(reason=self._executor.versions.explain_failed_deployment(error.with_hint)))
            return
        self._start_sampling()
        self.emit(ev.DeployDone(members=members))

    def _start_sampling(self) -> None:
        """Start the sampler, the workloads, and the background watchers for members, the gateway and runner stalls."""
        self._collector.start(
            self._watch_members,
            self._watch_other_services,
            lambda: watch_gateway(self._environment, self.emit),
            lambda: self._executor.stalls.watch(self._append),
            lambda: record_outside_changes(self._environment, self._append),
            lambda: record_request_counts(self._environment, self._plan, self._append),
            self._run_workloads,
            self._evaluate_in_background,
            *([self._environment.watch_incidents] if isinstance(self._environment, ReportsIncidents) else []),
        )

    async def _evaluate_in_background(self) -> None:
        if not kind_of(self._plan.environment).virtual:  # in virtual time, an evaluation delays nothing
            await self._collector.live_indicators.run()

    def _build_live_indicators(self, sampler: RunSampler) -> LiveIndicators:
        """Build the object that evaluates the scenario's indicators (SLIs) during the run, from a sampler's data."""
        return LiveIndicators(
            self._plan.scenario,
            sampler.recorder,
            self._facts,
            on_trip=self._on_guard_tripped,
            on_change=self._on_indicator_changed,
            lag=self._plan.sample_lag,
            patience=self._slow_server_allowance,
            describe_problem=sampler.current_problem,
            accelerate=sampler.set_accelerated,
            on_overdue=self._on_evaluation_overdue,
        )

    def _on_evaluation_overdue(self, indicator: str, detail: str, *, guarding: bool) -> None:
        """Name a query that is too slow, and abort the run if a guard rail could no longer end a fault in time."""
        if guarding and self._state.stage not in ("verifying", "tearing", "over"):
            self._notify(do.EngineFailed(f"the guard rail on {indicator} cannot be checked: {detail}"))
        else:
            self._append(ev.ProblemNoted(where=f"indicator {indicator}", message=detail))

    def _on_background_error(self, error: BaseException) -> None:
        self._notify(do.EngineFailed(_describe_error(error)))

    def _expected_to_end(self) -> frozenset[str]:
        """Return the members that an active fault has stopped or may crash.

        This includes the targets of injections that the state machine has not yet been notified of, because their actions may
        already have run.
        """
        under_fault = expected_unavailable(self._state).union(*self._pending_intents.values())
        return under_fault - self._executor.moved_members - self._executor.expected_to_run

    def _on_indicator_changed(self, reading: IndicatorReading) -> None:
        """Record in the journal that an indicator has become good, bad or unknown."""
        self._append(ev.IndicatorChanged(indicator=reading.indicator, state=reading.state, detail=reading.detail))

    def _on_guard_tripped(self, indicator: str, detail: str) -> None:
        """Record that a guard rail (abort condition) has tripped, so that the state machine aborts the run."""
        self.emit(ev.GuardTripped(indicator=indicator, detail=detail))

    async def _check_prerequisites(self) -> None:
        """Check the prerequisites, enable the guard rails, and report the result to the state machine."""
        all_met = await check_prerequisites(
            self._plan, self._environment, self._collector.live_indicators, self._clock, emit=self.emit
        )
        if all_met:  # a system that has just started needs time to reach its steady state, which the baseline then checks
            deadline = self._clock.monotonic_ns() + STEADY_STATE_TIMEOUT.ns
            await self._steady_state.wait_until_good(STEADY_STATE_TIMEOUT)
            await self._workloads.wait_until_under_way(deadline)
        if not self._plan.quiet:  # guard rails exist to end faults, so a run without faults is observed to its end
            self._collector.live_indicators.enable_guard_rails()
        self._notify(do.PrerequisitesResult(all_met))

    @property
    def _slow_server_allowance(self) -> Duration:
        """The extra time to wait for samples from a slow external metrics server, or zero if the run uses none."""
        metrics = self._plan.environment.metrics
        return metrics.external.slow_response_allowance if metrics is not None and metrics.external is not None else NO_LAG

    async def _await_samples(self) -> None:
        """Wait for samples that a slow metrics server has not delivered within its usual lag, and for their evaluation."""
        cutoff = self._clock.monotonic_ns() - self._plan.sample_lag.ns - 2 * self._plan.round_every.ns
        await self._collector.live_indicators.wait_for_samples(cutoff, within=self._slow_server_allowance)
        await self._collector.live_indicators.catch_up()

    async def _take_fingerprint(self) -> None:
        """Record the state of all members before the first fault, and start detecting deaths."""
        await self._executor.versions.identify()
        members = await self._environment.members() if self._plan.environment.binaries and not self._state.deploys else ()
        executables = tuple({facts.digest: facts for member in members for facts in member.executables}.values())
        self._before = await self._environment.observe()
        self._deaths = DeathDetector(self._before)
        self._deaths.allow_exits(self._plan.environment.select_may_exit(self._before))
        scenario, live = self._plan.scenario, self._collector.live_indicators
        verified = (name for name in scenario.rollback.verify if live.last(name).state == "good")
        self._good_before = list(dict.fromkeys((*scenario.steady_state.indicators, *verified)))
        self._added_before = self._workloads.added_values()
        for load in self._workloads.loads.values():
            load.note_baseline(since=self._state.baseline_since)
        self.emit(ev.FingerprintTaken(when="before", members=self._before, executables=executables or UNSET))

    async def _await_condition(self, node_id: str) -> None:
        """Wait until the indicator of an ``until`` step reaches the required state, and record whether it did in time."""
        node = next(node for node in self._plan.nodes if node.id == node_id)
        assert isinstance(node, UntilNode)
        met, detail = await self._collector.live_indicators.wait_for_state(
            node.indicator, node.state, after=self._clock.monotonic_ns(), within=node.timeout
        )
        self.emit(ev.ConditionDone(node=node_id, met=met, detail=detail))

    async def _verify_rollback(self) -> None:
        """Wait, up to the rollback's time limit, until the members and indicators are restored. Record the result."""
        if not self._state.abort and self._collector.started:
            await self._await_samples()
        await self._executor.versions.update_record()
        await self._executor.undo_late_effects(self._executor.versions.expected_states(self._before))
        await self._start_exited_members()
        self._has_undone_faults = True
        restores = self._executor.restores_versions and self._executor.versions.has_moved_members
        if restores and self._state.abort:  # the new version may be broken, so nothing waits for it
            await self._conclude_verification(await self._restore_first_version(()), unstable=())
            return
        futile = self._state.deploys and self._state.left and self._executor.failed_starts.down  # the revert has waited already
        until = self._clock.monotonic_ns() + (0 if futile else self._plan.scenario.rollback.within.ns)
        if not self._state.abort and self._collector.started:
            live = self._collector.live_indicators
            watched = stay_outage_waits(self._plan) | revert_outage_waits(self._plan, live.last_good(), live.revert_times())
            await self._steady_state.wait_for_outages_to_end(watched, until=until)
        while self._is_watching_starts():
            await asyncio.sleep(kind_of(self._plan.environment).look_every_s)
            await self._check_members()
        await self._check_members()
        if not futile:
            await self._verify_workloads(until)
        unstable = await self._run_slow_checks(until)
        await self._check_readiness_after_upgrade(until)
        while True:
            await self._await_verified_indicators(until)
            after, differences = await self._compare_with_fingerprint()
            if not differences or self._before is None or self._clock.monotonic_ns() >= until or self._has_crashed:
                break
            await asyncio.sleep(0.05)  # a member may serve, learn that another one leads, and restart
            await self._start_exited_members()
        async with self._observing:  # a member may have died since the last check
            is_redeployed = after is not None and await self._record_deaths(after, self._expected_to_end())
        if is_redeployed:
            after, differences = await self._compare_with_fingerprint()
        if after is not None:
            self.emit(ev.FingerprintTaken(when="after", members=after))
        if restores:
            differences = await self._restore_first_version(differences)
        elif futile and not differences:  # the last attempt to start a member may not have crashed yet
            differences = tuple(f"{member} did not start again" for member in sorted(self._executor.failed_starts.down))
        await self._conclude_verification(differences, unstable=unstable)

    @property
    def _has_crashed(self) -> bool:
        """Whether a member of a deployed environment has ended, after which no wait for its original state can matter."""
        return any(isinstance(entry.event, ev.MemberDied) and entry.event.exit for entry in self._entries)

    async def _verify_workloads(self, until: int) -> None:
        """Wait until the loads and workloads of blocking objectives work again, and record the periods that show it."""
        if self._state.abort or not self._plan.scenario.verified_workloads:
            return
        verifier = WorkloadVerifier(self._plan.scenario, self._workloads, Record(entries=tuple(self._entries)), self._clock)
        # A load that breaks while the indicators recover must not be verified before that.
        await self._await_verified_indicators(until)
        for event in await verifier.wait(until=until, aborted=lambda: bool(self._state.abort)):
            self.emit(event)

    async def _check_readiness_after_upgrade(self, until: int) -> None:
        if self._state.abort or not self._executor.upgrade_readiness.last_upgrade:
            return
        await self._await_verified_indicators(until)
        if any(self._collector.live_indicators.last(name).state == "bad" for name in self._plan.scenario.verified_indicators):
            self._end_observation()
        await self._executor.upgrade_readiness.check_at_end(lambda: bool(self._state.abort))
        await self._check_members()

    def _is_watching_starts(self) -> bool:
        """Return whether a member that restarted with other data or code may still be reading its data."""
        is_recent = self._clock.monotonic_ns() < self._executor.failed_starts.watched_until
        return is_recent and not self._state.abort and not kind_of(self._plan.environment).virtual

    async def _conclude_verification(self, differences: tuple[str, ...], *, unstable: tuple[str, ...]) -> None:
        """Record the result, and the roles that have moved in a persistent system."""
        if not (self._state.deploys or differences) and (self._executor.targeted_members or not self._state.abort):
            differences = unstable or await describe_crash_loops(self._environment, self._deaths.dead if self._deaths else ())
        if not self._state.deploys and not differences:
            for role, message in (await describe_moved_roles(self._environment, self._executor.first_holders)).items():
                self.emit(ev.ProblemNoted(where=f"role {role}", message=message))
        self._verified_clean = not differences
        self.emit(ev.EnvironmentVerified(clean=not differences, differences=differences))

    async def _restore_first_version(self, differences: tuple[str, ...]) -> tuple[str, ...]:
        """Undo the upgrade of a persistent system, which no objective may measure. Return how the members then differ."""
        if differences and not self._state.abort:  # the restarts would hide them
            self.emit(ev.ProblemNoted(where="upgrade", message="; ".join(differences), rules_out_pass=True))
        await self._stop_measuring()
        stored, versions = await self._workloads.read_stored_values(), self._executor.versions
        stored = {name: added | stored.get(name, set()) for name, added in self._required_values().items()}
        if problems := await restore_first_version(
            self._environment,
            self._plan.environment,
            interrupted=versions.interrupted,
            rolled_back=versions.rolled_back,
            checks_data=True,
        ):
            return (*problems, *(await compare_with_fingerprint(self._environment, self._before))[1])
        versions.note_restored()
        if not any(stored.values()):
            message = "the first version runs again, but its data was not checked; a `set` workload can check that"
            self.emit(ev.ProblemNoted(where="upgrade", message=message))
        until = self._clock.monotonic_ns() + self._plan.scenario.rollback.within.ns
        while (differences := (await self._compare_with_fingerprint())[1]) and self._clock.monotonic_ns() < until:  # noqa: ASYNC110  # the state is polled
            await asyncio.sleep(kind_of(self._plan.environment).look_every_s)
        bad, (lost, unread) = await asyncio.gather(
            self._find_bad_indicators(indicators=self._good_before),
            find_lost_values(self._plan, self._workloads, stored, self._clock),
        )
        for problem in lost:
            self.emit(ev.ProblemNoted(where="upgrade", message=f"the restored first version {problem}", lost_writes=True))
        problems = (*(() if differences else bad), *(f"it {problem}" for problem in (*lost, *unread)))
        return (*differences, *(f"{BROKEN_BY_RESTORING}: {problem}" for problem in problems))

    def _required_values(self) -> dict[str, set[Hashable]]:
        """Return the acknowledged values that the restored version must have, even if the members no longer return them."""
        acknowledged = self._workloads.added_values()
        if self._executor.failed_starts.down or (self._deaths is not None and self._deaths.dead):
            return acknowledged  # a crashed member cannot list its values
        if self._executor.versions.rolled_back:  # the scenario's own rollback may have lost them
            may_lose = {
                objective.indicator
                for objective in self._plan.scenario.objectives
                if objective.on_workload and objective.within != Duration(0)
            }
            return self._added_before | {name: values for name, values in acknowledged.items() if name not in may_lose}
        return self._added_before

    async def _run_slow_checks(self, until: int) -> tuple[str, ...]:
        """Watch the processes that faults hit, and wait for health checks. Describe the processes that do not stay up."""
        environment, abandoned = self._environment, self._state.abort and self._state.deploys
        processes = (
            find_hit_processes(self._executor.applied) if isinstance(environment, ListsProcesses) and not abandoned else []
        )
        health = environment if isinstance(environment, HasHealthChecks) and await self._needs_health_checks() else None
        if not processes and health is None:
            return ()
        await self._await_verified_indicators(until)
        if self._clock.monotonic_ns() >= until:
            self._end_observation()
        unstable = await find_unstable_processes(environment, processes)
        for member in unstable:
            self.emit(ev.MemberDied(member=member, detail=ev.PROCESS_UNSTABLE))
        if health is not None:
            await health.wait_for_health_checks()
        return tuple(unstable.values())

    def _end_observation(self) -> None:
        """Keep a wait for health checks from giving late indicators more time."""
        message = f"the indicators did not recover within {self._plan.scenario.rollback.within}"
        self.emit(ev.ProblemNoted(where="rollback", message=message, ends_observation=True))

    async def _needs_health_checks(self) -> bool:
        """Return whether to wait for the platform's health checks. An aborted run waits only if it might be called clean."""
        if self._state.deploys or not self._state.abort:
            return not self._state.deploys
        _, differences = await compare_with_fingerprint(self._environment, self._before)
        return bool(self._executor.targeted_members) and all(
            difference.endswith(SETTING_DIFFERENCE) for difference in differences
        )

    async def _verify_again(self) -> None:
        """Withdraw a clean verification if a member has changed since, during the last probes or the workloads' final read."""
        until = self._clock.monotonic_ns() + self._plan.scenario.rollback.within.ns
        after, differences = await compare_with_fingerprint(self._environment, self._before)
        if after is None:  # a failed observation is no evidence against the verification
            return
        while differences and self._clock.monotonic_ns() < until and not self._state.abort:
            await asyncio.sleep(kind_of(self._plan.environment).look_every_s)
            _, differences = await self._compare_with_fingerprint()
        if differences:
            self._append(ev.EnvironmentVerified(clean=False, differences=differences), sync=True)

    async def _start_exited_members(self) -> None:
        """Start the members that exited as the scenario allows, and restore sidecars. The verification reports any failure."""
        if members := self._executor.may_exit:
            await self._check_members()
        async with self._observing:
            if members:
                states = (await compare_with_fingerprint(self._environment, self._before))[0] or {}
                calls = tuple(Start(name) for name, state in states.items() if name in members and not state.up)
                await run_undo_calls(self._environment, calls, self._plan.scenario.rollback.within.ns)
            await restore_sidecars(self._environment, self._before)

    async def _observe_final_state(self) -> None:
        """End a run without faults: wait for late samples and ongoing outages, then observe the members once more."""
        await self._await_samples()
        until = self._clock.monotonic_ns() + self._plan.scenario.rollback.within.ns
        await self._steady_state.wait_for_outages_to_end(stay_outage_waits(self._plan), until=until)
        await self._check_members()
        self._notify(do.FinalStateObserved())

    async def _compare_with_fingerprint(self) -> tuple[dict[str, MemberState] | None, tuple[str, ...]]:
        """Return the current member states, and how they differ from the snapshot (fingerprint) taken before the faults.

        In a persistent environment, targeted members must also be ready. In one that is torn down, the objectives cover that,
        unless nothing waited for a member after its start.
        """
        touched = self._executor.not_awaited if self._state.deploys else self._executor.targeted_members
        ready = self._plan.environment.readiness_check_of
        expected = self._executor.versions.expected_states(self._before)
        return await compare_with_fingerprint(self._environment, expected, ready=ready, touched=touched)

    async def _await_verified_indicators(self, until: int) -> None:
        """Wait until the indicators in ``rollback.verify`` are good, or until the monotonic time ``until``."""
        if self._collector.started:
            rollback = self._plan.scenario.rollback
            lasting = rollback.lasting.ns if rollback.lasting and not self._state.abort else 0
            since = max((window.reverted or window.intended for window in self._facts.windows), default=0)
            names = self._plan.scenario.verified_indicators
            await self._steady_state.wait_until_good_together(names, since=since, lasting=lasting, until=until)

    async def _stop_measuring(self) -> None:
        """Stop the workloads and the sampling. Invariants are still sampled during the workloads' final read."""
        if has_final_read := self._workloads.running and not self._state.abort:
            await self._collector.prepare_for_final_read()
            self._append(ev.FinalReadStarted())
        else:
            await self._collector.stop()
        await self._workloads.finish(aborted=lambda: bool(self._state.abort))
        await self._collector.stop()
        if has_final_read and not self._state.abort:  # reading all data may crash a member
            if isinstance(self._environment, SupervisesMembers):
                await asyncio.sleep(_EXIT_REPORT_LAG_S)
            await self._check_members()
        for incident in self._environment.take_incidents() if isinstance(self._environment, ReportsIncidents) else ():
            self._append(incident)

    async def _teardown(self) -> None:
        """Stop sampling, collect the members' logs, and tear down the environment."""
        await self._stop_measuring()
        deadline = self._clock.monotonic_ns() + kind_of(self._plan.environment).teardown_within.ns
        deadline += _BUILD_REMOVAL_NS if self._plan.environment.binaries else 0
        self.emit(ev.TeardownIntended(marker=self._environment.marker, deadline=deadline), sync=True)
        for logged in await self._try_collect_logs():
            self._append(logged)
        leftovers = await self._environment.teardown()
        self.emit(ev.TeardownDone(left=leftovers), sync=True)

    async def _try_collect_logs(self) -> list[ev.LogCollected | ev.ProblemNoted]:
        """Collect the members' logs. A failure is returned as an event, so that it cannot prevent the teardown."""
        try:
            return await self._collect_logs() if self._collect_logs is not None else []
        except (ChaosError, OSError) as error:
            return [ev.ProblemNoted(where="logs", message=str(error))]

    async def _finish(self, outcome: ev.Outcome) -> None:
        """Stop sampling, record any leaked secrets, and write the journal's final entry."""
        await self._stop_measuring()
        if self._verified_clean and not self._state.deploys:
            await self._verify_again()
        await asyncio.sleep(_SIGNAL_GRACE_S)  # handle a signal that arrived while the teardown blocked this thread
        for leaked in self._find_leaks():
            self._append(leaked)
        self._outcome = "aborted" if self._state.abort else outcome
        self._append(ev.RunFinished(outcome=self._outcome), sync=True)
        self._notify(do.TimerFired("over"))  # wake the loop

    async def _watch_members(self) -> None:
        """Poll the members for as long as the sampling lasts, to detect any that exit without an active fault.

        The polling pauses while the verification looks for late effects of faults, which are no deaths.
        """
        while True:
            await asyncio.sleep(kind_of(self._plan.environment).look_every_s)
            if self._has_undone_faults or self._state.stage not in ("verifying", "tearing", "over"):
                await self._check_members()

    async def _watch_other_services(self) -> None:
        """Record the first crash of each deployed service that is no member. Many exit at first, until the others are up."""
        crashed = set[str]()
        while self._state.deploys and isinstance(self._environment, RunsOtherServices):
            crash = await self._environment.next_service_crash()
            if (self._state.injected or self._state.outstanding or self._state.phase == "hold") and crash.member not in crashed:
                crashed.add(crash.member)
                self.emit(crash)

    async def _check_members(self) -> None:
        """Observe the members once, update the evidence of active faults, and record unexpected deaths."""
        if self._deaths is None:
            return
        async with self._observing:
            under_fault, revision = self._expected_to_end(), self._executor.revision
            states, _ = await compare_with_fingerprint(self._environment, self._before)
            if not states:  # a failed observation proves nothing
                return
            self._executor.add_observation(revision, states)
            await self._record_deaths(states, under_fault)
            await self._executor.record_moved_members(revision, states)

    async def _record_deaths(self, states: dict[str, MemberState], under_fault: frozenset[str]) -> bool:
        """Record the members that died or failed to start, and return whether one of them was in fact redeployed from outside.

        After a redeployment, binaries and configurations are no longer compared with the fingerprint.
        """
        if self._deaths is None:
            return False
        died = tuple(self._deaths.detect(states, under_fault | self._expected_to_end()))
        for event in died:
            if isinstance(event, ev.MemberDied):
                await self._executor.record_death(event, was_running=event.member in self._deaths.seen_running)
            else:
                self.emit(event)
        deployed = any(isinstance(event, ev.MemberDied) and event.detail.startswith(ev.REDEPLOYED) for event in died)
        if deployed and self._before is not None:
            self._before = ignore_digests(self._before)
        for member in sorted(self._deaths.dead.intersection(states) - under_fault):
            await self._executor.explain_exit(member, is_up=states[member].up)
        return deployed

    async def _stop_all(self) -> None:
        """Cancel all timers and tasks, stop sampling, and wait for the tasks to end."""
        for timer in self._timers:
            timer.cancel()
        await self._collector.stop()
        await self._workloads.cancel()
        for task in self._action_tasks | self._cleanup_tasks:
            task.cancel()
        await asyncio.gather(*self._action_tasks, *self._cleanup_tasks, return_exceptions=True)


def _describe_error(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error) if isinstance(error, ChaosError) else f"{type(error).__name__}: {error}"
