"""Tests the verdict that each simulated behaviour gives, for the demo's scenarios and for systems with other metrics."""

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.run.scenario_tests.runner import (
    describe_mismatches,
    find_untested_objectives,
)
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.model import ScenarioFile
from meshkit_chaos.scenario.testing.model import ExpectedResult
from meshkit_chaos.verdict.model import Verdict
from tests.support.run.campaign.demo_scenario_tests import (
    DEMO,
    KILLED,
    load_demo_environment,
    load_demo_scenarios,
    run_inline_test,
)
from tests.support.thoroughness import examples, sample_cases

SHARDS = """version: 1
indicators:
  shards: {promql: 'sum(mesh_shards{state="ok"})', good: "== 12"}
  errors: {promql: 'sum(rate(mesh_errors_total[1s]))', good: "<= 1"}
  lost: {promql: mesh_lost_total, kind: event}
  coordinators: {promql: sum(mesh_is_coordinator), good: "== 1"}
  exporters: {promql: count(mesh_up_nodes), good: ">= 2"}
  alive:
    probe: {tcp: {address: "${member.host}:1"}, every: 100ms, need: all}
scenarios:
  - id: member-killed
    title: Shards move
    steady_state: {for: 1s, indicators: [STEADY]}
    steps: [{fault: kill, target: {names: [etcd-3]}, hold: 2s}]
    objectives: [OBJECTIVE]
"""


