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

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final, Literal

from meshkit_chaos.faults import CATALOGUE, SWITCH, Fault
from meshkit_chaos.journal import events as ev
from meshkit_chaos.plan import AdjustNode, HoldNode, InjectNode, LeftOutNode, Node, Plan, RevertNode, UntilNode
from meshkit_chaos.run import commands as do
from meshkit_chaos.run.watching import converged_by, good_enough_from, settled_by
from meshkit_chaos.slo import PhaseName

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
_UNDOING: frozenset[Stage] = frozenset({"rollback", "verifying", "tearing", "over"})
Steps = tuple["State", tuple[do.Command, ...]]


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


def step(state: State, given: do.Input, now: int) -> Steps:  # noqa: C901, PLR0911, PLR0912  # one case per input reads best
    """Apply one input to the run's state, and return the new state and the commands to execute.

    An input that has no meaning in the current stage changes nothing.
    """
    match given:
        case do.Begin() if state.phase is None and not state.abort:
            return _begin(state)
        case ev.DeployDone() if state.stage == "deploying":
            return _check_prerequisites(state)
        case ev.DeployFailed():
            return _abort(state, f"deployment failed: {given.reason}")
        case do.PrerequisitesSettled() if state.stage == "checking":
            return _baseline(state, now) if given.held else _abort(state, "a prerequisite is not met")
        case do.SteadyStateSettled() if state.stage == "baseline":
            return (state, (do.TakeFingerprint(),)) if given.held else _unsteady(state, now)
        case do.SteadyAgain() if state.stage == "baseline":
            return _baseline_anew(state, now) if given.held else _abort(state, NOT_STEADY)
        case ev.FingerprintTaken() if state.stage == "baseline":
            return _schedule(replace(state, stage="steps"), now)
        case do.TimerFired():
            return _timer(state, given.name, now)
        case ev.FaultIntended():
            return _schedule(replace(state, resolving=None, outstanding={**state.outstanding, given.node: given.members}), now)
        case ev.FaultInjected():
            return replace(state, injected={**state.injected, given.node: now}), ()
        case do.InjectionSettled():
            if given.reason:
                return _abort(state, given.reason)
            return _node_done(state, given.node, now)
        case ev.ConditionDone():
            return _condition(state, given, now)
        case ev.FaultFailed():
            return _abort(state, f"the injection {given.node} failed: {given.reason}")
        case ev.RevertDone() | ev.RevertFailed():
            return _revert_ended(state, given, now)
        case ev.GuardTripped():
            return _abort(state, f"guard rail: {given.detail}")
        case ev.SignalReceived():
            return _abort(state, f"{given.signal} received")
        case ev.WatchdogDied():
            return _abort(state, "the watchdog died, so a crash of the runner could not be rolled back")
        case ev.MemberDied(member=member) if member == SWITCH:
            return _abort(state, "the isolated network is gone, because its switch process exited")
        case ev.MemberDied() if not state.deploys and state.outstanding:
            # Others use this system too. A fault on top of a failed or replaced member would exceed what was planned.
            return _abort(state, f"{given.member} changed: {given.detail}")
        case do.RecordLost() | do.EngineFailed():
            return _abort(state, given.reason)
        case do.ActingStopped() if state.stage == "stopping":
            # If no step has started, nothing was touched, so there is nothing to roll back or verify.
            return _rollback(state, state.abort, now) if state.started and not state.plan.quiet else _teardown(state)
        case ev.EnvironmentVerified() | do.LookedLast() if state.stage == "verifying":
            return _teardown(state)
        case ev.TeardownDone() if state.stage == "tearing":
            return _finish(state)
        case _:
            return state, ()


def _enter(state: State, phase: PhaseName) -> Steps:
    """Switch to a phase and record that in the journal, unless the run is already in it."""
    if state.phase == phase:
        return state, ()
    return replace(state, phase=phase), (do.Write(ev.PhaseEntered(phase=phase)),)


