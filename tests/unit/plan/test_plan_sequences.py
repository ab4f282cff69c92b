"""Tests planning sequences: repeats and ramps are expanded, jitter is seeded, and the blast radius is checked in advance."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.plan import (
    AdjustNode,
    HoldNode,
    InjectNode,
    Plan,
    RevertNode,
    capabilities_of,
    make_plan,
    seeded_jitter,
    step_of,
)
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import decode, encode
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    SECOND,
    parse_test_environment,
    parse_test_scenarios,
    plan_of,
    scenario_file_text,
    scenario_text,
)

OPTIONAL = "[{converge: one-leader, within: 5s, disturbance: optional}]"


def plan_steps(steps: str, *, members: int = 2, seed: int = 1, environment: str = ENVIRONMENT) -> Plan:
    text = scenario_file_text(scenario_text(steps=steps, objectives=OPTIONAL, more=f"blast_radius: {{members: {members}}}"))
    return plan_of(text, environment=environment, seed=seed)


def steps_rejection_message(steps: str, *, members: int) -> str:
    text = scenario_file_text(scenario_text(steps=steps, objectives=OPTIONAL, more=f"blast_radius: {{members: {members}}}"))
    lab = parse_test_environment()
    with pytest.raises(CannotRun) as caught:
        make_plan(parse_test_scenarios(text, lab).scenarios[0], lab, capabilities_of(lab), seed=1)
    return caught.value.message


def shape(plan: Plan) -> dict[str, tuple[str, ...]]:
    return {node.id: node.after for node in plan.nodes}


def test_repetition_waits_for_its_interval_and_the_previous_one() -> None:
    """A repetition starts when ``every`` has elapsed and the previous one has ended, whichever is later."""
    steps = "[{repeat: 2, every: 5s, id: r, steps: [{fault: kill, id: k, target: {count: 1}, hold: 1s}]}]"
    nodes = shape(plan_steps(steps))
    assert nodes["k.1"] == ()
    assert nodes["r.1.every"] == ()
    assert set(nodes["k.2"]) == {"k.1.revert", "r.1.every"}
    assert "r.2.every" not in nodes, "nobody waits for a third time"


def test_repetitions_nest() -> None:
    """In nested repeats, every node has a unique id with the iteration numbers, outermost first."""
    plan = plan_steps("[{repeat: 2, steps: [{repeat: 2, steps: [{fault: restart, id: k, target: {count: 1}}]}]}]")
    injects = [node.id for node in plan.nodes if isinstance(node, InjectNode)]
    assert injects == ["k.1.1", "k.1.2", "k.2.1", "k.2.2"]
    assert {step_of(name) for name in injects} == {"k"}


def test_revert_in_a_repeat_targets_its_own_iteration() -> None:
    """A revert inside a repeat undoes the injection of the same iteration."""
    plan = plan_steps("[{repeat: 2, steps: [{fault: kill, id: k, target: {count: 1}}, {wait: 1s}, {revert: k, id: undo}]}]")
    assert [(node.id, node.injection) for node in plan.nodes if isinstance(node, RevertNode)] == [
        ("undo.1", "k.1"),
        ("undo.2", "k.2"),
    ]


def test_ramp_is_expanded_into_adjust_nodes() -> None:
    """Each ramp step waits for its share of the time, and the revert follows both the final value's time and the hold."""
    step = (
        "{fault: latency, id: slow, target: {role: leader}, with: {delay: 10ms}, hold: 4s,"
        " ramp: {parameter: delay, to: 40ms, over: 3s, steps: 3}}"
    )
    plan = plan_steps(f"[{step}]")
    moves = [node for node in plan.nodes if isinstance(node, AdjustNode)]
    assert [node.step.parameters["delay"] for node in moves] == ["20ms", "30ms", "40ms"]
    waits = [node.lasting for node in plan.nodes if isinstance(node, HoldNode) and node.id.startswith("slow.ramp")]
    assert waits == [Duration(SECOND)] * 4
    revert = next(node for node in plan.nodes if isinstance(node, RevertNode))
    assert set(revert.after) == {"slow.hold", "slow.ramp.end"}


@given(st.integers(0, 2**32), st.integers(1, 3000))
def test_jitter_stays_within_its_limit(seed: int, most: int) -> None:
    """A random jitter is a whole number of milliseconds between zero and the limit."""
    span = seeded_jitter(Duration(most * 10**6), seed=seed, node="x")
    assert 0 <= span.ns <= most * 10**6
    assert span.ns % 10**6 == 0
    assert seeded_jitter(Duration(0), seed=seed, node="x") == Duration(0)


