"""Tests that a scenario, an environment and a seed give a deterministic plan, or a rejection with all reasons."""

from collections.abc import Callable

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.plan import (
    Capabilities,
    HoldNode,
    InjectNode,
    Plan,
    RevertNode,
    blast_limit,
    capabilities_of,
    choose_targets,
    compile_steps,
    make_plan,
    requested_target_count,
)
from meshkit_chaos.scenario.model import (
    BlastRadius,
    FaultStep,
    ParallelStep,
    RevertStep,
    Scenario,
    Step,
    Target,
    UntilStep,
    WaitStep,
)
from meshkit_chaos.slo import Duration, Objective, Ratio
from meshkit_chaos.slo.json_codec import encode
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    INDICATORS,
    SECOND,
    parse_test_environment,
    parse_test_scenarios,
    plan_for,
    plan_of,
    scenario_file_text,
    scenario_text,
)

NAMES = st.sampled_from([f"node-{number}" for number in range(1, 13)])


def with_target(target: Target, *, fault: str = "kill", members: int | None = 2) -> Scenario:
    """Return a scenario whose only fault has this target, without linting it."""
    scenario = parse_test_scenarios(scenario_file_text()).scenarios[0]
    step = FaultStep(id="it", fault=fault, target=target, hold=Duration(3 * SECOND))
    return msgspec.structs.replace(scenario, steps=(step,), blast_radius=BlastRadius(members=members))


def plan_rejection_message(
    scenario: Scenario, *, capabilities: Callable[[Capabilities], Capabilities] = lambda given_: given_
) -> str:
    lab = parse_test_environment()
    with pytest.raises(CannotRun) as refused:
        make_plan(scenario, lab, capabilities(capabilities_of(lab)), seed=1)
    assert refused.value.exit_code == 2
    return refused.value.message


def shape(plan: Plan) -> list[tuple[str, str, tuple[str, ...]]]:
    return [(type(node).__name__.removesuffix("Node").lower(), node.id, node.after) for node in plan.nodes]


def test_equal_inputs_give_equal_plans() -> None:
    """A plan depends only on its inputs, so equal inputs give equal bytes."""
    assert encode(plan_of(seed=7)) == encode(plan_of(seed=7))
    assert plan_of(seed=7) != plan_of(seed=8)


def test_a_held_fault_is_inject_hold_revert() -> None:
    """A fault with a hold becomes an inject, a hold and a revert node, in sequence."""
    assert shape(plan_of()) == [
        ("inject", "leader-dies", ()),
        ("hold", "leader-dies.hold", ("leader-dies",)),
        ("revert", "leader-dies.revert", ("leader-dies.hold",)),
    ]


def test_a_momentary_fault_is_reverted_at_once() -> None:
    """A restart is over once it is injected, so its revert follows without a hold."""
    plan = plan_of(
        scenario_file_text(scenario_text(steps="[{fault: restart, id: it, target: {count: 1}}, {wait: 1s, id: rest}]"))
    )
    assert shape(plan) == [("inject", "it", ()), ("revert", "it.revert", ("it",)), ("hold", "rest", ("it.revert",))]


def test_branches_begin_together_and_are_waited_for_together() -> None:
    """Parallel branches start after the preceding step, and the next step waits for every branch."""
    branches = "{fault: pause, id: a, target: {names: [node-1]}, hold: 1s}, [{wait: 2s, id: b}, {wait: 3s, id: c}]"
    steps = f"[{{wait: 1s, id: first}}, {{parallel: [{branches}]}}, {{wait: 1s, id: last}}]"
    nodes = {name: after for _, name, after in shape(plan_of(scenario_file_text(scenario_text(steps=steps))))}
    assert nodes["a"] == nodes["b"] == ("first",)
    assert nodes["c"] == ("b",)
    assert nodes["last"] == ("a.revert", "c")


