"""Tests for the JUnit report, using an independent parser and property tests."""

from xml.etree import ElementTree as ET

from hypothesis import given, settings
from junitparser import Error, Failure, JUnitXml
from msgspec import structs

from meshkit_chaos.report.data import run_durations
from meshkit_chaos.report.junit import junit_xml
from meshkit_chaos.verdict.model import Finding, InvocationVerdict, Repetition
from tests.support.golden_files import check_golden
from tests.support.paths import SUPPORT
from tests.support.report import report_builder as build
from tests.support.report.report_strategies import invocations
from tests.support.thoroughness import examples


def parse_junit(invocation: InvocationVerdict) -> JUnitXml:
    return JUnitXml.fromstring(junit_xml(invocation))


def find_problem_cases(invocation: InvocationVerdict) -> dict[str, list[str]]:
    """Return every case that did not pass, with its JUnit result types."""
    return {
        f"{suite.name} / {case.name}": [type(result).__name__ for result in case.result]
        for suite in parse_junit(invocation)
        for case in suite
        if case.result
    }


def test_the_mixed_invocation_is_written_as_in_the_golden_file() -> None:
    """An invocation with one of each verdict and real durations matches the golden file."""
    report = build.mixed_invocation()
    check_golden(SUPPORT / "report/golden/junit.xml", junit_xml(report.invocation, durations=run_durations(report.runs)))


def test_junit_counts_match_the_cases() -> None:
    """The total counts of tests, failures and errors match the cases that an independent parser finds."""
    whole = parse_junit(build.mixed_invocation().invocation)
    cases = [case for suite in whole for case in suite]
    assert whole.tests == len(cases)
    assert whole.failures == sum(isinstance(result, Failure) for case in cases for result in case.result) == 1
    assert whole.errors == sum(isinstance(result, Error) for case in cases for result in case.result) == 3


def test_missed_objective_is_failure_and_other_problems_are_errors() -> None:
    """Fail becomes failure; inconclusive, dirty and not run become errors."""
    assert find_problem_cases(build.mixed_invocation().invocation) == {
        "leader-killed-under-load / objective: leader-returns": ["Failure"],
        "leader-paused / objective: latency-recovers": ["Error"],
        "leader-paused / environment": ["Error"],
        "shard-split / outcome": ["Error"],
    }


def test_a_pass_has_no_failure_and_no_error() -> None:
    """A passing invocation is green, and an informational miss is only mentioned."""
    document = junit_xml(build.passing_invocation().invocation)
    assert find_problem_cases(build.passing_invocation().invocation) == {}
    assert b"informational, does not affect the verdict: few-failures: fail" in document


def test_times_are_those_of_the_runs() -> None:
    """A suite's time is that of its runs, and is attached to the outcome case."""
    report = build.passing_invocation()
    root = ET.fromstring(junit_xml(report.invocation, durations=run_durations(report.runs)))
    assert root.get("time") == "21.400"
    assert [case.get("time") for case in root.iter("testcase") if case.get("name") == "outcome"] == ["21.400"]


def test_an_empty_invocation_is_an_error() -> None:
    """An invocation that evaluated nothing gives a suite with one error, not an empty green report."""
    empty = InvocationVerdict(
        invocation="x", verdict="inconclusive", environment="untouched", sentence="nothing", subject={}, scenarios=(), runs=()
    )
    assert find_problem_cases(empty) == {"invocation / nothing was judged": ["Error"]}


def test_an_announced_run_without_a_result_is_an_error() -> None:
    """An announced run without a verdict gets its own error case."""
    report = build.passing_invocation().invocation
    lost = structs.replace(report.scenarios[0], runs=(*report.scenarios[0].runs, "01LOST"))
    found = find_problem_cases(structs.replace(report, scenarios=(lost,)))
    assert found == {"leader-killed / announced runs": ["Error"]}


def test_repeats_are_one_case_and_the_plan_decides() -> None:
    """Repeats that pass overall give one green case, which still mentions the failed run."""
    base = build.passing_invocation()
    bad = build.failing_run("01JD0000000000000000000009", "leader-killed").verdict
    joined = structs.replace(base.invocation.scenarios[0], runs=(base.runs[0].verdict.run, bad.run), flaky=True)
    invocation = structs.replace(base.invocation, scenarios=(joined,), runs=(base.runs[0].verdict, bad))
    assert find_problem_cases(invocation) == {}
    cases = [case for suite in parse_junit(invocation) for case in suite if case.name == "objective: leader-returns"]
    assert len(cases) == 1
    assert "fail [6.93–7.19 s, limit 5 s]" in (cases[0].system_out or "")


