"""Tests the run's state machine without a clock or I/O: timing, abort and rollback."""

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from meshkit_chaos.faults import SWITCH, MemberState
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.run.engine import messages as do
from meshkit_chaos.run.engine.state_machine import State, step
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.state_machine_harness import FakeEngine
from tests.support.run.virtual_runs import SECOND, plan_of, scenario_file_text, scenario_text
from tests.support.thoroughness import examples

BEFORE = ev.FingerprintTaken(when="before", members={"node-1": MemberState(up=True, paused=False)})
TWO_FAULTS = """[{fault: kill, id: first, target: {names: [node-1]}}, {fault: pause, id: second, target: {names: [node-2]}}]"""


def plan_with(steps: str, *, objectives: str = "[{converge: one-leader, within: 5s}]", members: int = 2) -> Plan:
    return plan_of(
        scenario_file_text(scenario_text(steps=steps, objectives=objectives, more=f"blast_radius: {{members: {members}}}"))
    )


PLANS = {
    "held": plan_of(),
    "two at once": plan_with(
        "[{parallel: [{fault: kill, target: {count: 1}, hold: 3s}, {fault: pause, target: {count: 1}, hold: 4s}]}]"
    ),
    "until the rollback": plan_with(TWO_FAULTS),
    "by a step": plan_with(
        "[{fault: kill, id: it, target: {count: 1}}, {until: one-leader, timeout: 5s}, {revert: it},"
        " {fault: restart, target: {count: 1}}, {wait: 1s}]"
    ),
    "little by little": plan_with(
        "[{parallel: [{fault: latency, id: it, target: {count: 1}, with: {delay: 1ms},"
        " ramp: {parameter: delay, to: 9ms, over: 2s, steps: 2}}, {fault: kill, target: {count: 1}, hold: 1s}]},"
        " {wait: 1s}, {revert: it}]"
    ),
    "again and again": plan_with(
        "[{repeat: 3, every: 2s, jitter: 1s, steps: [{fault: partition, id: it, target: {count: 1}, hold: 1s}]},"
        " {fault: kill, id: second, target: {count: 1}, when: {until: one-leader, is: bad, timeout: 5s}}]"
    ),
    "one by one": plan_with("[{fault: rolling-restart, id: it, target: {count: 3}, with: {pause: 2s}}]", members=1),
    "over the radius": plan_with(
        "[{parallel: [{fault: kill, target: {count: 1}, hold: 3s}, {fault: pause, target: {count: 1}, hold: 4s}]}]", members=1
    ),
}


def feed_inputs(state: State, *inputs: do.Input, now: int = 0) -> tuple[State, list[do.Command]]:
    """Feed the inputs to the state machine in order, and return the new state and all resulting commands."""
    out: list[do.Command] = []
    for one in inputs:
        state, commands = step(state, one, now)
        out += commands
    return state, out


def state_at_first_step(plan: Plan, *, deploys: bool = True) -> State:
    """Return the state just after the first step has started."""
    state = State(plan=plan, deploys=deploys)
    begun = (do.Begin(), ev.DeployDone(members=())) if deploys else (do.Begin(),)
    return feed_inputs(state, *begun, do.PrerequisitesResult(held=True), do.SteadyStateResult(held=True), BEFORE)[0]


def test_dead_switch_aborts_the_run_but_dead_member_does_not(golden) -> None:
    """The system must cope with a dead member, so the run continues.

    Without its network, it is no longer the system under test.
    """
    begun = state_at_first_step(PLANS["held"])
    state, _ = feed_inputs(begun, ev.MemberDied(member="node-2", detail="gone"))
    assert state.abort == ""
    state, _ = feed_inputs(begun, ev.MemberDied(member=SWITCH, detail="gone"))
    assert state.abort == golden


def intended(node: str, *members: str) -> ev.FaultIntended:
    return ev.FaultIntended(node=node, fault="kill", members=members, calls=(), undo=(), deadline=0)


def injected(node: str, *members: str) -> tuple[do.Input, ...]:
    return intended(node, *members), ev.FaultInjected(node=node), do.InjectionResult(node, "")


def test_phases_come_in_their_order() -> None:
    """An undisturbed run enters each phase once, in the fixed order."""
    state = State(plan=PLANS["held"], deploys=True)
    _, out = feed_inputs(
        state,
        do.Begin(),
        ev.DeployDone(members=()),
        do.PrerequisitesResult(held=True),
        do.TimerFired("baseline"),
        do.SteadyStateResult(held=True),
        BEFORE,
        *injected("leader-dies", "node-1"),
        do.TimerFired("hold:leader-dies.hold"),
        ev.RevertDone(node="leader-dies"),
        do.TimerFired("settled"),
        ev.EnvironmentVerified(clean=True, differences=()),
        ev.TeardownDone(left=()),
    )
    phases = [one.event.phase for one in out if isinstance(one, do.Write) and isinstance(one.event, ev.PhaseEntered)]
    assert phases == ["deploy", "prerequisites", "baseline", "inject", "hold", "revert", "settle", "verify", "teardown"]
    assert out[-1] == do.Finish("completed")


