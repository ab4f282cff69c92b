"""The results of scenario tests as terminal text, JSON and JUnit XML.

The reports also list the key objectives that no test makes fail. Case names contain no measured values, so CI can track a case
over time.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any
from xml.etree import ElementTree as ET

from msgspec import Struct

from meshkit_chaos.campaign.scenario_test_runner import ScenarioTestResult, UntestedObjective, deciding_sentence
from meshkit_chaos.campaign.simulated_injection_time_sweep import OffsetSweep
from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.report.junit import to_xml_text
from meshkit_chaos.report.text_escaping import escape_unprintable, one_line
from meshkit_chaos.text_formatting import format_count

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
    lines = [_sanitise(report.path)]
    for result in report.results:
        lines.append(f"  {'✓' if result.ok else '✗'} {_sanitise(result.scenario):<{width}}  {_sanitise(result.test.name)}")
        lines += [f"      line {result.test.line}: {_sanitise(difference)}" for difference in result.differences]
        lines += [f"      {_sanitise(line)}" for line in _describe_sweep(result.sweep)] if result.sweep is not None else []
    if report.untested:
        word = "✗" if report.strict else "!"
        lines.append("  No test makes these objectives fail, so they may be unable to fail:")
        lines += [f"  {word} {_sanitise(found.scenario):<{width}}  {_sanitise(found.objective)}" for found in report.untested]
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
    """Convert the results of a scenario test file to JSON values."""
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
        "strikes": [{"moment": one.verdict.moment, "verdict": one.verdict.verdict} for one in sweep.runs],
        "runs_to_find": sweep.runs_to_find_failure(),
        "sentence": sweep.describe(),
    }


def results_to_junit(reports: tuple[ScenarioTestReport, ...]) -> bytes:
    """Render scenario test results as JUnit XML, with a suite per file, and another for its untested objectives."""
    root = ET.Element("testsuites", name="meshkit-chaos test")
    for report in reports:
        root.append(_build_suite(report.path, list(_result_cases(report))))
        if report.untested:
            root.append(_build_suite(f"{report.path}: {_UNTESTED_SUITE}", list(_untested_cases(report))))
    for count in ("tests", "failures"):
        root.set(count, str(sum(int(suite.get(count, "0")) for suite in root)))
    ET.indent(root)
    document: bytes = ET.tostring(root, encoding="utf-8", xml_declaration=True)
    return document + b"\n"


def _build_suite(name: str, cases: list[ET.Element]) -> ET.Element:
    """Build a JUnit suite from test cases, with its test and failure counts."""
    suite = ET.Element("testsuite", name=_xml_attribute(name))
    suite.extend(cases)
    suite.set("tests", str(len(cases)))
    suite.set("failures", str(sum(case.find("failure") is not None for case in cases)))
    return suite


def _result_cases(report: ScenarioTestReport) -> Iterator[ET.Element]:
    """Yield a JUnit case for each scenario test, which fails if the result differs from the expectation."""
    for result in report.results:
        case = ET.Element("testcase", classname=_xml_attribute(result.scenario), name=_xml_attribute(result.test.name))
        case.set("file", _xml_attribute(report.path))
        case.set("line", str(result.test.line))
        if result.differences:
            failure = ET.SubElement(case, "failure", message=_xml_attribute(result.differences[0]), type="not as expected")
            failure.text = _xml_text("\n".join(result.differences))
        yield case


def _untested_cases(report: ScenarioTestReport) -> Iterator[ET.Element]:
    """Yield a JUnit case for each objective that no test makes fail. It is a failure only in strict mode."""
    for untested in report.untested:
        case = ET.Element("testcase", classname=_xml_attribute(untested.scenario), name=_xml_attribute(untested.objective))
        message = "no test makes this objective fail, so it may be unable to fail"
        if report.strict:
            ET.SubElement(case, "failure", message=message, type="never failed")
        else:
            ET.SubElement(case, "system-out").text = message
        yield case


def _sanitise(text: str) -> str:
    """Return text as one line without unprintable characters."""
    return escape_unprintable(one_line(text))


def _xml_attribute(text: str) -> str:
    """Return text as one line that is valid in an XML attribute."""
    return to_xml_text(one_line(text))


def _xml_text(text: str) -> str:
    """Return text without the characters that XML does not allow, keeping its line breaks."""
    return to_xml_text(text)
