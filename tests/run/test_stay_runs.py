"""Tests ``stay`` in full virtual runs: what is tolerated, how it is reported, and what counts as the hold."""

from __future__ import annotations

from pathlib import Path

import pytest
from virtual_runs import ENVIRONMENT, INDICATORS, FinishedRun, run_virtual, scenario_file_text, scenario_text

HELD = "[{fault: kill, target: {role: leader}, hold: 6s}]"
CHANGES = f"""{INDICATORS.rstrip()}
  leader-changes: {{promql: etcd_server_leader_changes_seen_total, kind: event}}
"""


def run(folder: Path, objective: str, *, steps: str = HELD, every: str = "200ms") -> FinishedRun:
    text = scenario_file_text(scenario_text(steps=steps, objectives=f"[{{{objective}}}]", head=HEAD), indicators=CHANGES)
    return run_virtual(folder / "run", text, environment=ENVIRONMENT.replace("every: 200ms", f"every: {every}"))


HEAD = """
id: stays
title: It stays as it is
steady_state: {for: 3s, indicators: [one-leader]}
timeout: 120s
"""


@pytest.mark.parametrize(("more", "verdict"), [("", "fail"), (", tolerate: 0s", "fail"), (", tolerate: 2s", "pass")])
def test_event_is_tolerated_only_with_explicit_tolerate(tmp_path: Path, more: str, verdict: str) -> None:
    """One leader change during the hold fails an objective that allows none."""
    ran = run(tmp_path, f"stay: leader-changes, during: hold{more}")
    assert ran.verdict.verdict == verdict, ran.said("stay-leader-changes")


def test_tolerated_outage_is_reported(tmp_path: Path, golden) -> None:
    """An outage within two slow rounds passes as documented, and the finding states its length."""
    ran = run(tmp_path, "stay: one-leader, during: hold", every="1s")
    sentence = ran.said("stay-one-leader")
    assert ran.verdict.verdict == "pass"
    assert "bad for 0 s" not in sentence
    assert sentence == golden


def test_a_wait_after_the_undo_is_no_hold(tmp_path: Path, golden) -> None:
    """A 20 s wait after the revert does not reduce the bad share of a 3 s hold."""
    stay = "stay: one-leader, during: hold, allowed: 10%"
    held = "{fault: kill, target: {role: leader}, hold: 3s}"
    for name, steps in (("held", f"[{held}]"), ("waited", f"[{held}, {{wait: 20s}}]")):
        ran = run(tmp_path / name, stay, steps=steps)
        assert ran.verdict.verdict == "fail", ran.said("stay-one-leader")
        assert ran.said("stay-one-leader") == golden


def test_a_wait_after_a_momentary_fault_is_its_hold(tmp_path: Path) -> None:
    """If a run holds no fault at all, ``during: hold`` refers to the wait."""
    steps = "[{fault: restart, target: {count: 1, not_role: leader}}, {wait: 4s}]"
    ran = run(tmp_path, "stay: one-leader, during: hold", steps=steps)
    assert ran.verdict.verdict == "pass", ran.verdict.findings
