"""The run as a pure state machine: ``step(state, input, now) -> (state, commands)``.

It contains every rule about timing, guard rails, abort and rollback, and uses no clock and no I/O. The rules:

* No fault is injected before deployment, prerequisites, steady state and fingerprint are complete, or after an abort.
* A run without faults needs no steady state, and nothing is reverted or compared: its purpose is to observe the system.
* Targets are resolved one at a time, so that parallel branches never exceed the blast radius or pick the same member.
* A ramp changes an injection only while it is active, and never while it is being reverted.
* Rollback begins once all running operations have stopped, so an intent written during the abort is reverted too.
* However the run ends, outstanding injections are reverted, newest first. Then the environment is verified.
* The settle phase lasts until every objective has been observed for as long as its estimator needs.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final, Literal

from meshkit_chaos.faults import CATALOGUE, SWITCH, Fault
from meshkit_chaos.plan import AdjustNode, HoldNode, InjectNode, Node, OmittedFaultNode, Plan, RevertNode, UntilNode
from meshkit_chaos.run.engine import messages as do
from meshkit_chaos.run.engine.observation_time import converge_observation_end, earliest_settle_end, settle_phase_end
from meshkit_chaos.slo import PhaseName
from meshkit_chaos.verdict.journal import events as ev

Stage = Literal[
    "deploying",
    "checking",
    "baseline",
    "steps",
    "observing",
    "stopping",
    "rollback",
    "settling",
    "verifying",
    "tearing",
    "over",
]
NOT_STEADY: Final = "the steady state did not hold before the fault"
_CLEANUP_STAGES: frozenset[Stage] = frozenset({"rollback", "verifying", "tearing", "over"})
Transition = tuple["State", tuple[do.Command, ...]]


@dataclass(frozen=True, slots=True, kw_only=True)
class State:
    """The immutable state of a run in the state machine. Times are monotonic ns.

    ``outstanding``: the injections that were intended and not yet reverted, oldest first, with their members. ``resolving``:
    the inject node whose target is being resolved, until its intent is written. ``steady_by``: the deadline for a steady
    baseline.
    """

    plan: Plan
    deploys: bool
    stage: Stage = "deploying"
    phase: PhaseName | None = None
    abort: str = ""
    started: frozenset[str] = frozenset()
    done: frozenset[str] = frozenset()
    resolving: str | None = None
    outstanding: dict[str, tuple[str, ...]] = field(default_factory=dict)
    reverting: frozenset[str] = frozenset()
    left: tuple[str, ...] = ()
    injected: dict[str, int] = field(default_factory=dict)
    reverted: dict[str, int] = field(default_factory=dict)
    baseline_since: int = 0
    steady_by: int = 0


def step(state: State, message: do.Input, now: int) -> Transition:  # noqa: C901, PLR0911, PLR0912  # one case per input reads best
    """Apply one input to the run's state, and return the new state and the commands to execute.

    An input that has no meaning in the current stage changes nothing.
    """
    match message:
        case do.Begin() if state.phase is None and not state.abort:
            return _begin(state)
        case ev.DeployDone() if state.stage == "deploying":
            return _check_prerequisites(state)
        case ev.DeployFailed():
            return _abort(state, f"deployment failed: {message.reason}")
        case do.PrerequisitesResult() if state.stage == "checking":
            return _start_baseline(state, now) if message.held else _abort(state, "a prerequisite is not met")
        case do.SteadyStateResult() if state.stage == "baseline":
            return (state, (do.TakeFingerprint(),)) if message.held else _on_unsteady_baseline(state, now)
        case do.SteadyStateWaitResult() if state.stage == "baseline":
            return _restart_baseline(state, now) if message.held else _abort(state, NOT_STEADY)
        case ev.FingerprintTaken() if state.stage == "baseline":
            return _start_ready_nodes(replace(state, stage="steps"), now)
        case do.TimerFired():
            return _on_timer(state, message.name, now)
        case ev.FaultIntended():
            return _start_ready_nodes(
                replace(state, resolving=None, outstanding={**state.outstanding, message.node: message.members}), now
            )
        case ev.FaultInjected():
            return replace(state, injected={**state.injected, message.node: now}), ()
        case do.InjectionResult():
            if message.reason:
                return _abort(state, message.reason)
            return _on_node_done(state, message.node, now)
        case ev.ConditionDone():
            return _on_condition_done(state, message, now)
        case ev.FaultFailed():
            return _abort(state, f"the injection {message.node} failed: {message.reason}")
        case ev.RevertDone() | ev.RevertFailed():
            return _on_revert_ended(state, message, now)
        case ev.GuardTripped():
            return _abort(state, f"guard rail: {message.detail}")
        case ev.SignalReceived():
            return _abort(state, f"{message.signal} received")
        case ev.WatchdogDied():
            return _abort(state, "the watchdog died, so a crash of the runner could not be rolled back")
        case ev.MemberDied(member=member) if member == SWITCH:
            return _abort(state, "the isolated network is gone, because its switch process exited")
        case ev.MemberDied() if not state.deploys and state.outstanding:
            # Others use this system too. A fault on top of a failed or replaced member would exceed what was planned.
            return _abort(state, f"{message.member} changed: {message.detail}")
        case do.JournalLost() | do.EngineFailed():
            return _abort(state, message.reason)
        case do.ActingStopped() if state.stage == "stopping":
            # If no step has started, nothing was touched, so there is nothing to roll back or verify.
            return _start_rollback(state, state.abort, now) if state.started and not state.plan.quiet else _teardown(state)
        case ev.EnvironmentVerified() | do.FinalStateObserved() if state.stage == "verifying":
            return _teardown(state)
        case ev.TeardownDone() if state.stage == "tearing":
            return _finish(state)
        case _:
            return state, ()


def _enter_phase(state: State, phase: PhaseName) -> Transition:
    """Switch the run to a phase and emit the command that records it in the journal, unless it is already in it."""
    if state.phase == phase:
        return state, ()
    return replace(state, phase=phase), (do.Write(ev.PhaseEntered(phase=phase)),)


def _begin(state: State) -> Transition:
    """Start the run: deploy the environment if the run owns it, or else check the prerequisites."""
    if state.deploys:
        state, entered = _enter_phase(state, "deploy")
        return state, (*entered, do.Deploy())
    return _check_prerequisites(state)


def _check_prerequisites(state: State) -> Transition:
    """Enter the run's prerequisites phase, and emit the command to check the scenario's prerequisites."""
    state, entered = _enter_phase(replace(state, stage="checking"), "prerequisites")
    return state, (*entered, do.CheckPrerequisites())


def _start_baseline(state: State, now: int) -> Transition:
    """Enter the baseline phase before the first fault, schedule its steady-state check, and start the run's timeout."""
    plan = state.plan
    deadline = now + (plan.scenario.steady_state.within + plan.moment + plan.sample_lag).ns
    state, entered = _enter_phase(replace(state, stage="baseline", baseline_since=now, steady_by=deadline), "baseline")
    return state, (
        *entered,
        _schedule_baseline_check(state, now),
        do.SetTimer("timeout", now + (plan.scenario.timeout + plan.moment).ns),
    )