def test_a_broken_assumption_is_an_error_of_its_own_name() -> None:
    """A fault that did not take effect is an error case named after that assumption."""
    base = build.passing_invocation()
    broken = Finding(about="assumption", id="fault-bit", verdict="invalid", sentence="the same process is still running")
    run = structs.replace(base.runs[0].verdict, verdict="invalid", findings=(broken,))
    scenario = structs.replace(base.invocation.scenarios[0], verdict="invalid", objectives={})
    found = find_problem_cases(structs.replace(base.invocation, verdict="inconclusive", scenarios=(scenario,), runs=(run,)))
    assert found == {"leader-killed / assumption: fault-bit": ["Error"]}


def test_an_objective_that_rests_on_a_broken_assumption_says_which() -> None:
    """An objective whose own finding passed is still an error, with the broken assumption as its message."""
    base = build.passing_invocation()
    broken = Finding(about="assumption", id="fault-bit", verdict="invalid", sentence="the same process is still running")
    verdict = base.runs[0].verdict
    run = structs.replace(verdict, verdict="invalid", findings=(*verdict.findings, broken))
    scenario = structs.replace(base.invocation.scenarios[0], verdict="invalid", objectives={"leader-returns": "invalid"})
    document = junit_xml(structs.replace(base.invocation, verdict="inconclusive", scenarios=(scenario,), runs=(run,)))
    assert b'<error message="leader-returns is invalid: the same process is still running"' in document


def test_an_objective_without_any_finding_is_never_green() -> None:
    """An objective without a finding is an error, even if the scenario's summary calls it a pass."""
    base = build.passing_invocation().invocation
    ghost = structs.replace(base.scenarios[0], objectives={"ghost": "pass"})
    assert find_problem_cases(structs.replace(base, scenarios=(ghost,))) == {"leader-killed / objective: ghost": ["Error"]}


@settings(deadline=None, max_examples=examples(150))
@given(invocations())
def test_any_invocation_gives_a_consistent_report(invocation: InvocationVerdict) -> None:
    """The XML is well-formed, skips nothing, has unique names and correct counts, and is red unless the verdict is a pass."""
    root = ET.fromstring(junit_xml(invocation))
    assert not list(root.iter("skipped"))
    bad_suites = 0
    for suite in root.iter("testsuite"):
        names = [case.get("name") for case in suite.findall("testcase")]
        assert len(names) == len(set(names)) == int(suite.get("tests", "-1")) > 0
        assert len(suite.findall("testcase/failure")) == int(suite.get("failures", "-1"))
        assert len(suite.findall("testcase/error")) == int(suite.get("errors", "-1"))
        bad_suites += bool(suite.findall("testcase/failure") or suite.findall("testcase/error"))
    for key in ("tests", "failures", "errors"):
        assert int(root.get(key, "-1")) == sum(int(suite.get(key, "0")) for suite in root)
    worse = sum(repetition.verdict != "pass" for repetition in invocation.scenarios)
    assert bad_suites >= worse
    if invocation.verdict != "pass" or invocation.environment == "dirty" or not invocation.scenarios:
        assert bad_suites


@settings(deadline=None, max_examples=examples(60))
@given(invocations())
def test_every_failure_says_all_in_its_first_line(invocation: InvocationVerdict) -> None:
    """A failure's message is one non-empty line, and its text starts with that message."""
    for case in ET.fromstring(junit_xml(invocation)).iter("testcase"):
        for problem in (*case.findall("failure"), *case.findall("error")):
            message = problem.get("message") or ""
            assert message
            assert "\n" not in message
            assert (problem.text or "").startswith(message)


def test_names_hold_no_measured_number() -> None:
    """An objective's case has the same name whatever its measured time."""
    good = {case.name for suite in parse_junit(build.passing_invocation().invocation) for case in suite}
    slow = build.failing_run("01JD0000000000000000000001", "leader-killed")
    scenario = Repetition(
        scenario="leader-killed", title="t", verdict="fail", sentence="s", runs=(slow.verdict.run,), objectives={}
    )
    invocation = structs.replace(
        build.passing_invocation().invocation, verdict="fail", scenarios=(scenario,), runs=(slow.verdict,)
    )
    assert {case.name for suite in parse_junit(invocation) for case in suite} == good