@pytest.mark.parametrize(
    ("given_", "said"),
    [
        (ev.SignalReceived(signal="SIGTERM"), "SIGTERM received"),
        (ev.GuardTripped(indicator="writes", detail="bad for 20s"), "guard rail: bad for 20s"),
        (ev.WatchdogDied(pid=1), "the watchdog died, so a crash of the runner could not be rolled back"),
        (do.JournalLost("the disk is full"), "the disk is full"),
        (do.EngineFailed("KeyError: 'x'"), "KeyError: 'x'"),
        (do.TimerFired("timeout"), "the scenario's timeout of 60s expired"),
        (ev.FaultFailed(node="second", reason="no"), "the injection second failed: no"),
        (do.InjectionResult("second", "it did not bite"), "it did not bite"),
        (ev.RevertFailed(node="first", reason="no"), "the revert of first failed: no"),
    ],
    ids=lambda value: type(value).__name__ if not isinstance(value, str) else "",
)
def test_every_abort_reason_triggers_a_rollback(given_: do.Input, said: str) -> None:
    """The abort reason is recorded once, active operations are stopped, and then all faults are reverted, newest first."""
    state, _ = feed_inputs(
        state_at_first_step(PLANS["until the rollback"]), *injected("first", "node-1"), intended("second", "node-2")
    )
    state, out = feed_inputs(state, given_)
    expected = said.replace("60s", "1m")
    assert out[:2] == [do.Write(ev.AbortDecided(reason=expected)), do.StopActing()]
    assert not any(isinstance(one, do.Revert) for one in out), "nothing is reverted while something may still inject"
    state, out = feed_inputs(state, do.ActingStopped())
    assert do.Revert("second", at_once=True) in out
    state, out = feed_inputs(state, ev.RevertDone(node="second"))
    left = isinstance(given_, ev.RevertFailed)
    assert out[0] == (do.Write(ev.RollbackFinished(left=("first",))) if left else do.Revert("first", at_once=True))
    state, out = feed_inputs(state, ev.RevertDone(node="first"), ev.EnvironmentVerified(clean=True, differences=()))
    _, end = feed_inputs(state, ev.TeardownDone(left=()))
    assert end == [do.Finish("aborted")]


@pytest.mark.parametrize("inputs", range(5))
def test_an_abort_before_the_first_step_touches_nothing(inputs: int) -> None:
    """Before the first step, there is nothing to roll back or verify, and the deployment is torn down."""
    all_inputs = (do.Begin(), ev.DeployDone(members=()), do.PrerequisitesResult(held=True), do.TimerFired("baseline"))
    state, _ = feed_inputs(State(plan=PLANS["held"], deploys=True), *all_inputs[:inputs])
    _, out = feed_inputs(state, ev.SignalReceived(signal="SIGINT"), do.ActingStopped(), ev.TeardownDone(left=()))
    assert not any(isinstance(one, do.Inject | do.Revert | do.Verify) for one in out)
    assert out[-1] == do.Finish("aborted")
    assert do.Teardown() in out


def test_persistent_environment_is_never_torn_down() -> None:
    """A run on a persistent environment neither deploys it nor tears it down."""
    state = State(plan=PLANS["held"], deploys=False)
    _, out = feed_inputs(state, do.Begin(), do.PrerequisitesResult(held=False), do.ActingStopped())
    assert out[-1] == do.Finish("aborted")
    assert not any(isinstance(one, do.Deploy | do.Teardown) for one in out)


def test_intent_that_arrives_after_the_abort_is_reverted() -> None:
    """A fault whose intent arrives only after the abort decision is reverted like any other."""
    state = state_at_first_step(PLANS["held"])
    _, out = feed_inputs(state, ev.SignalReceived(signal="SIGTERM"), intended("leader-dies", "node-1"), do.ActingStopped())
    assert do.Revert("leader-dies", at_once=True) in out
    assert not any(isinstance(one, do.Verify) for one in out)


def test_targets_are_resolved_one_at_a_time() -> None:
    """If two faults start together, the second target is resolved after the first is known, and excludes that member."""
    plan = PLANS["two at once"]
    first, second = [node.id for node in plan.nodes if isinstance(node, InjectNode)]
    state, out = feed_inputs(
        State(plan=plan, deploys=False),
        do.Begin(),
        do.PrerequisitesResult(held=True),
        do.SteadyStateResult(held=True),
        BEFORE,
    )
    assert [one.node for one in out if isinstance(one, do.Inject)] == [first]
    _, out = feed_inputs(state, intended(first, "node-2"))
    assert out == [do.Inject(second, 1, frozenset({"node-2"}), under=frozenset({"node-2"}))]