def _restart_baseline(state: State, now: int) -> Transition:
    """Start the baseline phase again after the steady state has returned, discarding the earlier samples."""
    return replace(state, baseline_since=now), (
        do.Write(ev.PhaseEntered(phase="baseline")),
        _schedule_baseline_check(state, now),
    )


def _schedule_baseline_check(state: State, now: int) -> do.Command:
    """Return the command that checks, at the end of the baseline phase, whether the system stayed in its steady state.

    If the scenario may wait for another steady period, the check ends as soon as the steady state is violated.
    """
    ends = now + _baseline_duration(state)
    waits = state.plan.scenario.steady_state.within.ns and not state.plan.scenario.quiet
    return do.CheckSteadyState(now, ends) if waits else do.SetTimer("baseline", ends)


def _baseline_duration(state: State) -> int:
    """Return the length in ns of the baseline phase, in which the system is observed before the first fault.

    With an external metrics server, it covers at least two scrapes, plus the lag until they are visible.
    """
    lasting, lag = state.plan.steady_state_duration.ns, state.plan.sample_lag.ns
    return max(lasting, 2 * state.plan.round_every.ns) + lag if lag else lasting


def _on_unsteady_baseline(state: State, now: int) -> Transition:
    """Wait for the steady state to return if there is still time for a full baseline, or else abort."""
    left = state.steady_by - _baseline_duration(state) - now
    return (state, (do.AwaitSteadyState(left),)) if left > 0 else _abort(state, NOT_STEADY)


def _on_timer(state: State, name: str, now: int) -> Transition:
    if name == "baseline" and state.stage == "baseline":
        return state, (do.TakeFingerprint() if state.plan.scenario.quiet else do.CheckSteadyState(state.baseline_since),)
    if name == "timeout" and state.stage not in _CLEANUP_STAGES:
        return _abort(state, f"the scenario's timeout of {state.plan.scenario.timeout} expired")
    if name == "observed" and state.stage == "observing":
        return _start_rollback(state, "all steps are done", now)
    if name == "settled" and state.stage == "settling":
        return _start_verification(state) if not state.plan.sample_lag.ns else _await_samples(state, now)
    if name == "arrived" and state.stage == "verifying":
        return state, (_final_check_command(state),)
    if name.startswith("hold:") and state.stage == "steps":
        node = name.removeprefix("hold:")
        following = _on_node_done(state, node, now)
        return following[0], (do.Write(ev.HoldDone(node=node)), *following[1])
    return state, ()


