"""Tests the text and JUnit output of scenario tests: nothing is lost, and no name can break either format."""

import xml.etree.ElementTree as ET

from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.run.scenario_tests.output import (
    ScenarioTestReport,
    format_test_results,
    results_to_json,
    results_to_junit,
)
from meshkit_chaos.run.scenario_tests.runner import ScenarioTestResult, UntestedObjective
from meshkit_chaos.scenario.testing.model import ExpectedResult, ScenarioTest, World
from meshkit_chaos.verdict.model import Verdict

VERDICT = Verdict(run="r", scenario="s", title="t", verdict="pass", outcome="completed", environment="clean", findings=())


def make_test_result(name: str = "a test", *differences: str) -> ScenarioTestResult:
    test = ScenarioTest(name=name, scenario="s", world=World(), record=None, expected=ExpectedResult(verdict="pass"), line=7)
    return ScenarioTestResult(test=test, scenario="s", verdict=VERDICT, differences=differences)


def make_test_report(
    *results: ScenarioTestResult, untested: tuple[UntestedObjective, ...] = (), strict: bool = False
) -> ScenarioTestReport:
    return ScenarioTestReport(path="x.test.yaml", results=results, untested=untested, objectives=3, strict=strict)


def test_text_lists_every_test_and_difference(golden) -> None:
    """Every test has a line with its differences below it, and the totals are correct."""
    printed = format_test_results(
        make_test_report(
            make_test_result(), make_test_result("b", "one", "two"), untested=(UntestedObjective(scenario="s", objective="o"),)
        )
    )
    assert printed.splitlines() == golden


def test_untested_objective_fails_only_in_strict_mode() -> None:
    """An objective that no test makes fail is a failure only in strict mode."""
    missing = (UntestedObjective(scenario="s", objective="o"),)
    assert make_test_report(make_test_result(), untested=missing).ok
    strict = make_test_report(make_test_result(), untested=missing, strict=True)
    assert not strict.ok
    assert "✗ s  o" in format_test_results(strict)
    assert results_to_json(strict)["never_failed"] == [{"scenario": "s", "objective": "o"}]


@given(st.text(max_size=60), st.text(min_size=1, max_size=60))
def test_no_name_breaks_a_format(name: str, difference: str) -> None:
    """For any test name, the text keeps its line count and the XML parses with the right number of cases."""
    one = make_test_report(
        make_test_result(name or "x", difference),
        make_test_result(),
        untested=(UntestedObjective(scenario=name, objective=name),),
    )
    assert len(format_test_results(one).splitlines()) == 7
    root = ET.fromstring(results_to_junit((one, one)))
    assert len(list(root.iter("testcase"))) == 6
    assert (root.get("tests"), root.get("failures")) == ("6", "2")
