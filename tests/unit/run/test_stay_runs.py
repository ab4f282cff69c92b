"""Tests ``stay`` in full virtual runs: what is tolerated, how it is reported, and what counts as the hold."""

import asyncio
from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    INDICATORS,
    FinishedRun,
    Staged,
    run_virtual,
    scenario_file_text,
    scenario_text,
)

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


@pytest.mark.parametrize(
    ("objectives", "verdict"),
    [
        ("{stay: served, during: hold}", "inconclusive"),
        ("{stay: served, during: hold}, {stay: served, id: all, during: inject}", "fail"),
        ("{stay: served, during: hold}, {stay: served, id: all, during: inject, allowed: 90%}", "pass"),
        ("{stay: served, during: hold, tolerate: 5s}", "pass"),
    ],
)
def test_the_pauses_of_a_rolling_restart_alone_give_no_pass(tmp_path: Path, objectives: str, verdict: str) -> None:
    """Each member is down for a second, and is back before the pause begins."""

    def slow_down(staged, entry):
        if isinstance(entry.event, ev.PhaseEntered) and entry.event.phase == "baseline":
            pull = staged.mesh.pull

            async def slow_pull(call):
                await pull(call)
                await asyncio.sleep(1)

            staged.mesh.pull = slow_pull

    steps = "[{fault: rolling-restart, target: {share: 100%}, with: {pause: 2s}}]"
    scenario = scenario_text(steps=steps, objectives=f"[{objectives}]", head=HEAD)
    text = scenario_file_text(scenario, indicators=f"{INDICATORS}  served: {{promql: sum(up), good: '== 3'}}\n")
    ran = run_virtual(tmp_path, text, staged=Staged(interfere=slow_down))
    assert ran.verdict.verdict == verdict, ran.said("stay-served")


def test_an_outage_in_another_phase_is_pointed_out(tmp_path: Path) -> None:
    """The election is over long before the settle phase."""
    ran = run(tmp_path, "stay: one-leader, during: settle")
    assert ran.verdict.verdict == "pass"
    assert any("`during: hold`" in one.hint for one in ran.verdict.findings)