def _on_node_done(state: State, node: str, now: int) -> Transition:
    return _start_ready_nodes(replace(state, done=state.done | {node}), now)


def _start_ready_nodes(state: State, now: int) -> Transition:
    """Start every plan node whose predecessors are done, and move on to the next stage once all are done."""
    if state.stage != "steps":
        return state, ()
    out: list[do.Command] = []
    for node in state.plan.nodes:
        if node.id in state.started or not state.done.issuperset(node.after):
            continue
        if isinstance(node, InjectNode) and state.resolving is not None:
            continue
        state, commands = _start_node(replace(state, started=state.started | {node.id}), node, now)
        out += commands
    if len(state.done) == len(state.plan.nodes):
        state, commands = _on_steps_done(state, now)
        out += commands
    elif _is_only_waiting(state):
        state, commands = _enter_phase(state, "hold" if state.injected or state.plan.scenario.quiet else "inject")
        out += commands
    return state, tuple(out)


def _is_only_waiting(state: State) -> bool:
    """Return whether no injection, adjustment or revert is in progress."""
    acting = {node.id for node in state.plan.nodes if isinstance(node, InjectNode | AdjustNode | RevertNode)}
    return not (state.started - state.done) & acting


def _start_node(state: State, node: Node, now: int) -> Transition:
    match node:
        case InjectNode():
            state, entered = _enter_phase(replace(state, resolving=node.id), "inject")
            return state, (*entered, _build_inject_command(state, node))
        case AdjustNode():
            if node.injection not in state.outstanding or node.injection in state.reverting:
                return replace(state, done=state.done | {node.id}), ()  # its successors are scheduled next
            return state, (do.Adjust(node.id),)
        case HoldNode():
            return state, (do.SetTimer(f"hold:{node.id}", now + node.lasting.ns),)
        case UntilNode():
            return state, (do.AwaitCondition(node.id),)
        case RevertNode():
            state, entered = _enter_phase(state, "revert")
            state = replace(state, reverting=state.reverting | {node.injection})
            return state, (*entered, do.Revert(node.injection))
        case OmittedFaultNode():
            return _skip_node(state, node, now)


def _skip_node(state: State, node: OmittedFaultNode, now: int) -> Transition:
    """Complete a plan node for an injection or revert that a control run (a run without its faults) leaves out.

    Its time is recorded, because objectives are measured from it.
    """
    state, entered = _enter_phase(state, "revert" if node.undo else "inject")
    done = do.Write(ev.HoldDone(node=node.id))
    times = {**(state.reverted if node.undo else state.injected), node.injection: now}
    state = replace(state, reverted=times) if node.undo else replace(state, injected=times)
    return replace(state, done=state.done | {node.id}), (*entered, done)


def _build_inject_command(state: State, node: InjectNode) -> do.Inject:
    """Build the command for an inject node, with the members to avoid and the remaining blast radius.

    Faults that exclude each other need separate members, and other faults may overlap. Dependencies do not count towards the
    blast radius.
    """
    services = state.plan.environment.dependency_names
    under_fault = frozenset(member for members in state.outstanding.values() for member in members if member not in services)
    excluded = _members_under_fault(state, CATALOGUE[node.step.fault].excludes)
    return do.Inject(node.id, max(0, state.plan.blast_radius - len(under_fault)), excluded, under_fault)


def stopped_members(state: State) -> frozenset[str]:
    """Return the members that an active fault has stopped or paused."""
    return _members_under_fault(state, lambda fault: fault.silences)


def expected_unavailable(state: State) -> frozenset[str]:
    """Return the members that an active fault has stopped or may crash."""
    return _members_under_fault(state, lambda fault: fault.excuses)


def _members_under_fault(state: State, predicate: Callable[[Fault], bool]) -> frozenset[str]:
    kinds = {node.id: CATALOGUE[node.step.fault] for node in state.plan.nodes if isinstance(node, InjectNode)}
    return frozenset(member for node, members in state.outstanding.items() if predicate(kinds[node]) for member in members)


def _on_condition_done(state: State, event: ev.ConditionDone, now: int) -> Transition:
    """Complete a step that waited for an indicator's state, or abort the run if it timed out and may not continue."""
    node = next((node for node in state.plan.nodes if node.id == event.node), None)
    if isinstance(node, UntilNode) and not event.met and not node.or_go_on:
        return _abort(state, f"step {event.node}: {event.detail}")
    return _on_node_done(state, event.node, now)


