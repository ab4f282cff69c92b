"""Runs scenario tests against the demo's scenarios."""

from pathlib import Path

from meshkit_chaos.run.scenario_tests.runner import (
    ScenarioTestResult,
    run_scenario_test,
)
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.scenario.model import ScenarioFile
from meshkit_chaos.scenario.testing.loading import load_tests, scenarios_under_test
from tests.support.paths import ROOT

DEMO = ROOT / "src/meshkit_chaos/demo"


def load_demo_environment() -> EnvironmentDescription:
    loaded = load_environment((DEMO / "etcd-lab.yaml").read_bytes(), path="etcd-lab.yaml")
    assert loaded.value is not None
    return loaded.value


def load_demo_scenarios() -> ScenarioFile:
    loaded = load_scenarios(
        (DEMO / "chaos-scenarios.yaml").read_bytes(), path="chaos-scenarios.yaml", environment=load_demo_environment()
    )
    assert loaded.value is not None
    return loaded.value


def run_inline_test(folder: Path, test: str, file: ScenarioFile | None = None) -> ScenarioTestResult:
    """Run one scenario test, given as an item of ``tests``."""
    about = file or load_demo_scenarios()
    document = f"version: 1\nscenarios: here\ntests:\n  - {test}\n"
    loaded = load_tests(document.encode(), path="t.yaml", scenarios=about, environment=load_demo_environment())
    assert loaded.value is not None, loaded.problems
    one = loaded.value.tests[0]
    return run_scenario_test(
        one, scenarios_under_test(one, about.scenarios)[0], load_demo_environment(), folder=folder / "run", base=folder
    )


KILLED = "scenario: leader-killed"