def test_jitter_is_in_the_plan() -> None:
    """Random waits are fixed in the plan: the same seed gives the same wait, and other seeds give different ones."""
    steps = "[{wait: 1s, jitter: 2s, id: w}, {fault: kill, target: {count: 1}, hold: 1s}]"

    def waited(seed: int) -> Duration:
        return next(
            node.lasting for node in plan_steps(steps, seed=seed).nodes if isinstance(node, HoldNode) and node.id == "w"
        )

    assert waited(1) == waited(1)
    assert len({waited(seed) for seed in range(10)}) > 5


def test_a_rolling_restart_is_planned_member_by_member() -> None:
    """The plan lists each member once, in a fixed order, with a pause between them."""
    plan = plan_steps("[{fault: rolling-restart, id: roll, target: {share: 100%}, with: {pause: 3s}}]", members=1)
    injects = [node for node in plan.nodes if isinstance(node, InjectNode)]
    assert sorted(node.step.target.names for node in injects) == [("node-1",), ("node-2",), ("node-3",)]
    pauses = [node.lasting for node in plan.nodes if isinstance(node, HoldNode)]
    assert pauses == [Duration(3 * SECOND)] * 2
    for earlier, later in pairwise(injects):
        assert earlier.id != later.id
        assert later.after == (f"{later.id}.pause",)


@pytest.mark.parametrize(
    "steps",
    [
        "[{fault: kill, id: a, target: {count: 1}}, {fault: pause, id: b, target: {count: 1}, hold: 1s}]",
        "[{repeat: 2, every: 1s, steps: [{fault: kill, id: a, target: {count: 1}}]}]",
        "[{fault: kill, id: a, target: {count: 1}}, {parallel: [[{wait: 1s}, {fault: pause, target: {count: 1}, hold: 1s}]]}]",
    ],
)
def test_certain_blast_radius_violation_is_rejected(steps: str, golden) -> None:
    """Members that are certain to be under a fault at once are counted before the run, whichever members they will be."""
    assert steps_rejection_message(steps, members=1) == golden
    assert plan_steps(steps, members=2)


@pytest.mark.parametrize(
    "steps",
    [
        "[{fault: kill, id: a, target: {count: 1}, hold: 1s}, {fault: pause, id: b, target: {count: 1}, hold: 1s}]",
        "[{fault: kill, id: a, target: {count: 1}}, {revert: a}, {fault: pause, id: b, target: {count: 1}, hold: 1s}]",
        "[{fault: latency, id: a, target: {count: 1}, with: {delay: 9ms}}, {fault: kill, target: {count: 1}, hold: 1s}]",
        "[{parallel: [{fault: kill, target: {count: 1}, hold: 1s}, [{wait: 5s}, {fault: stop, target: {count: 1}}]]}]",
    ],
)
def test_possible_blast_radius_violation_is_left_to_the_run(steps: str) -> None:
    """Faults that are reverted first, may share a member or may not overlap are checked only at injection time."""
    assert plan_steps(steps, members=1)


def test_impossible_partition_is_rejected_before_the_run(golden) -> None:
    """Planning rejects a partition with too many bridges, with the fault's own message."""
    steps = "[{fault: partition, id: p, target: {count: 1}, with: {bridges: 2}, hold: 1s}]"
    assert steps_rejection_message(steps, members=1) == golden


def test_missing_network_is_rejected_with_a_hint(golden) -> None:
    """Processes on loopback have no links to shape, and the rejection explains how to configure them."""
    lab = parse_test_environment(
        ENVIRONMENT.replace("kind: simulated\n", "kind: process\ncommand: [sleep, '9']\n").partition("simulated:")[0]
    )
    steps = "[{fault: partition, id: p, target: {count: 1}, hold: 1s}]"
    text = scenario_file_text(scenario_text(steps=steps, objectives=OPTIONAL))
    with pytest.raises(CannotRun) as raised:
        make_plan(parse_test_scenarios(text, lab).scenarios[0], lab, capabilities_of(lab), seed=1)
    assert str(raised.value) == golden


def test_plan_with_every_node_type_round_trips() -> None:
    """A plan is written into the record, and must decode unchanged for evaluation."""
    steps = """[{fault: latency, id: slow, target: {role: leader}, with: {delay: 10ms}, hold: 4s,
                 when: {until: one-leader, is: good, timeout: 5s}, ramp: {parameter: delay, to: 40ms, over: 3s}},
                {repeat: 2, every: 4s, jitter: 1s, steps: [{fault: restart, target: {count: 1}}]}]"""
    plan = plan_steps(steps)
    assert decode(encode(plan), Plan) == plan