def _on_steps_done(state: State, now: int) -> Transition:
    """Advance the run after its last step.

    Faults that are still active are held until the time from injection to recovery has been observed for long enough. If there
    are none, the final observation (settle phase) begins.
    """
    if not state.outstanding:
        return _start_settle_phase(state, now)
    state, entered = _enter_phase(replace(state, stage="observing"), "hold")
    return state, (*entered, do.SetTimer("observed", max(now, converge_observation_end(state.plan, state.injected))))


def _start_settle_phase(state: State, now: int) -> Transition:
    """Enter the settle phase, in which the system is observed after the last revert, and set the timer that ends it."""
    state, entered = _enter_phase(replace(state, stage="settling"), "settle")
    timer = do.SetTimer("settled", settle_phase_end(state.plan, state.injected, state.reverted, now=now))
    early = earliest_settle_end(state.plan, state.injected, state.reverted, now=now)
    return state, (*entered, timer) if early is None else (*entered, do.AwaitSettled(early), timer)


def _abort(state: State, reason: str) -> Transition:
    """Abort the run: record the first reason, and stop all actions so that the rollback can begin."""
    if state.abort or state.stage in _CLEANUP_STAGES:
        noted = state.abort or reason
        return replace(state, abort=noted), () if state.abort else (do.Write(ev.AbortDecided(reason=reason)),)
    state = replace(state, abort=reason, stage="stopping")
    return state, (do.Write(ev.AbortDecided(reason=reason)), do.StopActing())


def _start_rollback(state: State, reason: str, now: int) -> Transition:
    """Record the start of the rollback, and revert the newest outstanding injection."""
    state = replace(state, stage="rollback")
    started = do.Write(ev.RollbackStarted(reason=reason))
    state, entered = _enter_phase(state, "revert")
    state, commands = _next_revert(state, now)
    return state, (started, *entered, *commands)


def _next_revert(state: State, now: int) -> Transition:
    """Revert the newest outstanding injection, or finish the rollback if none is left.

    Reverts run one at a time, so a revert that a step has already started is awaited first.
    """
    if state.reverting:
        return state, ()
    pending = [node for node in reversed(state.outstanding) if node not in state.left]
    if pending:
        return replace(state, reverting=frozenset({pending[0]})), (do.Revert(pending[0], at_once=bool(state.abort)),)
    finished = do.Write(ev.RollbackFinished(left=state.left))
    state, commands = _start_verification(state) if state.abort else _start_settle_phase(state, now)
    return state, (finished, *commands)


def _on_revert_ended(state: State, event: ev.RevertDone | ev.RevertFailed, now: int) -> Transition:
    """Note a finished or failed revert, and continue the rollback or the steps. A failure in a step aborts the run."""
    node = event.node
    state = replace(state, reverting=state.reverting - {node})
    if isinstance(event, ev.RevertDone):
        outstanding = {name: members for name, members in state.outstanding.items() if name != node}
        state = replace(state, outstanding=outstanding, reverted={**state.reverted, node: now})
    else:
        state = replace(state, left=(*state.left, node))
    if state.stage == "rollback":
        return _next_revert(state, now)
    if isinstance(event, ev.RevertFailed):
        return _abort(state, f"the revert of {node} failed: {event.reason}")
    reverts = [item.id for item in state.plan.nodes if isinstance(item, RevertNode) and item.injection == node]
    return _start_ready_nodes(replace(state, done=state.done.union(reverts)), now)


def _await_samples(state: State, now: int) -> Transition:
    """Enter the run's verify phase, and delay the final check until the metrics server shows the latest samples."""
    state, entered = _enter_phase(replace(state, stage="verifying"), "verify")
    return state, (*entered, do.SetTimer("arrived", now + state.plan.sample_lag.ns))


def _start_verification(state: State) -> Transition:
    """Enter the run's verify phase, and emit the command for the final check of the members."""
    state, entered = _enter_phase(replace(state, stage="verifying"), "verify")
    return state, (*entered, _final_check_command(state))


def _final_check_command(state: State) -> do.Verify | do.ObserveFinalState:
    """Return the command for the final check: a full verification, or only an observation if there were no faults."""
    return do.ObserveFinalState() if state.plan.quiet else do.Verify()


def _teardown(state: State) -> Transition:
    """Tear down the environment if the run deployed it, or else finish the run."""
    if not state.deploys:
        return _finish(state)
    state, entered = _enter_phase(replace(state, stage="tearing"), "teardown")
    return state, (*entered, do.Teardown())


def _finish(state: State) -> Transition:
    """End the run as aborted or completed."""
    return replace(state, stage="over"), (do.Finish("aborted" if state.abort else "completed"),)
