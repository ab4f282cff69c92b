"""The results of scenario tests as terminal text, JSON and JUnit XML.

The reports also list the key objectives that no test makes fail. Case names contain no measured values, so CI can track a case
over time.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any
from xml.etree import ElementTree as ET

from msgspec import Struct

from meshkit_chaos.campaign.rehearsal import Rehearsed, Untested, reason
from meshkit_chaos.campaign.sweeping import Sweep
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.report.escape import one_line, visible
from meshkit_chaos.report.junit import legal
from meshkit_chaos.slo.codec import builtins

_SUITE_OF_UNTESTED = "objectives that no test makes fail"


class Rehearsal(Struct, frozen=True, kw_only=True):
    """The results of all scenario tests in one file. If ``strict``, an objective that no test makes fail is a failure."""

    path: str
    results: tuple[Rehearsed, ...]
    untested: tuple[Untested, ...]
    objectives: int
    strict: bool

    @property
    def ok(self) -> bool:
        """Whether all tests passed and, in strict mode, every objective was seen to fail."""
        return all(result.ok for result in self.results) and not (self.strict and self.untested)


def rehearsal_text(rehearsal: Rehearsal) -> str:
    """Format scenario test results as text: each test with its differences, the untested objectives, and a summary."""
    names = [*(result.scenario for result in rehearsal.results), *(found.scenario for found in rehearsal.untested)]
    width = max(map(len, names), default=0)
    lines = [_plain(rehearsal.path)]
    for result in rehearsal.results:
        lines.append(f"  {'✓' if result.ok else '✗'} {_plain(result.scenario):<{width}}  {_plain(result.test.name)}")
        lines += [f"      line {result.test.line}: {_plain(difference)}" for difference in result.differences]
        lines += [f"      {_plain(line)}" for line in _swept(result.sweep)] if result.sweep is not None else []
    if rehearsal.untested:
        word = "✗" if rehearsal.strict else "!"
        lines.append("  No test makes these objectives fail, so they may be unable to fail:")
        lines += [f"  {word} {_plain(found.scenario):<{width}}  {_plain(found.objective)}" for found in rehearsal.untested]
    lines.append(_sum(rehearsal))
    return "\n".join(lines) + "\n"


def _swept(sweep: Sweep) -> Iterator[str]:
    """Yield the summary of a sweep over injection offsets, and how many runs would detect its failure."""
    yield sweep.told()
    if (runs := sweep.runs_to_find()) is not None:
        yield f"with `spread: {sweep.cycle}`, {counted(runs, 'run')} would detect this with a probability of 95 %"


def _sum(rehearsal: Rehearsal) -> str:
    """Return the last line of a scenario test report: the test counts, and how many objectives were seen to fail."""
    failed = sum(not result.ok for result in rehearsal.results)
    came = f"{failed} with an unexpected result" if failed else "all as expected"
    seen = rehearsal.objectives - len(rehearsal.untested)
    tests, objectives = counted(len(rehearsal.results), "test"), counted(rehearsal.objectives, "objective")
    return f"{tests}, {came}; {seen} of {objectives} shown to be able to fail"


def rehearsal_json(rehearsal: Rehearsal) -> dict[str, Any]:
    """Convert the results of a scenario test file to JSON values."""
    return {
        "schema": 1,
        "file": rehearsal.path,
        "ok": rehearsal.ok,
        "strict": rehearsal.strict,
        "tests": [_result(result) for result in rehearsal.results],
        "never_failed": [{"scenario": found.scenario, "objective": found.objective} for found in rehearsal.untested],
    }


def _result(result: Rehearsed) -> dict[str, Any]:
    """Convert one scenario test's result to JSON values, with the expected and the actual (``seen``) outcome."""
    verdict = result.verdict
    told = {"moments": _moments(result.sweep)} if result.sweep is not None else {}
    return {
        **told,
        "scenario": result.scenario,
        "name": result.test.name,
        "line": result.test.line,
        "ok": result.ok,
        "differences": list(result.differences),
        "expected": {key: value for key, value in builtins(result.test.expected).items() if value},
        "seen": {
            "verdict": verdict.verdict,
            "environment": verdict.environment,
            "outcome": verdict.outcome,
            "objectives": {found.id: found.verdict for found in verdict.findings if found.about == "objective"},
            "reason": reason(verdict),
        },
    }


def _moments(sweep: Sweep) -> dict[str, Any]:
    """Convert a sweep over injection offsets to JSON values: the failing share, and each offset (ns) and verdict."""
    return {
        "cycle": sweep.cycle.ns,
        "failing": sweep.share("fail"),
        "strikes": [{"moment": one.verdict.moment, "verdict": one.verdict.verdict} for one in sweep.strikes],
        "runs_to_find": sweep.runs_to_find(),
        "sentence": sweep.told(),
    }


def rehearsal_junit(rehearsals: tuple[Rehearsal, ...]) -> bytes:
    """Render scenario test results as JUnit XML, with a suite per file, and another for its untested objectives."""
    root = ET.Element("testsuites", name="meshkit-chaos test")
    for rehearsal in rehearsals:
        root.append(_suite(rehearsal.path, list(_cases(rehearsal))))
        if rehearsal.untested:
            root.append(_suite(f"{rehearsal.path}: {_SUITE_OF_UNTESTED}", list(_untested_cases(rehearsal))))
    for count in ("tests", "failures"):
        root.set(count, str(sum(int(suite.get(count, "0")) for suite in root)))
    ET.indent(root)
    document: bytes = ET.tostring(root, encoding="utf-8", xml_declaration=True)
    return document + b"\n"


def _suite(name: str, cases: list[ET.Element]) -> ET.Element:
    """Build a JUnit suite from test cases, with its test and failure counts."""
    suite = ET.Element("testsuite", name=_xml(name))
    suite.extend(cases)
    suite.set("tests", str(len(cases)))
    suite.set("failures", str(sum(case.find("failure") is not None for case in cases)))
    return suite


def _cases(rehearsal: Rehearsal) -> Iterator[ET.Element]:
    """Yield a JUnit case for each scenario test, which fails if the result differs from the expectation."""
    for result in rehearsal.results:
        case = ET.Element("testcase", classname=_xml(result.scenario), name=_xml(result.test.name))
        case.set("file", _xml(rehearsal.path))
        case.set("line", str(result.test.line))
        if result.differences:
            failure = ET.SubElement(case, "failure", message=_xml(result.differences[0]), type="not as expected")
            failure.text = _xml_text("\n".join(result.differences))
        yield case


def _untested_cases(rehearsal: Rehearsal) -> Iterator[ET.Element]:
    """Yield a JUnit case for each objective that no test makes fail. It is a failure only in strict mode."""
    for found in rehearsal.untested:
        case = ET.Element("testcase", classname=_xml(found.scenario), name=_xml(found.objective))
        said = "no test makes this objective fail, so it may be unable to fail"
        if rehearsal.strict:
            ET.SubElement(case, "failure", message=said, type="never failed")
        else:
            ET.SubElement(case, "system-out").text = said
        yield case


def _plain(text: str) -> str:
    """Return text as one line without unprintable characters."""
    return visible(one_line(text))


def _xml(text: str) -> str:
    """Return text as one line that is valid in an XML attribute."""
    return legal(one_line(text))


def _xml_text(text: str) -> str:
    """Return text without the characters that XML does not allow, keeping its line breaks."""
    return legal(text)
