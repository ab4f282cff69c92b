"""The results of scenario tests as terminal text, JSON and JUnit XML.

The reports also list the key objectives that no test makes fail. Case names contain no measured values, so CI can track a case
over time.
"""

from collections.abc import Iterator
from typing import Any

from msgspec import Struct

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.report.junit_writer import Case, CaseProblem, Suite, render_junit
from meshkit_chaos.run.scenario_tests.runner import OffsetSweep, ScenarioTestResult, UntestedObjective, deciding_sentence
from meshkit_chaos.slo.json_codec import to_plain_data

_UNTESTED_SUITE = "objectives that no test makes fail"


class ScenarioTestReport(Struct, frozen=True, kw_only=True):
    """The results of all scenario tests in one file. If ``strict``, an objective that no test makes fail is a failure."""

    path: str
    results: tuple[ScenarioTestResult, ...]
    untested: tuple[UntestedObjective, ...]
    objectives: int
    strict: bool

    @property
    def ok(self) -> bool:
        """Whether all tests passed and, in strict mode, every objective was seen to fail."""
        return all(result.ok for result in self.results) and not (self.strict and self.untested)


def format_test_results(report: ScenarioTestReport) -> str:
    """Format scenario test results as text: each test with its differences, the untested objectives, and a summary."""
    names = [*(result.scenario for result in report.results), *(found.scenario for found in report.untested)]
    width = max(map(len, names), default=0)
    lines = [one_line(report.path)]
    for result in report.results:
        lines.append(f"  {'✓' if result.ok else '✗'} {one_line(result.scenario):<{width}}  {one_line(result.test.name)}")
        lines += [f"      line {result.test.line}: {one_line(difference)}" for difference in result.differences]
        lines += [f"      {one_line(line)}" for line in _describe_sweep(result.sweep)] if result.sweep is not None else []
    if report.untested:
        word = "✗" if report.strict else "!"
        lines.append("  No test makes these objectives fail, so they may be unable to fail:")
        lines += [f"  {word} {one_line(found.scenario):<{width}}  {one_line(found.objective)}" for found in report.untested]
    lines.append(_format_summary(report))
    return "\n".join(lines) + "\n"


def _describe_sweep(sweep: OffsetSweep) -> Iterator[str]:
    """Yield the summary of a scenario test that was repeated at evenly spaced injection times (a sweep).

    If some of them fail, also yield how many real runs would be needed to detect that failure.
    """
    yield sweep.describe()
    if (runs := sweep.runs_to_find_failure()) is not None:
        yield f"with `spread: {sweep.cycle}`, {format_count(runs, 'run')} would detect this with a probability of 95 %"


def _format_summary(report: ScenarioTestReport) -> str:
    """Return the last line of a scenario test report: the test counts, and how many objectives were seen to fail."""
    failed = sum(not result.ok for result in report.results)
    status = f"{failed} with an unexpected result" if failed else "all as expected"
    covered = report.objectives - len(report.untested)
    tests, objectives = format_count(len(report.results), "test"), format_count(report.objectives, "objective")
    return f"{tests}, {status}; {covered} of {objectives} shown to be able to fail"


def results_to_json(report: ScenarioTestReport) -> dict[str, Any]:
    return {
        "schema": 1,
        "file": report.path,
        "ok": report.ok,
        "strict": report.strict,
        "tests": [_result_to_json(result) for result in report.results],
        "never_failed": [{"scenario": found.scenario, "objective": found.objective} for found in report.untested],
    }


def _result_to_json(result: ScenarioTestResult) -> dict[str, Any]:
    """Convert one scenario test's result to JSON values, with the expected and the actual (``seen``) outcome."""
    verdict = result.verdict
    sweep = {"moments": _sweep_to_json(result.sweep)} if result.sweep is not None else {}
    return {
        **sweep,
        "scenario": result.scenario,
        "name": result.test.name,
        "line": result.test.line,
        "ok": result.ok,
        "differences": list(result.differences),
        "expected": {key: value for key, value in to_plain_data(result.test.expected).items() if value},
        "seen": {
            "verdict": verdict.verdict,
            "environment": verdict.environment,
            "outcome": verdict.outcome,
            "objectives": {found.id: found.verdict for found in verdict.findings if found.about == "objective"},
            "reason": deciding_sentence(verdict),
        },
    }


def _sweep_to_json(sweep: OffsetSweep) -> dict[str, Any]:
    """Convert the results of a scenario test that was repeated at evenly spaced injection times to JSON values.

    They include the share of times that fail, and each time (ns) with its verdict.
    """
    return {
        "cycle": sweep.cycle.ns,
        "failing": sweep.share("fail"),
        "strikes": [{"moment": run.verdict.moment, "verdict": run.verdict.verdict} for run in sweep.runs],
        "runs_to_find": sweep.runs_to_find_failure(),
        "sentence": sweep.describe(),
    }


def results_to_junit(reports: tuple[ScenarioTestReport, ...]) -> bytes:
    """Render scenario test results as JUnit XML, with a suite per file, and another for its untested objectives."""
    suites = []
    for report in reports:
        suites.append(Suite(name=report.path, cases=[_result_case(result, report.path) for result in report.results]))
        if cases := [_untested_case(untested, strict=report.strict) for untested in report.untested]:
            suites.append(Suite(name=f"{report.path}: {_UNTESTED_SUITE}", cases=cases))
    return render_junit("meshkit-chaos test", suites)


def _result_case(result: ScenarioTestResult, path: str) -> Case:
    problem = None
    if differences := result.differences:
        problem = CaseProblem(kind="failure", type="not as expected", message=differences[0], text="\n".join(differences))
    return Case(classname=result.scenario, name=result.test.name, source=(path, result.test.line), problem=problem)


def _untested_case(untested: UntestedObjective, *, strict: bool) -> Case:
    message = "no test makes this objective fail, so it may be unable to fail"
    problem = CaseProblem(kind="failure", type="never failed", message=message) if strict else None
    return Case(classname=untested.scenario, name=untested.objective, problem=problem, output="" if strict else message)