def test_a_revert_step_waits_for_its_injection() -> None:
    """A revert in one branch of a fault in another branch waits for that fault."""
    steps: tuple[Step, ...] = (
        ParallelStep(
            id="both",
            branches=(
                (WaitStep(id="w", wait=Duration(SECOND)), FaultStep(id="it", fault="kill", target=Target(count=1))),
                (RevertStep(id="undo", revert="it"),),
            ),
        ),
    )
    (undo,) = [node for node in compile_steps(steps) if isinstance(node, RevertNode)]
    assert undo.after == ("it",)


def test_revert_without_an_earlier_fault_is_rejected(golden) -> None:
    """A revert that precedes its fault, or names an unknown one, would wait for ever."""
    step = FaultStep(id="it", fault="kill", target=Target(count=1))
    for steps in ((RevertStep(id="undo", revert="it"), step), (step, RevertStep(id="undo", revert="other"))):
        message = plan_rejection_message(msgspec.structs.replace(with_target(Target(count=1)), steps=steps))
        assert message == golden


STEPS = st.recursive(
    st.one_of(
        st.builds(lambda hold: ("fault", hold), st.sampled_from([None, 1, 5])),
        st.just(("wait", 1)),
        st.just(("until", 2)),
    ),
    lambda inner: st.builds(
        lambda branches: ("parallel", branches), st.lists(st.lists(inner, min_size=1, max_size=3), min_size=1, max_size=3)
    ),
    max_leaves=8,
)


def build_step(drawn: object, numbers: list[int]) -> Step:
    assert isinstance(drawn, tuple)
    numbers.append(len(numbers))
    name = f"s{len(numbers)}"
    kind, more = drawn
    if kind == "fault":
        hold = None if more is None else Duration(more * SECOND)
        return FaultStep(id=name, fault="kill", target=Target(names=("node-1",)), hold=hold)
    if kind == "wait":
        return WaitStep(id=name, wait=Duration(SECOND))
    if kind == "until":
        return UntilStep(id=name, until="one-leader", timeout=Duration(SECOND))
    return ParallelStep(id=name, branches=tuple(tuple(build_step(one, numbers) for one in branch) for branch in more))


@given(st.lists(STEPS, min_size=1, max_size=4))
def test_compiled_nodes_are_in_dependency_order(drawn: list[object]) -> None:
    """Every compiled graph is in an executable order, with unique ids and no unknown dependencies."""
    numbers: list[int] = []
    nodes = compile_steps(tuple(build_step(one, numbers) for one in drawn))
    seen: set[str] = set()
    for node in nodes:
        assert set(node.after) <= seen
        assert node.id not in seen
        seen.add(node.id)


@pytest.mark.parametrize(
    ("target", "said"),
    [
        (Target(names=("node-9",)), "there is no member 'node-9' (did you mean 'node-"),
        (Target(role="leadr"), "the environment has no role 'leadr' (did you mean 'leader'?)"),
        (Target(not_role="follower"), "the environment has no role 'follower'"),
        (Target(count=3), "3 members exceed the blast radius of 2"),
        (Target(share=Ratio(1.0)), "3 members exceed the blast radius of 2"),
    ],
)
def test_impossible_target_is_rejected(target: Target, said: str) -> None:
    """An unknown member or role is rejected with a suggestion, and so is a target that exceeds the blast radius."""
    assert said in plan_rejection_message(with_target(target))


def test_missing_action_is_rejected(golden) -> None:
    """If the environment lacks an action that the fault or its undo needs, the rejection names that action."""
    lacking = plan_rejection_message(
        with_target(Target(count=1), fault="pause"),
        capabilities=lambda had: msgspec.structs.replace(had, levers=("kill", "start", "pause")),
    )
    assert lacking == golden


