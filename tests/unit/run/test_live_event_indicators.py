"""Tests that every live consumer of an event indicator tracks each member's counter separately, as the evaluator does."""

from collections.abc import Callable
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from tests.support.run.virtual_runs import (
    INDICATORS,
    SCENARIO,
    FinishedRun,
    Staged,
    run_virtual,
    scenario_file_text,
    scenario_text,
)

COUNTED = f"{INDICATORS.rstrip()}\n  errors: {{promql: mesh_errors_total, kind: event}}\n"
KILL = "{fault: kill, id: it, target: {role: leader}, hold: 2s"


def run(folder: Path, scenario: str, *, errors: float) -> FinishedRun:
    """Run a scenario in which every member counts ``errors`` errors per second, each from a different initial value."""

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        counted = int(member[-1]) * 1000 + int(seconds * errors)
        more = f"mesh_errors_total {counted}\n" if path == "/metrics" and answer.is_success else ""
        return httpx2.Response(answer.status_code, headers=answer.headers, text=answer.text + more)

    return run_virtual(folder, scenario_file_text(scenario, indicators=COUNTED), staged=Staged(pages=pages))


def held(record: Record, kind: type[ev.PrerequisiteChecked | ev.SteadyStateChecked], name: str) -> bool:
    return next(event.held for _, event in record.of(kind) if name in str(event))


SawErrors = Callable[[FinishedRun], bool]
"""A function that returns whether a run detected the errors."""

CONSUMERS: dict[str, tuple[str, SawErrors]] = {
    "guard rail": (
        scenario_text(more="guard_rails: [{indicator: errors, bad_for: 1s}]"),
        lambda ran: ran.record.first(ev.GuardTripped) is not None,
    ),
    "until": (
        scenario_text(steps=f"[{KILL}}}, {{until: errors, is: bad, timeout: 2s}}]"),
        lambda ran: any(event.met for _, event in ran.record.of(ev.ConditionDone)),
    ),
    "when": (
        scenario_text(steps=f"[{KILL}, when: {{until: errors, is: bad, timeout: 2s}}}}]"),
        lambda ran: ran.record.first(ev.FaultIntended) is not None,
    ),
    "prerequisite": (
        scenario_text(more="prerequisites: [{indicator: errors, within: 2s}]"),
        lambda ran: not held(ran.record, ev.PrerequisiteChecked, "errors"),
    ),
    "steady state": (
        scenario_text(head=SCENARIO.replace("indicators: [one-leader]", "indicators: [one-leader, errors]")),
        lambda ran: not held(ran.record, ev.SteadyStateChecked, "errors"),
    ),
    "what a rollback must bring back": (
        scenario_text(head=SCENARIO.replace("verify: [one-leader]", "verify: [errors]")),
        lambda ran: any("errors" in found.id and found.verdict == "fail" for found in ran.verdict.findings),
    ),
}


@pytest.mark.parametrize("asks", CONSUMERS)
def test_counters_of_every_member_are_seen(tmp_path: Path, asks: str) -> None:
    """Each consumer detects errors when all members count them, and detects none otherwise."""
    scenario, seen = CONSUMERS[asks]
    assert seen(run(tmp_path / "rising", scenario, errors=10))
    assert not seen(run(tmp_path / "quiet", scenario, errors=0))
