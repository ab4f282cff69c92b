"""Tests that a scenario's description appears only in the hints of failed objectives."""

from __future__ import annotations

from pathlib import Path

import pytest
from virtual_runs import document, run_virtual, scenario_text


@pytest.mark.parametrize(("within", "verdict"), [("5s", "pass"), ("1s", "fail")])
def test_a_missed_objective_is_told_with_the_scenarios_description(tmp_path: Path, within: str, verdict: str) -> None:
    """The hint of a failed objective ends with the scenario's description, on one line."""
    objectives = f"[{{converge: one-leader, within: {within}}}]"
    text = scenario_text(objectives=objectives, more="description: |\n  Look at\n  the election.\n")
    ran = run_virtual(tmp_path / "run", document(text))
    hints = {finding.id: finding.hint for finding in ran.verdict.findings}
    assert ran.verdict.verdict == verdict
    assert hints["converge-one-leader"].endswith("Look at the election.") is (verdict == "fail")
    assert not any("Check" in hint for name, hint in hints.items() if name != "converge-one-leader")
