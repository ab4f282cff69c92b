"""The values that the API returns. They are copies, so the internal types can change without breaking callers."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.output.data import decision_json
from meshkit_chaos.gate.output.text import decision_text
from meshkit_chaos.report.files import ReportedResults
from meshkit_chaos.report.verdict_json import encode_verdict
from meshkit_chaos.verdict import model as internal
from meshkit_chaos.verdict.model import VerdictName, exit_code


@dataclass(frozen=True, slots=True, kw_only=True)
class ScenarioInfo:
    """The public summary of one scenario in a valid scenario file.

    ``faults`` has the fault kinds, and ``objectives`` the objective ids.
    """

    id: str
    title: str
    tags: tuple[str, ...]
    owner: str
    severity: str
    faults: tuple[str, ...]
    objectives: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Environment:
    """A running environment. ``addresses[member][port]`` is ``host:number``; it is empty for an attached environment."""

    id: str
    members: tuple[str, ...]
    addresses: Mapping[str, Mapping[str, str]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """The result of one objective or check in one run.

    ``seconds`` is the interval that contains the recovery time, if one was measured. Its upper bound is None if the system did
    not recover. An ``informational`` finding does not count towards the verdict.
    """

    run: str
    id: str
    verdict: VerdictName
    message: str
    informational: bool
    seconds: tuple[float, float | None] | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ScenarioResult:
    """The verdict of one scenario, with the findings of all its runs. The object is truthy only if it passed."""

    id: str
    verdict: VerdictName
    findings: tuple[Finding, ...]

    def __bool__(self) -> bool:
        return self.verdict == "pass"


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The result of running or re-evaluating scenarios through the Python API. It is truthy only if it ``passed``.

    ``exit_code`` is what the command would exit with, ``summary`` the table that it would print, and ``data`` the content of
    verdict.json. ``report`` is the HTML report, if one was written.
    """

    verdict: VerdictName
    exit_code: int
    directory: Path
    report: Path | None
    scenarios: Mapping[str, ScenarioResult] = field(repr=False)
    summary: str = field(repr=False)
    data: Mapping[str, Any] = field(repr=False)

    @property
    def passed(self) -> bool:
        """Whether every scenario passed and the environment was left clean."""
        return self.exit_code == 0

    def __bool__(self) -> bool:
        return self.passed


@dataclass(frozen=True, slots=True, kw_only=True)
class GateCheck:
    """One check of a gate decision. ``code`` identifies its outcome, and ``remedy`` explains how to satisfy it."""

    requirement: str
    scenario: str
    code: str
    blocks: bool
    message: str
    remedy: str


@dataclass(frozen=True, slots=True, kw_only=True)
class GateDecision:
    """The release gate's decision on a build, as ``check_gate`` returns it. It is truthy only if the gate is ``open``.

    ``data`` is the output of ``--format json``.
    """

    open: bool
    exit_code: int
    checks: tuple[GateCheck, ...] = field(repr=False)
    summary: str = field(repr=False)
    data: Mapping[str, Any] = field(repr=False)

    def __bool__(self) -> bool:
        return self.open


def to_result(reported: ReportedResults) -> Result:
    """Convert the internal results of a set of scenario runs to the ``Result`` object of the public API."""
    verdict = reported.results.verdict
    report = dict(reported.reports).get("report")
    scenarios = {
        scenario.scenario: ScenarioResult(
            id=scenario.scenario,
            verdict=scenario.verdict,
            findings=tuple(
                _to_finding(run.run, finding) for run in verdict.runs if run.run in scenario.runs for finding in run.findings
            ),
        )
        for scenario in verdict.scenarios
    }
    return Result(
        verdict=verdict.verdict,
        exit_code=exit_code(verdict),
        directory=reported.out.absolute(),
        report=Path(report).absolute() if report else None,
        scenarios=scenarios,
        summary=reported.table(),
        data=json.loads(encode_verdict(verdict)),
    )


def _to_finding(run: str, finding: internal.Finding) -> Finding:
    """Convert the internal result of one objective or check in a run to the ``Finding`` object of the public API."""
    time = finding.measured
    return Finding(
        run=run,
        id=finding.id,
        verdict=finding.verdict,
        message=finding.sentence,
        informational=finding.informational,
        seconds=None if time is None else (time.lo / 1e9, None if time.hi is None else time.hi / 1e9),
    )


def to_gate_decision(decision: Decision) -> GateDecision:
    """Convert an internal release gate decision to the ``GateDecision`` object of the public API."""
    checks = tuple(
        GateCheck(
            requirement=item.requirement,
            scenario=item.scenario,
            code=item.code,
            blocks=item.blocks,
            message=item.sentence,
            remedy=item.remedy,
        )
        for item in decision.items
    )
    return GateDecision(
        open=decision.open,
        exit_code=decision.exit_code,
        checks=checks,
        summary=decision_text(decision, colour=False),
        data=json.loads(decision_json(decision)),
    )