@pytest.mark.parametrize(
    ("objectives", "least"),
    [
        ("[{converge: one-leader, within: 9s, settle: 2s}]", 11),
        ("[{converge: one-leader, within: 2s, onset_within: 12s}]", 13),
        ("[{recover: one-leader, within: 9s, settle: 2s}]", 30 + 11),
        ("[{stay: one-leader, during: settle}]", 30 + 2),
    ],
)
def test_settle_lasts_as_long_as_every_objective_needs(objectives: str, least: int) -> None:
    """With an injection at 0 s and a revert at 30 s, the settle phase lasts until every objective has been fully observed."""
    state, _ = feed_inputs(
        state_at_first_step(plan_with("[{fault: kill, id: it, target: {count: 1}, hold: 30s}]", objectives=objectives))
    )
    state, _ = feed_inputs(state, *injected("it", "node-1"))
    state, _ = feed_inputs(state, do.TimerFired("hold:it.hold"), now=30 * SECOND)
    _, out = feed_inputs(state, ev.RevertDone(node="it"), now=30 * SECOND)
    (timer,) = [one for one in out if isinstance(one, do.SetTimer)]
    assert timer.name == "settled"
    assert timer.at >= least * SECOND
    assert timer.at >= 30 * SECOND + 3 * 200 * 10**6, "three rounds at least"


def test_fault_without_revert_is_observed_before_the_rollback() -> None:
    """A fault that only the rollback reverts stays active until every ``converge`` objective has been
    observed for long enough.
    """
    plan = plan_with("[{fault: kill, id: it, target: {count: 1}}]", objectives="[{converge: one-leader, within: 9s}]")
    state, out = feed_inputs(state_at_first_step(plan), *injected("it", "node-1"), now=5 * SECOND)
    (timer,) = [one for one in out if isinstance(one, do.SetTimer)]
    assert timer.name == "observed"
    assert timer.at >= (5 + 9 + 1) * SECOND
    _, out = feed_inputs(state, do.TimerFired("observed"), now=timer.at)
    assert out[-1] == do.Revert("it")


def test_abort_waits_for_a_revert_in_progress() -> None:
    """An abort during a revert does not revert the same fault twice."""
    state, _ = feed_inputs(
        state_at_first_step(PLANS["held"]), *injected("leader-dies", "node-1"), do.TimerFired("hold:leader-dies.hold")
    )
    state, out = feed_inputs(state, ev.SignalReceived(signal="SIGTERM"), do.ActingStopped())
    assert not any(isinstance(one, do.Revert | do.Verify) for one in out)
    _, out = feed_inputs(state, ev.RevertDone(node="leader-dies"))
    assert do.Verify() in out


def test_unmet_condition_aborts_unless_or_go_on_is_set() -> None:
    """``until`` aborts the run at its timeout. With ``or_go_on``, the next step starts instead."""
    for may, expected in ((False, True), (True, False)):
        until = f"{{until: one-leader, id: see, timeout: 5s, or_go_on: {str(may).lower()}}}"
        state = state_at_first_step(plan_with(f"[{until}, {{fault: kill, target: {{count: 1}}, hold: 1s}}]"))
        _, out = feed_inputs(state, ev.ConditionDone(node="see", met=False, detail="it was bad"))
        assert any(isinstance(one, do.StopActing) for one in out) is expected
        assert any(isinstance(one, do.Inject) for one in out) is not expected


ANY_INPUT = st.one_of(
    st.sampled_from(
        [
            do.Begin(),
            do.ActingStopped(),
            ev.DeployDone(members=()),
            ev.DeployFailed(reason="no"),
            BEFORE,
            ev.EnvironmentVerified(clean=False, differences=("node-1 is down",)),
            ev.TeardownDone(left=("a process",)),
            ev.SignalReceived(signal="SIGHUP"),
            ev.GuardTripped(indicator="writes", detail="bad"),
            ev.WatchdogDied(pid=7),
            do.JournalLost("full"),
            do.EngineFailed("broke"),
            ev.MemberDied(member="node-1", detail="it ended"),
        ]
    ),
    st.builds(do.PrerequisitesResult, st.booleans()),
    st.builds(do.SteadyStateResult, st.booleans()),
    st.builds(do.TimerFired, st.sampled_from(["baseline", "timeout", "observed", "settled", "hold:first", "hold:x", "over"])),
    st.builds(lambda node: intended(node, "node-1"), st.sampled_from(["first", "second", "it", "nobody"])),
    st.builds(lambda node: ev.FaultInjected(node=node), st.sampled_from(["first", "second", "it", "nobody"])),
    st.builds(lambda node: ev.FaultFailed(node=node, reason="no"), st.sampled_from(["first", "second", "nobody"])),
    st.builds(lambda node: ev.RevertDone(node=node), st.sampled_from(["first", "second", "it", "nobody"])),
    st.builds(lambda node: ev.RevertFailed(node=node, reason="no"), st.sampled_from(["first", "second", "it"])),
    st.builds(
        lambda node, met: ev.ConditionDone(node=node, met=met, detail=""), st.sampled_from(["it", "nobody"]), st.booleans()
    ),
    st.builds(do.InjectionResult, st.sampled_from(["first", "second", "it", "nobody"]), st.sampled_from(["", "no bite"])),
)