def load_shard_scenarios(steady: str, objective: str, *, member: str = "etcd-3") -> ScenarioFile:
    text = SHARDS.replace("STEADY", steady).replace("OBJECTIVE", objective).replace("etcd-3", member)
    loaded = load_scenarios(text.encode(), path="mesh.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value


SERIES = "{series: {'mesh_shards{state=\"ok\"}': {good: 12, bad: 9}}, out of order: {for: %s}}"
METRICS = {
    "a series that follows": ("shards", "{converge: shards, within: 3s}", SERIES % "1s", "pass"),
    "a series that follows too long": ("shards", "{converge: shards, within: 3s}", SERIES % "5s", "fail"),
    "steps": (
        "shards",
        "{converge: shards, within: 3s}",
        "{series: {'mesh_shards{state=\"ok\"}': {good: 12, steps: {0s: 9, 1s: 11, 2s: 12}}}}",
        "pass",
    ),
    "steps with a hole at the end": (
        "shards",
        "{converge: shards, within: 3s}",
        "{series: {'mesh_shards{state=\"ok\"}': {good: 12, steps: {0s: 9, 2s: absent}}}}",
        "inconclusive",
    ),
    "steps that end in NaN": (
        "shards",
        "{converge: shards, within: 3s}",
        "{series: {'mesh_shards{state=\"ok\"}': {good: 12, steps: {0s: 9, 2s: NaN}}}}",
        "inconclusive",
    ),
    "a counter's rate": (
        "errors",
        "{converge: errors, within: 4s}",
        "{series: {mesh_errors_total: {rises: {good: 0, bad: 50}}}, out of order: {for: 1s}}",
        "pass",
    ),
    "a counter's rate, too long": (
        "errors",
        "{converge: errors, within: 4s}",
        "{series: {mesh_errors_total: {rises: {good: 0, bad: 50}}}, out of order: {for: 7s}}",
        "fail",
    ),
    "events": (
        "lost",
        "{converge: lost, within: 4s}",
        "{series: {mesh_lost_total: {rises: {good: 0, bad: 50}}}, out of order: {for: 2s}}",
        "pass",
    ),
    "events that go on": (
        "lost",
        "{converge: lost, within: 4s}",
        "{series: {mesh_lost_total: {rises: {good: 0, bad: 50}}}, out of order: {for: 7s}}",
        "fail",
    ),
    "who leads, under another name": (
        "coordinators",
        "{stay: coordinators, during: hold}",
        "{series: {mesh_is_coordinator: {leader: 1, others: 0}}}",
        "pass",
    ),
    "who leads, out of order": (
        "coordinators",
        "{stay: coordinators, during: hold}",
        "{series: {mesh_is_coordinator: {leader: 1, others: 0}}, out of order: {for: 1s}}",
        "fail",
    ),
    "every member": (
        "exporters",
        "{stay: exporters, during: hold}",
        "{series: {mesh_up_nodes: {good: 1, bad: 1, by: each}}}",
        "pass",
    ),
    "every member but a dead one": (
        "exporters",
        "{stay: exporters, during: hold}",
        "{series: {mesh_up_nodes: {good: 1, bad: 1, by: each}}, member dies: {at: 0s}}",
        "{objectives: {stay-exporters: inconclusive}}",
    ),
    "a probe of the member itself": ("alive", "{recover: alive, within: 4s}", "{out of order: {from: 3s}}", "pass"),
    "a probe that needs the mesh": (
        "alive",
        "{recover: alive, within: 4s}",
        "{out of order: {from: 3s}, probes: {alive: mesh}}",
        "fail",
    ),
}


@pytest.mark.parametrize("case", sample_cases(METRICS))
def test_any_metric_can_be_simulated(tmp_path: Path, case: str) -> None:
    """A system's own metrics are simulated with ``series``, and its scenarios pass and fail accordingly."""
    steady, objective, world, expected = METRICS[case]
    file = load_shard_scenarios(steady, objective)
    result = run_inline_test(tmp_path, f"{{world: {world}, expect: {expected}}}", file)
    assert result.differences == ()


@settings(max_examples=examples(15), deadline=None)
@given(back=st.integers(min_value=4, max_value=90))
def test_a_leader_that_is_too_late_never_passes(tmp_path_factory: pytest.TempPathFactory, back: int) -> None:
    """The interval contains the simulated recovery time. A time over the limit never passes, and one well under it does."""
    folder = tmp_path_factory.mktemp("law")
    world = f"{{leader back after: {back * 100}ms}}"
    result = run_inline_test(folder, f"{{scenario: leader-killed, world: {world}, expect: pass}}")
    finding = next(found for found in result.verdict.findings if found.id == "converge-one-leader")
    assert finding.measured is not None
    assert finding.measured.hi is not None
    assert finding.measured.lo <= back * 10**8 <= finding.measured.hi
    assert finding.verdict != "pass" or back <= 50
    assert finding.verdict == "pass" or back > 47


def test_a_scenario_that_cannot_run_is_not_run(tmp_path: Path) -> None:
    """A scenario that planning rejects is reported as ``not-run``, and a test can expect that."""
    file = load_shard_scenarios("shards", "{converge: shards, within: 3s}", member="nobody")
    result = run_inline_test(
        tmp_path, "{world: {series: {'mesh_shards{state=\"ok\"}': {good: 12, bad: 9}}}, expect: not-run}", file
    )
    assert result.ok


def test_recorded_run_is_evaluated_with_current_limits(tmp_path: Path) -> None:
    """A recorded run that passed fails once the limit is lower than what was measured."""
    assert run_inline_test(tmp_path, f"{{{KILLED}, world: {{leader back after: 3s}}, expect: pass}}").ok
    stricter = (
        (DEMO / "chaos-scenarios.yaml")
        .read_text("utf-8")
        .replace("{converge: one-leader, within: 5s}", "{converge: one-leader, within: 2s}")
    )
    file = load_scenarios(stricter.encode(), path="stricter.yaml", environment=load_demo_environment()).value
    again = run_inline_test(
        tmp_path, f"{{record: run, {KILLED}, expect: {{verdict: fail, objective: converge-one-leader}}}}", file
    )
    assert again.differences == ()
    assert again.verdict.what_if


def test_every_mismatch_is_described(golden) -> None:
    """Each unmet expectation is described separately, with the actual value."""
    verdict = Verdict(
        run="r", scenario="s", title="t", verdict="inconclusive", outcome="completed", environment="clean", findings=()
    )
    expected = ExpectedResult(
        verdict="fail", environment="dirty", outcome="aborted", blamed=("a",), objectives={"b": "pass"}, says="leader"
    )
    mismatches = list(describe_mismatches(expected, verdict))
    assert mismatches == golden


def test_objective_counts_as_tested_only_by_a_passing_test(tmp_path: Path) -> None:
    """A test with an unexpected result proves nothing, so its failing objective remains untested."""
    good = run_inline_test(tmp_path / "a", f"{{{KILLED}, world: {{leader back after: 9s}}, expect: fail}}")
    bad = run_inline_test(tmp_path / "b", f"{{{KILLED}, world: {{leader back after: 9s}}, expect: pass}}")
    scenario = load_demo_scenarios().scenarios[:1]
    assert [found.objective for found in find_untested_objectives(scenario, [good])] == ["recover-one-leader", "stay-writes"]
    assert len(find_untested_objectives(scenario, [bad])) == 4