def test_all_reasons_come_at_once() -> None:
    """A rejection lists every reason, not only the first."""
    scenario = msgspec.structs.replace(
        with_target(Target(count=1)),
        steps=(
            FaultStep(id="a", fault="kil", target=Target(count=1)),
            FaultStep(id="b", fault="kill", target=Target(role="leadr", names=("nod-1",))),
        ),
    )
    message = plan_rejection_message(scenario)
    for part in ("no fault 'kil'", "no role 'leadr'", "no member 'nod-1'"):
        assert part in message


def test_metric_indicators_without_a_metrics_source_are_rejected(golden) -> None:
    """Indicators that read metrics cannot be measured if the environment has no ``metrics`` section."""
    lab = msgspec.structs.replace(parse_test_environment(), metrics=None)
    with pytest.raises(CannotRun) as raised:
        make_plan(parse_test_scenarios(scenario_file_text()).scenarios[0], lab, capabilities_of(lab), seed=1)
    assert str(raised.value) == golden


@given(st.lists(NAMES, min_size=1, max_size=12, unique=True), st.integers(0, 12), st.integers(0, 2**63 - 1))
def test_choose_targets_returns_the_requested_count(candidates: list[str], count: int, seed: int) -> None:
    """The choice has the requested size and the declared order, and is the same for the same seed and node."""
    drawn = choose_targets(tuple(candidates), count=count, seed=seed, node="it")
    assert len(drawn) == min(count, len(candidates))
    assert list(drawn) == [name for name in candidates if name in drawn]
    assert drawn == choose_targets(tuple(candidates), count=count, seed=seed, node="it")


@given(st.permutations([f"node-{number}" for number in range(1, 8)]), st.integers(0, 1000))
def test_target_choice_does_not_depend_on_the_order(candidates: list[str], seed: int) -> None:
    """Only the names and the seed determine which members are chosen."""
    assert set(choose_targets(tuple(candidates), count=3, seed=seed, node="it")) == set(
        choose_targets(tuple(sorted(candidates)), count=3, seed=seed, node="it")
    )


def test_seeds_reach_every_member() -> None:
    """Over many seeds, every member is chosen at least once."""
    members = ("node-1", "node-2", "node-3")
    assert {choose_targets(members, count=1, seed=seed, node="it")[0] for seed in range(50)} == set(members)


@pytest.mark.parametrize(
    ("share", "of", "expected"),
    [
        (0.3, 3, 1),
        (0.34, 3, 2),
        (1 / 3, 3, 1),
        (0.5, 4, 2),
        (0.1, 10, 1),
        (0.7, 10, 7),
        (0.29, 100, 29),
        (1.0, 5, 5),
        (0.01, 5, 1),
    ],
)
def test_a_share_is_rounded_up(share: float, of: int, expected: int) -> None:
    """A share of the candidates is rounded up, without floating-point error adding a member."""
    assert requested_target_count(Target(share=Ratio(share)), of) == expected


@pytest.mark.parametrize(
    ("radius", "members", "expected"),
    [
        (BlastRadius(), 1, 1),
        (BlastRadius(), 3, 1),
        (BlastRadius(), 5, 2),
        (BlastRadius(members=2), 5, 2),
        (BlastRadius(share=Ratio(0.29)), 100, 29),
        (BlastRadius(share=Ratio(0.5)), 3, 1),
        (BlastRadius(members=3, share=Ratio(0.2)), 10, 2),
    ],
)
def test_blast_radius_defaults_to_a_minority(radius: BlastRadius, members: int, expected: int) -> None:
    """The default is a minority of at least one. A share is rounded down, and the smaller of two limits applies."""
    assert blast_limit(radius, members) == expected


def test_deadline_is_after_the_planned_revert() -> None:
    """The deadline allows for the hold, the slowest actions and the rollback, so a punctual run is never cut off."""
    (inject,) = [node for node in plan_of().nodes if isinstance(node, InjectNode)]
    (hold,) = [node for node in plan_of().nodes if isinstance(node, HoldNode)]
    assert inject.deadline > hold.lasting + Duration(5 * SECOND)
    longer = plan_of(scenario_file_text(scenario_text(steps="[{fault: kill, id: it, target: {count: 1}, hold: 33s}]")))
    (slow,) = [node for node in longer.nodes if isinstance(node, InjectNode)]
    assert slow.deadline - inject.deadline == Duration(30 * SECOND)


