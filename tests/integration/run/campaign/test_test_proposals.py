"""Tests proposed scenario tests: each one passes, and none is proposed if no simulated behaviour fits."""

from pathlib import Path

import pytest

from meshkit_chaos.run.scenario_tests.proposals import propose_tests
from meshkit_chaos.run.scenario_tests.runner import find_untested_objectives, run_scenario_test
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.testing.loading import load_tests
from tests.support.paths import ROOT
from tests.support.thoroughness import sample_cases

DEMO = ROOT / "src/meshkit_chaos/demo"


def load_demo_environment() -> EnvironmentDescription:
    loaded = load_environment((DEMO / "etcd-lab.yaml").read_bytes(), path="etcd-lab.yaml")
    assert loaded.value is not None
    return loaded.value


def load_demo_scenario(name: str) -> Scenario:
    loaded = load_scenarios((DEMO / "chaos-scenarios.yaml").read_bytes(), path="x.yaml", environment=load_demo_environment())
    assert loaded.value is not None
    return next(scenario for scenario in loaded.value.scenarios if scenario.id == name)


def make_scenario(indicator: str, objective: str) -> Scenario:
    text = f"""version: 1
indicators:
  a: {indicator}
scenarios:
  - id: x
    title: x
    steady_state: {{for: 1s, indicators: [a]}}
    steps: [{{fault: kill, target: {{role: leader}}, hold: 3s}}]
    objectives: [{objective}]
"""
    loaded = load_scenarios(text.encode(), path="x.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value.scenarios[0]


@pytest.mark.parametrize("name", sample_cases(["leader-killed", "leader-paused", "majority-killed"]))
def test_proposed_tests_pass(tmp_path: Path, name: str) -> None:
    """The tests proposed for the demo's scenarios pass, and make every objective fail that can fail."""
    scenario = load_demo_scenario(name)
    proposal = propose_tests(scenario, load_demo_environment(), folder=tmp_path / "tried")
    assert not proposal.obstacle
    items = "".join(f"  {line}\n" for item in proposal.tests for line in item.splitlines())
    loaded = load_tests(
        f"version: 1\nscenarios: x\ntests:\n{items}".encode(), path="t.yaml", environment=load_demo_environment()
    )
    assert loaded.value is not None, loaded.problems
    results = [
        run_scenario_test(test, scenario, load_demo_environment(), folder=tmp_path / str(number), base=tmp_path)
        for number, test in enumerate(loaded.value.tests)
    ]
    assert [result.differences for result in results] == [()] * len(results)
    assert tuple(found.objective for found in find_untested_objectives([scenario], results)) == proposal.never_failed


def test_no_tests_are_proposed_if_the_scenario_never_passes(tmp_path: Path) -> None:
    """A scenario that passes under none of the tried behaviours gets no tests."""
    proposal = propose_tests(load_demo_scenario("leader-back-in-half-a-second"), load_demo_environment(), folder=tmp_path)
    assert not proposal.obstacle
    blind = propose_tests(
        make_scenario("{promql: max(up), good: '== 1'}", "{converge: a, within: 5s}"),
        load_demo_environment(),
        folder=tmp_path / "b",
    )
    assert (blind.tests, blind.never_failed) == ((), ("converge-a",))
    assert blind.obstacle


def test_shared_series_are_not_repeated_in_proposals(tmp_path: Path) -> None:
    """Series that the test file defines for all tests are left out of the proposed ones."""
    scenario = make_scenario("{promql: sum(mesh_a), good: '== 3'}", "{converge: a, within: 5s}")
    proposal = propose_tests(scenario, load_demo_environment(), folder=tmp_path / "a")
    assert all("mesh_a" in test for test in proposal.tests)
    assert len(proposal.tests) == 2
    shared = {"series": {"mesh_a": {"good": 3, "bad": 0}}}
    given = propose_tests(scenario, load_demo_environment(), folder=tmp_path / "b", shared=shared)
    assert len(given.tests) == 2
    assert not any("mesh_a" in test for test in given.tests)


@pytest.mark.parametrize("alert", ["queue_length > 100", "my_ready == 0"])
def test_tests_are_proposed_for_an_alert(alert: str, tmp_path: Path) -> None:
    """The proposed values lie on both sides of the alert's comparison."""
    proposal = propose_tests(
        make_scenario(f"{{alert: '{alert}'}}", "{converge: a, within: 5s}"), load_demo_environment(), folder=tmp_path
    )
    assert not proposal.obstacle
    assert not proposal.never_failed
