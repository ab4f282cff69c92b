"""Tests that a run ends with the first round after its objectives' window, unless further rounds could add evidence."""

from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import INDICATORS, SECOND, run_virtual, scenario_file_text, scenario_text


@pytest.mark.parametrize(
    ("steps", "within", "verdict", "beyond"),
    [
        ("[{fault: kill, target: {role: leader}, hold: 3s}]", 5.0, "pass", (0, 0.25)),
        ("[{fault: pause, target: {role: leader}, hold: 2s}]", 1.0, "fail", (0.5, 0.7)),
    ],
)
def test_extra_rounds_are_skipped_only_if_the_system_settled(tmp_path: Path, steps, within, verdict, beyond) -> None:
    """A passing run ends within one 0.2 s round of its deadline, and a failing one samples about three more rounds."""
    objectives = f"[{{converge: one-leader, within: {within}s, settle: 2s}}]"
    run = run_virtual(tmp_path, scenario_file_text(scenario_text(steps=steps, objectives=objectives)))
    due = run.record.first(ev.FaultIntended)[0].t + (within + 2) * SECOND
    (ended,) = [entry.t for entry, event in run.record.of(ev.PhaseEntered) if event.phase == "verify"]
    assert run.verdict.verdict == verdict
    assert beyond[0] <= (ended - due) / SECOND <= beyond[1]


def test_an_indicator_that_is_good_only_during_the_fault_is_not_awaited(tmp_path: Path) -> None:
    """With ``flaps: allowed``, its state after the revert cannot change the verdict."""
    indicators = f"{INDICATORS}  degraded: {{promql: sum(up), good: '== 2'}}\n"
    objectives = "[{converge: degraded, within: 2s, flaps: allowed, disturbance: optional}]"
    scenario = scenario_text(steps="[{fault: kill, target: {count: 1}, hold: 6s}]", objectives=objectives)
    run = run_virtual(tmp_path, scenario_file_text(scenario, indicators=indicators))
    (began,) = [entry.t for entry, event in run.record.of(ev.PhaseEntered) if event.phase == "verify"]
    assert run.verdict.verdict == "pass", run.verdict.findings
    assert run.record.first(ev.EnvironmentVerified)[0].t - began < 2 * SECOND