def _begin(state: State) -> Steps:
    """Start the run: deploy the environment if the run owns it, or else check the prerequisites."""
    if state.deploys:
        state, entered = _enter(state, "deploy")
        return state, (*entered, do.Deploy())
    return _check_prerequisites(state)


def _check_prerequisites(state: State) -> Steps:
    """Enter the prerequisites phase, and tell the engine to check them."""
    state, entered = _enter(replace(state, stage="checking"), "prerequisites")
    return state, (*entered, do.CheckPrerequisites())


def _baseline(state: State, now: int) -> Steps:
    """Enter the baseline phase, schedule its check, and start the scenario's timeout."""
    plan = state.plan
    by = now + (plan.scenario.steady_state.within + plan.moment + plan.sample_lag).ns
    state, entered = _enter(replace(state, stage="baseline", baseline_since=now, steady_by=by), "baseline")
    return state, (*entered, _stretch(state, now), do.SetTimer("timeout", now + (plan.scenario.timeout + plan.moment).ns))


def _baseline_anew(state: State, now: int) -> Steps:
    """Start the baseline phase again after the steady state has returned, discarding the earlier samples."""
    return replace(state, baseline_since=now), (do.Write(ev.PhaseEntered(phase="baseline")), _stretch(state, now))


def _stretch(state: State, now: int) -> do.Command:
    """Return the command that checks the baseline at its end.

    If the scenario may wait for another steady period, the check ends as soon as the steady state is violated.
    """
    ends = now + _lasting(state)
    waits = state.plan.scenario.steady_state.within.ns and not state.plan.scenario.quiet
    return do.CheckSteadyState(now, ends) if waits else do.SetTimer("baseline", ends)


def _lasting(state: State) -> int:
    """Return the length of the baseline in ns.

    With an external metrics server, it covers at least two rounds, plus the lag until they are visible.
    """
    lasting, lag = state.plan.steady_for.ns, state.plan.sample_lag.ns
    return max(lasting, 2 * state.plan.round_every.ns) + lag if lag else lasting


def _unsteady(state: State, now: int) -> Steps:
    """Wait for the steady state to return if there is still time for a full baseline, or else abort."""
    left = state.steady_by - _lasting(state) - now
    return (state, (do.AwaitSteadyState(left),)) if left > 0 else _abort(state, NOT_STEADY)


def _timer(state: State, name: str, now: int) -> Steps:
    """Advance the run after the named timer has fired."""
    if name == "baseline" and state.stage == "baseline":
        return state, (do.TakeFingerprint() if state.plan.scenario.quiet else do.CheckSteadyState(state.baseline_since),)
    if name == "timeout" and state.stage not in _UNDOING:
        return _abort(state, f"the scenario's timeout of {state.plan.scenario.timeout} expired")
    if name == "observed" and state.stage == "observing":
        return _rollback(state, "all steps are done", now)
    if name == "settled" and state.stage == "settling":
        return _verify(state) if not state.plan.sample_lag.ns else _await_samples(state, now)
    if name == "arrived" and state.stage == "verifying":
        return state, (_last_look(state),)
    if name.startswith("hold:") and state.stage == "steps":
        node = name.removeprefix("hold:")
        following = _node_done(state, node, now)
        return following[0], (do.Write(ev.HoldDone(node=node)), *following[1])
    return state, ()


def _node_done(state: State, node: str, now: int) -> Steps:
    """Mark a plan node as done, and start the nodes that were waiting for it."""
    return _schedule(replace(state, done=state.done | {node}), now)


def _schedule(state: State, now: int) -> Steps:
    """Start every plan node whose predecessors are done, and move on to the next stage once all are done."""
    if state.stage != "steps":
        return state, ()
    out: list[do.Command] = []
    for node in state.plan.nodes:
        if node.id in state.started or not state.done.issuperset(node.after):
            continue
        if isinstance(node, InjectNode) and state.resolving is not None:
            continue
        state, commands = _start(replace(state, started=state.started | {node.id}), node, now)
        out += commands
    if len(state.done) == len(state.plan.nodes):
        state, commands = _steps_over(state, now)
        out += commands
    elif _idle(state):
        state, commands = _enter(state, "hold" if state.injected or state.plan.scenario.quiet else "inject")
        out += commands
    return state, tuple(out)


