"""Tests for signals to the runner and for members killed from outside: rollback always runs, and no run passes."""

import os
import signal
from collections.abc import Callable

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import Sandbox, assert_undone, wait_for
from tests.support.lab.lab_yaml_files import shorten_deadlines


@pytest.mark.parametrize(
    "number",
    [signal.SIGTERM, signal.SIGINT, signal.SIGHUP],
    ids=lambda number: number.name,
)
def test_one_signal_aborts_and_rolls_back(lab: Sandbox, number: signal.Signals) -> None:
    """A signal from CI, Ctrl-C or a closed terminal stops further faults, rolls back and gives exit code 2."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    run.strike(number)
    assert run.ended() == 2, run.said()
    verdict = assert_undone(run)
    assert (verdict.outcome, verdict.environment) == ("aborted", "clean")
    assert [event.signal for event in run.events(ev.SignalReceived)] == [number.name]
    assert len(run.events(ev.RevertDone)) == 1


@pytest.mark.parametrize("phase", ["deploy", "baseline", "settle"])
def test_signal_in_any_phase_leaves_the_environment_clean(lab: Sandbox, phase: str) -> None:
    """A signal also aborts the run cleanly before the fault is injected and after it is reverted."""
    run = lab.run("leader-paused", "--var", "delay=1")
    run.in_phase(phase)
    run.strike(signal.SIGTERM)
    assert run.ended() == 2, run.said()
    verdict = assert_undone(run)
    assert (verdict.outcome, verdict.environment) == ("aborted", "clean")
    injected = run.events(ev.FaultIntended)
    assert bool(injected) is (phase == "settle"), "nothing is injected after a signal"
    assert bool(run.events(ev.RollbackStarted)) is (phase == "settle"), "cleaning an untouched environment is not an act"


def test_second_ctrl_c_explains_that_rollback_continues(lab: Sandbox) -> None:
    """A second SIGINT prints how to force an exit, and neither interrupts the rollback nor starts another."""
    run = lab.run("leader-killed-long", "--var", "delay=2")
    run.reached(ev.FaultInjected)
    run.strike(signal.SIGINT)
    run.reached(ev.RevertIntended)
    run.strike(signal.SIGINT)
    wait_for(lambda: f"kill -9 {run.process.pid}" in run.said(), within=60, what="a word about the second signal")
    assert "rollback is still running" in run.said()
    assert run.ended() == 2, run.said()
    verdict = assert_undone(run)
    assert (verdict.outcome, verdict.environment) == ("aborted", "clean")
    assert len(run.events(ev.RevertIntended)) == 1


def test_hung_runner_is_killed_at_its_deadline_and_rolled_back(lab: Sandbox, note_time: Callable[[str, float], None]) -> None:
    """A stopped runner cannot roll back, so the watchdog kills it and rolls back when its intent's deadline passes."""
    shorten_deadlines(lab.folder)
    run = lab.run("leader-paused")
    deadline = run.reached(ev.FaultIntended).deadline
    run.reached(ev.FaultInjected)
    run.hang()
    assert run.ended(within=60) == 2
    note_time("runner hung: deadline passed", lab.gone(what="hung runner"))
    verdict = assert_undone(run)
    assert verdict.outcome == "crashed"
    taken_over = next(entry for entry, _ in run.record().of(ev.WriterChanged))
    assert 0 <= taken_over.t - deadline < 3 * 10**9
    assert "hung" in run.events(ev.WriterChanged)[0].reason


def test_unexpected_member_death_prevents_a_pass(lab: Sandbox) -> None:
    """If a member that is not under a fault is killed from outside, the journal names it and the run does not pass."""
    run = lab.run("leader-paused", "--retries=0")
    held = run.reached(ev.FaultIntended).members[0]
    run.reached(ev.FaultInjected)
    victim = next(seen for seen in lab.members() if f"MESHKIT_CHAOS_MEMBER={held}" not in seen.words)
    os.kill(victim.pid, signal.SIGKILL)
    assert run.ended() in (2, 3), run.said()
    verdict = assert_undone(run)
    assert [event.member for event in run.events(ev.MemberDied)] != []
    assert any(finding.id.startswith("member-died") for finding in verdict.findings)
