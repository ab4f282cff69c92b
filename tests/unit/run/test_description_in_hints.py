"""Tests that a scenario's description appears only in the hints of failed objectives."""

from pathlib import Path

import pytest

from tests.support.run.virtual_runs import run_virtual, scenario_file_text, scenario_text


@pytest.mark.parametrize(("within", "verdict"), [("5s", "pass"), ("1s", "fail")])
def test_failed_objective_hint_includes_the_description(tmp_path: Path, within: str, verdict: str) -> None:
    """The hint of a failed objective ends with the scenario's description, on one line."""
    objectives = f"[{{converge: one-leader, within: {within}}}]"
    text = scenario_text(objectives=objectives, more="description: |\n  Look at\n  the election.\n")
    ran = run_virtual(tmp_path / "run", scenario_file_text(text))
    hints = {finding.id: finding.hint for finding in ran.verdict.findings}
    assert ran.verdict.verdict == verdict
    assert hints["converge-one-leader"].endswith("Look at the election.") is (verdict == "fail")
    assert not any("Check" in hint for name, hint in hints.items() if name != "converge-one-leader")