def test_deadline_of_a_fault_without_revert_covers_the_observation() -> None:
    """The deadline of a fault that only the rollback reverts is after everything that is observed while it is active."""
    plan = plan_of(
        scenario_file_text(
            scenario_text(
                steps="[{fault: kill, id: it, target: {count: 1}}]", objectives="[{converge: one-leader, within: 40s}]"
            )
        )
    )
    (inject,) = [node for node in plan.nodes if isinstance(node, InjectNode)]
    assert inject.deadline > Duration(41 * SECOND)


def test_run_limit_covers_everything_that_takes_time() -> None:
    """The limit covers prerequisites, the timeout, every revert and verification, so the watchdog ends no punctual run."""
    short = plan_of()
    waits = "prerequisites: [{indicator: one-leader, within: 50s}, {check: {tcp: {address: 'h:1'}}, within: 40s}]"
    with_waits = plan_of(scenario_file_text(scenario_text(more=waits)))
    assert with_waits.limit - short.limit == Duration(90 * SECOND)
    several = plan_of(
        scenario_file_text(
            scenario_text(
                steps="[{fault: kill, id: a, target: {names: [node-1]}}, {fault: pause, id: b, target: {names: [node-2]}}]",
                more="blast_radius: {members: 2}",
            )
        )
    )
    assert several.limit - short.limit == short.scenario.rollback.within


def test_the_environments_ready_time_counts() -> None:
    """A system that starts slowly gets later deadlines."""
    ready = ENVIRONMENT + "\nready: {tcp: {address: '${member.host}:${member.port.client}'}, within: 30s}\n"
    slow, quick = plan_of(environment=ready), plan_of()
    assert slow.limit > quick.limit
    assert slow.nodes[0].deadline > quick.nodes[0].deadline  # type: ignore[union-attr]  # the first node injects


def test_plan_contains_its_inputs() -> None:
    """A plan contains the scenario, environment, capabilities and seed, so a record needs nothing else."""
    lab = parse_test_environment()
    scenario = parse_test_scenarios(scenario_file_text(indicators=INDICATORS)).scenarios[0]
    plan = plan_for(scenario, lab, seed=3)
    assert (plan.scenario, plan.environment, plan.seed) == (scenario, lab, 3)
    assert plan.capabilities.members == ("node-1", "node-2", "node-3")
    assert msgspec.json.decode(msgspec.json.encode(plan.capabilities), type=Capabilities) == plan.capabilities


def test_drain_is_rejected_if_the_environment_does_not_define_it(golden) -> None:
    """``drain: first`` requires ``drain`` in an environment of real members. A simulated system has nothing to drain."""
    steps = "[{fault: stop, id: it, target: {role: leader}, with: {drain: first}, hold: 2s}]"
    plan_of(scenario_file_text(scenario_text(steps=steps)))
    real = ENVIRONMENT.replace("kind: simulated", "kind: process\ncommand: [mesh]").partition("simulated: {")[0]
    with pytest.raises(CannotRun) as raised:
        plan_of(scenario_file_text(scenario_text(steps=steps)), environment=real)
    assert str(raised.value) == golden
    plan_of(scenario_file_text(scenario_text(steps=steps)), environment=real + "drain: {http: {url: http://mesh/drain}}\n")


def test_the_plan_names_the_outages_that_a_stay_objective_tolerates() -> None:
    """Otherwise it would read as if no outage were allowed."""
    stay = Objective(id="writes", form="stay", indicator="writes", during="hold", tolerate=Duration.parse("2s"))
    assert "not counting outages of up to 2s" in stay.type.describe(stay)
