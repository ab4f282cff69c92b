"""Tests that ``converge`` reports whether the system recovered by itself or only after the revert."""

from __future__ import annotations

from pathlib import Path

import pytest
from virtual_runs import Staged, run_virtual, scenario_file_text, scenario_text

from meshkit_chaos.run_journal import events as ev

AFTER_REVERT_NOTE = (
    "only after the revert had started, 3 s after the injection; hold the fault longer to see whether the system "
    "recovers by itself"
)


@pytest.mark.parametrize(
    ("step", "by_undo"),
    [
        ("fault: kill, target: {count: 2}, hold: 3s", True),
        ("fault: kill, target: {role: leader}, hold: 3s", False),
    ],
)
def test_recovery_that_needed_the_revert_is_reported(tmp_path: Path, step: str, by_undo: bool) -> None:
    """If two of three members stay down until the revert, the run passes as documented, and the finding notes
    that limitation.
    """
    scenario = scenario_text(
        steps=f"[{{{step}}}]", objectives="[{converge: one-leader, within: 9s}]", more="blast_radius: {members: 2}"
    )
    ran = run_virtual(tmp_path / "run", scenario_file_text(scenario))
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    assert (AFTER_REVERT_NOTE in ran.said("converge-one-leader")) == by_undo, ran.said("converge-one-leader")


def test_late_recovery_does_not_suggest_a_longer_hold(tmp_path: Path) -> None:
    """If the fault was held for longer than the limit, the finding reports only that the recovery was too late."""
    steps, objectives = "[{fault: kill, target: {count: 2}, hold: 9s}]", "[{converge: one-leader, within: 3s}]"
    scenario = scenario_text(steps=steps, objectives=objectives, more="blast_radius: {members: 2}")
    ran = run_virtual(tmp_path / "run", scenario_file_text(scenario))
    assert ran.verdict.verdict == "fail"
    assert "hold the fault longer" not in ran.said("converge-one-leader")


@pytest.mark.parametrize("deployed", [False, True])
def test_a_role_that_moved_in_a_persistent_environment_is_reported(tmp_path, deployed):
    """The run still passes and ends clean."""
    ran = run_virtual(tmp_path, staged=Staged(deployed=deployed))
    assert (ran.verdict.verdict, ran.verdict.environment) == ("pass", "clean")
    assert [event.where for _, event in ran.record.of(ev.ProblemNoted)] == ([] if deployed else ["role leader"])