def _idle(state: State) -> bool:
    """Return whether no injection, adjustment or revert is in progress."""
    acting = {node.id for node in state.plan.nodes if isinstance(node, InjectNode | AdjustNode | RevertNode)}
    return not (state.started - state.done) & acting


def _start(state: State, node: Node, now: int) -> Steps:
    """Return the state and commands that start one node of the plan."""
    match node:
        case InjectNode():
            state, entered = _enter(replace(state, resolving=node.id), "inject")
            return state, (*entered, _injection(state, node))
        case AdjustNode():
            if node.injection not in state.outstanding or node.injection in state.reverting:
                return replace(state, done=state.done | {node.id}), ()  # its successors are scheduled next
            return state, (do.Adjust(node.id),)
        case HoldNode():
            return state, (do.SetTimer(f"hold:{node.id}", now + node.lasting.ns),)
        case UntilNode():
            return state, (do.AwaitCondition(node.id),)
        case RevertNode():
            state, entered = _enter(state, "revert")
            state = replace(state, reverting=state.reverting | {node.injection})
            return state, (*entered, do.Revert(node.injection))
        case LeftOutNode():
            return _leave_out(state, node, now)


def _leave_out(state: State, node: LeftOutNode, now: int) -> Steps:
    """Record the time at which a control run skips an injection or revert, because objectives count from it."""
    state, entered = _enter(state, "revert" if node.undo else "inject")
    done = do.Write(ev.HoldDone(node=node.id))
    instants = {**(state.reverted if node.undo else state.injected), node.injection: now}
    state = replace(state, reverted=instants) if node.undo else replace(state, injected=instants)
    return replace(state, done=state.done | {node.id}), (*entered, done)


def _injection(state: State, node: InjectNode) -> do.Inject:
    """Build the command for an inject node, with the members to avoid and the remaining blast radius.

    Faults that exclude each other need separate members, and other faults may overlap. Dependencies do not count towards the
    blast radius.
    """
    services = state.plan.environment.services
    under = frozenset(member for members in state.outstanding.values() for member in members if member not in services)
    held = _under(state, CATALOGUE[node.step.fault].excludes)
    return do.Inject(node.id, max(0, state.plan.blast_radius - len(under)), held, under)


def taken(state: State) -> frozenset[str]:
    """Return the members that an active fault has stopped or paused."""
    return _under(state, lambda fault: fault.silences)


def excused(state: State) -> frozenset[str]:
    """Return the members that an active fault has stopped or may crash."""
    return _under(state, lambda fault: fault.excuses)


def _under(state: State, fits: Callable[[Fault], bool]) -> frozenset[str]:
    """Return the members of the outstanding injections whose fault satisfies ``predicate``."""
    kinds = {node.id: CATALOGUE[node.step.fault] for node in state.plan.nodes if isinstance(node, InjectNode)}
    return frozenset(member for node, members in state.outstanding.items() if fits(kinds[node]) for member in members)


def _condition(state: State, given: ev.ConditionDone, now: int) -> Steps:
    """Complete an ``until`` node, or abort if its condition was not met and the step may not continue."""
    node = next((node for node in state.plan.nodes if node.id == given.node), None)
    if isinstance(node, UntilNode) and not given.met and not node.or_go_on:
        return _abort(state, f"step {given.node}: {given.detail}")
    return _node_done(state, given.node, now)


def _steps_over(state: State, now: int) -> Steps:
    """After the last step, hold any active faults until ``converge`` objectives are observed, or else settle."""
    if not state.outstanding:
        return _settle(state, now)
    state, entered = _enter(replace(state, stage="observing"), "hold")
    return state, (*entered, do.SetTimer("observed", max(now, converged_by(state.plan, state.injected))))