@settings(max_examples=examples(300), deadline=None)
@given(st.sampled_from(sorted(PLANS)), st.booleans(), st.lists(st.tuples(ANY_INPUT, st.integers(0, 10**12)), max_size=40))
@example(
    "by a step", False, [(ev.DeployFailed(reason="no"), 0), (do.Begin(), 0), (do.PrerequisitesResult(True), 0), (BEFORE, 0)]
)
def test_any_sequence_of_inputs_is_survived(name: str, deploys: bool, inputs: list[tuple[do.Input, int]]) -> None:
    """No sequence of inputs raises an exception, and no fault is injected after an abort decision."""
    state = State(plan=PLANS[name], deploys=deploys)
    aborted = False
    for one, now in inputs:
        state, commands = step(state, one, now)
        for command in commands:
            aborted = aborted or (isinstance(command, do.Write) and isinstance(command.event, ev.AbortDecided))
            assert not (aborted and isinstance(command, do.Inject)), inputs


DISRUPTIONS = [
    ev.SignalReceived(signal="SIGTERM"),
    ev.GuardTripped(indicator="writes", detail="bad"),
    ev.WatchdogDied(pid=7),
    do.JournalLost("full"),
    do.EngineFailed("broke"),
    do.TimerFired("timeout"),
]


@settings(max_examples=examples(400), deadline=None)
@given(st.data(), st.sampled_from(sorted(PLANS)), st.lists(st.sampled_from(DISRUPTIONS), max_size=2), st.booleans())
def test_every_fault_is_undone_whatever_happens(
    data: st.DataObject, name: str, mischief: list[do.Input], deploys: bool
) -> None:
    """For any delays and failures, the run ends, every intent is reverted or its failure recorded, and no fault follows an
    abort.
    """
    world = FakeEngine(PLANS[name], lambda ways: data.draw(st.integers(0, ways - 1)), list(mischief), deploys)
    world.run()
    intents = {one.node for one in world.seen(ev.FaultIntended)}
    ended = {one.node for one in world.seen(ev.RevertDone, ev.RevertFailed)}
    assert intents <= ended, "a fault was never reverted"
    assert set(world.held) <= {one.node for one in world.seen(ev.RevertFailed)}
    commands = [one for _, one in world.done]
    aborted = next((place for place, one in enumerate(commands) if isinstance(one, do.StopActing)), len(commands))
    assert not any(isinstance(one, do.Inject) for one in commands[aborted:])
    assert world.most_held <= world.plan.blast_radius
    assert len(world.seen(do.Finish)) == 1
    if world.seen(do.Inject):
        assert world.seen(do.Verify), "after a fault the environment is always verified"
    if deploys:
        assert world.seen(do.Teardown), "what was deployed is always taken down"
    _check_order(commands)


def _check_order(commands: list[do.Command | do.Input]) -> None:
    """Check that the rollback reverts faults newest first."""
    start = next(
        (
            place
            for place, one in enumerate(commands)
            if isinstance(one, do.Write) and isinstance(one.event, ev.RollbackStarted)
        ),
        len(commands),
    )
    order = [one.node for one in commands if isinstance(one, ev.FaultIntended)]
    reverts = [order.index(one.injection) for one in commands[start:] if isinstance(one, do.Revert)]
    assert reverts == sorted(reverts, reverse=True)


def test_every_plan_completes_without_disruptions() -> None:
    """If nothing goes wrong, every plan within its blast radius completes."""
    for name in PLANS.keys() - {"over the radius"}:
        world = FakeEngine(PLANS[name], lambda ways: ways - 1, in_turn=True)
        world.run()
        assert world.seen(do.Finish) == [do.Finish("completed")], name


def test_a_plan_without_nodes_goes_on_to_settle() -> None:
    """A plan without steps proceeds to the settle phase instead of hanging."""
    plan = PLANS["held"]
    empty = msgspec.structs.replace(plan, nodes=())
    assert state_at_first_step(empty).stage == "settling"
