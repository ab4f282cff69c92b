"""Tests that ``converge`` evaluates every injection of a run that has several."""

from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import FinishedRun, Staged, run_virtual, scenario_file_text, scenario_text

TWICE = "[{repeat: 2, steps: [{fault: kill, id: crash, target: {role: leader}, hold: 7s}, {wait: 3s}]}]"
TWO = """[{fault: kill, id: first, target: {role: leader}, hold: 4s}, {wait: 3s},
    {fault: pause, id: second, target: {role: leader}, hold: 12s}, {wait: 5s}]"""


def run_with_lost_leader(folder: Path, steps: str, objectives: str, *, injection: int = 2, lost_for: float = 6) -> FinishedRun:
    """Run a scenario in which the system has no leader for ``lost_for`` seconds after one of the injections."""
    begun: list[float] = []

    def remember(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.FaultIntended):
            begun.append(run.seconds)

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        lost = path == "/metrics" and len(begun) >= injection and seconds < begun[injection - 1] + lost_for
        text = answer.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0") if lost else answer.text
        return httpx2.Response(answer.status_code, headers=answer.headers, text=text)

    text = scenario_file_text(scenario_text(steps=steps, objectives=objectives))
    return run_virtual(folder / "run", text, staged=Staged(pages=pages, interfere=remember))


@pytest.mark.parametrize("after", ["", ", after: crash"])
def test_every_repetition_is_judged(tmp_path: Path, after: str) -> None:
    """Six seconds without a leader after the second crash exceed a 3 s limit, and the finding names that crash."""
    objectives = f"[{{converge: one-leader, within: 3s{after}}}]"
    late = run_with_lost_leader(tmp_path / "late", TWICE, objectives)
    assert late.verdict.verdict == "fail"
    assert "after crash.2" in late.said("converge-one-leader")
    well = run_with_lost_leader(tmp_path / "well", TWICE, objectives, lost_for=0)
    assert well.verdict.verdict == "pass", well.verdict.findings


def test_a_later_fault_without_an_objective_is_judged_too(tmp_path: Path) -> None:
    """An outage caused by a second fault is measured from that fault, whether or not it ends before the run does."""
    for lost_for in (6, 60):
        ran = run_with_lost_leader(tmp_path / f"{lost_for}", TWO, "[{converge: one-leader, within: 3s}]", lost_for=lost_for)
        assert ran.verdict.verdict == "fail"
        assert "after second" in ran.said("converge-one-leader")


def test_later_fault_with_its_own_objective_uses_only_that_limit(tmp_path: Path) -> None:
    """Each objective's limit applies only to its own fault."""
    own = "[{converge: one-leader, id: a, within: 3s}, {converge: one-leader, id: b, after: second, within: 8s}]"
    ran = run_with_lost_leader(tmp_path, TWO, own)
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    assert "after first" in ran.said("a")
    assert "after second" in ran.said("b")


def test_the_last_injection_is_watched_for_its_whole_limit(tmp_path: Path) -> None:
    """A crash at the end of the steps is observed for as long as the first one, even if it is reverted quickly."""
    steps = """[{repeat: 2, steps: [{fault: kill, id: crash, target: {role: leader}, hold: 1s}, {wait: 9s}]},
        {fault: kill, id: last, target: {role: leader}, hold: 1s}]"""
    ran = run_with_lost_leader(tmp_path, steps, "[{converge: one-leader, within: 6s}]", injection=3, lost_for=7)
    assert ran.verdict.verdict == "fail"
    assert "after last" in ran.said("converge-one-leader")