def _settle(state: State, now: int) -> Steps:
    """Enter the settle phase, and set the timer that ends it."""
    state, entered = _enter(replace(state, stage="settling"), "settle")
    timer = do.SetTimer("settled", settled_by(state.plan, state.injected, state.reverted, now=now))
    early = good_enough_from(state.plan, state.injected, state.reverted, now=now)
    return state, (*entered, timer) if early is None else (*entered, do.AwaitSettled(early), timer)


def _abort(state: State, reason: str) -> Steps:
    """Abort the run: record the first reason, and stop all actions so that the rollback can begin."""
    if state.abort or state.stage in _UNDOING:
        noted = state.abort or reason
        return replace(state, abort=noted), () if state.abort else (do.Write(ev.AbortDecided(reason=reason)),)
    state = replace(state, abort=reason, stage="stopping")
    return state, (do.Write(ev.AbortDecided(reason=reason)), do.StopActing())


def _rollback(state: State, reason: str, now: int) -> Steps:
    """Record the start of the rollback, and revert the newest outstanding injection."""
    state = replace(state, stage="rollback")
    started = do.Write(ev.RollbackStarted(reason=reason))
    state, entered = _enter(state, "revert")
    state, commands = _next_revert(state, now)
    return state, (started, *entered, *commands)


def _next_revert(state: State, now: int) -> Steps:
    """Revert the newest outstanding injection, or finish the rollback if none is left.

    Reverts run one at a time, so a revert that a step has already started is awaited first.
    """
    if state.reverting:
        return state, ()
    pending = [node for node in reversed(state.outstanding) if node not in state.left]
    if pending:
        return replace(state, reverting=frozenset({pending[0]})), (do.Revert(pending[0], at_once=bool(state.abort)),)
    finished = do.Write(ev.RollbackFinished(left=state.left))
    state, commands = _verify(state) if state.abort else _settle(state, now)
    return state, (finished, *commands)


def _revert_ended(state: State, given: ev.RevertDone | ev.RevertFailed, now: int) -> Steps:
    """Note a finished or failed revert, and continue the rollback or the steps. A failure in a step aborts the run."""
    node = given.node
    state = replace(state, reverting=state.reverting - {node})
    if isinstance(given, ev.RevertDone):
        outstanding = {name: members for name, members in state.outstanding.items() if name != node}
        state = replace(state, outstanding=outstanding, reverted={**state.reverted, node: now})
    else:
        state = replace(state, left=(*state.left, node))
    if state.stage == "rollback":
        return _next_revert(state, now)
    if isinstance(given, ev.RevertFailed):
        return _abort(state, f"the revert of {node} failed: {given.reason}")
    reverts = [item.id for item in state.plan.nodes if isinstance(item, RevertNode) and item.injection == node]
    return _schedule(replace(state, done=state.done.union(reverts)), now)


def _await_samples(state: State, now: int) -> Steps:
    """Enter the verify phase after a delay, so that the samples of the settle phase become visible first."""
    state, entered = _enter(replace(state, stage="verifying"), "verify")
    return state, (*entered, do.SetTimer("arrived", now + state.plan.sample_lag.ns))


def _verify(state: State) -> Steps:
    """Enter the verify phase, and tell the engine to check the members."""
    state, entered = _enter(replace(state, stage="verifying"), "verify")
    return state, (*entered, _last_look(state))


def _last_look(state: State) -> do.Verify | do.LookLast:
    """Return the command for the final check: a full verification, or only an observation if there were no faults."""
    return do.LookLast() if state.plan.quiet else do.Verify()


def _teardown(state: State) -> Steps:
    """Tear down the environment if the run deployed it, or else finish the run."""
    if not state.deploys:
        return _finish(state)
    state, entered = _enter(replace(state, stage="tearing"), "teardown")
    return state, (*entered, do.Teardown())


def _finish(state: State) -> Steps:
    """End the run as aborted or completed."""
    return replace(state, stage="over"), (do.Finish("aborted" if state.abort else "completed"),)
