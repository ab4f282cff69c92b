"""Tests for SIGKILL of the runner, the watchdog or both at any time: nothing stays broken, and no run passes."""

import os
import random
import signal
from collections.abc import Callable
from dataclasses import dataclass

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import Sandbox, assert_passed, assert_undone, kill_both, let_pass


@dataclass(frozen=True)
class KillPoint:
    """When to kill the runner: a seeded delay of up to ``spread`` seconds after the first event of type ``kind``."""

    name: str
    scenario: str
    kind: type
    spread: float
    phase: str = ""


KILL_POINTS = (
    KillPoint("before-deploy", "leader-paused", ev.WatchdogStarted, 0.01),
    KillPoint("members-spawned", "leader-paused", ev.DeployIntended, 0.08),
    KillPoint("members-starting", "leader-killed", ev.DeployIntended, 1.5),
    KillPoint("deployed", "leader-paused", ev.DeployDone, 0.05),
    KillPoint("baseline", "leader-killed", ev.PhaseEntered, 0.4, phase="baseline"),
    KillPoint("pause-intended", "leader-paused", ev.FaultIntended, 0.004),
    KillPoint("kill-intended", "leader-killed", ev.FaultIntended, 0.004),
    KillPoint("pause-held", "leader-paused", ev.FaultInjected, 1.2),
    KillPoint("resuming", "leader-paused", ev.RevertIntended, 0.004),
    KillPoint("restarting", "leader-killed", ev.RevertIntended, 0.3),
    KillPoint("settling", "leader-killed", ev.PhaseEntered, 0.5, phase="settle"),
    KillPoint("verifying", "leader-paused", ev.EnvironmentVerified, 0.003),
    KillPoint("tearing-down", "leader-paused", ev.TeardownIntended, 0.03),
)


@pytest.mark.sample("before-deploy", "members-spawned", "kill-intended", "restarting")
@pytest.mark.parametrize(
    ("seed", "moment"),
    [pytest.param(seed, moment, id=moment.name) for seed, moment in enumerate(KILL_POINTS)],
)
def test_killed_runner_leaves_nothing_behind(
    etcd_lab: Sandbox, note_time: Callable[[str, float], None], seed: int, moment: KillPoint
) -> None:
    """After the runner dies, no member, data directory or watchdog is left, and the run counts as crashed."""
    run = etcd_lab.run(moment.scenario)
    run.reached(moment.kind, where=lambda event: not moment.phase or event.phase == moment.phase)
    let_pass(random.Random(seed).uniform(0, moment.spread))
    run.strike()
    assert run.ended() == -signal.SIGKILL
    note_time(f"runner killed: {moment.name}", etcd_lab.gone(what=moment.name))
    verdict = assert_undone(run)
    assert verdict.outcome == "crashed"
    assert verdict.environment in ("clean", "untouched")


def test_a_run_whose_watchdog_was_killed_aborts_and_rolls_back(lab: Sandbox) -> None:
    """A run must not continue without its watchdog, so it rolls back, exits with code 2 and gives the reason."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    os.kill(run.watchdog, signal.SIGKILL)
    assert run.ended() == 2
    verdict = assert_undone(run)
    assert (verdict.outcome, verdict.environment) == ("aborted", "clean")
    assert run.events(ev.RevertDone)
    assert "watchdog died" in run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize("scenario", ["leader-paused-long", "leader-killed-long"])
def test_recover_cleans_up_after_dead_runner_and_watchdog(lab: Sandbox, scenario: str) -> None:
    """With both dead, members are left running, and new runs exit with code 3 until ``recover`` has cleaned up."""
    run = lab.run(scenario)
    run.reached(ev.FaultInjected)
    kill_both(run)
    assert len(lab.members()) == (3 if "paused" in scenario else 2)

    again = lab.run(scenario)
    assert again.ended() == 3
    assert f"recover {run.out}" in again.said()

    code, stdout, _ = lab.command("recover", str(run.out))
    assert (code, "rolled back; the environment is clean" in stdout) == (0, True), stdout
    assert_undone(run)
    code, stdout, _ = lab.command("recover", str(run.out))
    assert (code, "rolled back;" in stdout) == (0, False), "a second time there is nothing to do"
    again = lab.run(scenario)
    assert again.ended() == 4, "results are never mixed, recovered or not"


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(3))
def test_recover_finishes_an_interrupted_watchdog_rollback(lab: Sandbox, seed: int) -> None:
    """If the watchdog is killed during its rollback, ``recover`` can finish the rollback from the record."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    watchdog = run.watchdog
    run.strike()
    let_pass(random.Random(seed).uniform(0, 0.06))
    os.kill(watchdog, signal.SIGKILL)
    run.ended()
    code, stdout, _ = lab.command("recover", str(run.out))
    assert code == 0, stdout
    assert_undone(run)


def test_recover_leaves_an_active_run_alone(lab: Sandbox) -> None:
    """While the runner or watchdog is alive, ``recover`` reports that and changes nothing."""
    run = lab.run("leader-paused")
    run.reached(ev.FaultInjected)
    code, stdout, _ = lab.command("recover", str(run.out))
    assert (code, "the run is still in progress" in stdout) == (3, True), stdout
    assert_passed(run)
    assert not lab.alive()


@pytest.mark.sample(1)
@pytest.mark.parametrize("out", ["chaos-results/20260101-020000", "chaos-results"])
def test_recover_without_an_argument_looks_in_the_default_results_directory(lab: Sandbox, out: str) -> None:
    """It removes a crashed run's members, but a run that is still in progress is no problem."""
    run = lab.run("leader-paused-long", out=out)
    run.reached(ev.FaultInjected)
    code, stdout, _ = lab.command("recover")
    assert (code, "still in progress" in stdout, len(lab.members())) == (0, True, 3), stdout
    kill_both(run)
    code, stdout, _ = lab.command("recover")
    assert (code, "rolled back; the environment is clean" in stdout) == (0, True), stdout
    assert_undone(run)
    assert "nothing to recover" in lab.command("recover")[1]
