"""Tests for persistent environments: faults are reverted, runs take turns, and no run starts on a dirty one."""

import os
import shutil
import signal
import time
from collections.abc import Callable, Iterator

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import WAIT_TIMEOUT_S, LabRun, Sandbox, assert_passed, kill_both, read_env_status, wait_for

ID = "standing-lab"


@pytest.fixture
def standing(lab: Sandbox) -> Iterator[Sandbox]:
    """A sandbox with a persistent environment of three members."""
    code, stdout, stderr = lab.command("env", "up", str(lab.folder / "lab.yaml"), "--name", ID)
    assert code == 0, stderr
    assert ID in stdout
    assert len(lab.members()) == 3
    yield lab
    code, _, stderr = lab.command("env", "down", ID)
    assert code == 0, stderr
    assert not lab.left()


def run_on(lab: Sandbox, scenario: str, out: str, *arguments: str) -> LabRun:
    return lab.run(scenario, "--env", ID, *arguments, out=out)


ALL_UP = {"node-1": "up", "node-2": "up", "node-3": "up"}


@pytest.mark.sample(1)
@pytest.mark.parametrize("scenario", ["leader-paused-long", "leader-killed-long"])
def test_watchdog_reverts_fault_when_runner_is_killed(
    standing: Sandbox, note_time: Callable[[str, float], None], scenario: str
) -> None:
    """The watchdog resumes or restarts the member, the fingerprint matches, and the next run is accepted."""
    run = run_on(standing, scenario, "first")
    run.reached(ev.FaultInjected)
    before = standing.members()
    assert any(seen.stopped for seen in before) or len(before) == 2
    run.strike()
    run.ended()
    seconds = wait_until_all_running(standing)
    note_time(f"standing environment, runner killed: {scenario}", seconds)
    wait_for(lambda: not any(seen.is_watchdog for seen in standing.alive()), within=60, what="the watchdog goes")
    assert run.events(ev.EnvironmentVerified)[-1].clean
    verdict = run.verdict()
    assert (verdict.outcome, verdict.environment) == ("crashed", "clean")
    assert verdict.verdict != "pass"
    code, state = read_env_status(standing)
    assert state.pop("addresses").keys() == ALL_UP.keys()
    assert (code, state) == (0, {"id": ID, "members": ALL_UP, "dirty": [], "open_run": "", "needs_recover": False})
    following = run_on(standing, "leader-paused", "second")
    assert_passed(following)


def wait_until_all_running(lab: Sandbox) -> float:
    """Wait until three members are running and none is paused, and return the seconds taken."""
    began = time.monotonic()

    def whole() -> bool:
        members = lab.members()
        return len(members) == 3 and not any(seen.stopped for seen in members)

    wait_for(whole, within=WAIT_TIMEOUT_S, what=lambda: f"three running members: {lab.left()}")
    return time.monotonic() - began


def test_a_runner_killed_before_any_fault_leaves_nothing_to_recover(standing: Sandbox) -> None:
    """Nothing was changed, so the next run is accepted without ``recover``."""
    run = run_on(standing, "leader-paused", "first")
    run.in_phase("baseline")
    run.strike()
    run.ended()
    wait_for(lambda: not any(seen.is_watchdog for seen in standing.alive()), within=60, what="the watchdog goes")
    assert read_env_status(standing)[1]["open_run"] == ""
    following = run_on(standing, "leader-paused", "second")
    assert_passed(following)


@pytest.mark.sample("leader-killed-long")
@pytest.mark.parametrize("scenario", ["leader-paused-long", "leader-killed-long"])
def test_runs_are_rejected_until_recover_if_both_are_dead(standing: Sandbox, scenario: str) -> None:
    """With runner and watchdog dead, the next run exits with code 3 and suggests ``recover``. After that, a run passes."""
    run = run_on(standing, scenario, "first")
    run.reached(ev.FaultInjected)
    kill_both(run)
    state = read_env_status(standing)[1]
    assert sorted(state["members"].values()) == sorted(["up", "up", "paused" if "paused" in scenario else "down"])
    assert (state["open_run"], state["needs_recover"]) == (str(run.folder), True)

    refused = run_on(standing, "leader-paused", "second")
    assert refused.ended() == 3
    assert f"recover {ID}" in refused.said()

    code, stdout, stderr = standing.command("recover", ID)
    assert code == 0, stdout + stderr
    code, state = read_env_status(standing)
    assert state.pop("addresses").keys() == ALL_UP.keys()
    assert (code, state) == (0, {"id": ID, "members": ALL_UP, "dirty": [], "open_run": "", "needs_recover": False})
    following = run_on(standing, "leader-paused", "third")
    assert_passed(following)


def test_one_run_at_a_time(standing: Sandbox) -> None:
    """A second run exits with code 2, or waits if given ``--wait``, and all members are up afterwards."""
    first = run_on(standing, "leader-paused", "first")
    first.reached(ev.FaultInjected)
    second = run_on(standing, "leader-paused", "second")
    assert second.ended() == 2
    assert "--wait" in second.said()
    third = run_on(standing, "leader-killed", "third", "--wait", "30s")
    assert_passed(first)
    assert_passed(third)
    ends = first.entries()[-1].t, third.entries()[0].t
    assert ends[0] < ends[1], "the third run began after the first had ended"
    assert read_env_status(standing)[1]["members"] == ALL_UP


def test_member_killed_from_outside_is_restarted(standing: Sandbox) -> None:
    """The run exits with code 3 because the mesh is broken. Its watchdog starts the member, and the next run passes."""
    run = run_on(standing, "leader-paused", "first")
    held = run.reached(ev.FaultIntended).members[0]
    run.reached(ev.FaultInjected)
    victim = next(seen for seen in standing.members() if f"MESHKIT_CHAOS_MEMBER={held}" not in seen.words)
    os.kill(victim.pid, signal.SIGKILL)
    assert run.ended(within=60) == 3, run.said()
    wait_for(lambda: read_env_status(standing)[0] == 0, within=60, what="all members are up")
    assert read_env_status(standing)[1]["members"] == ALL_UP
    assert_passed(run_on(standing, "leader-paused", "second"))


def test_recover_does_not_guess_when_results_are_deleted(standing: Sandbox) -> None:
    """Without a record, ``recover`` names the paused member and the way out, and succeeds once all members run."""
    run = run_on(standing, "leader-paused-long", "first")
    held = run.reached(ev.FaultIntended).members[0]
    run.reached(ev.FaultInjected)
    kill_both(run)
    shutil.rmtree(run.out)
    refused = run_on(standing, "leader-paused", "second")
    assert (refused.ended(), f"recover {ID}" in refused.said()) == (3, True)
    code, stdout, _ = standing.command("recover", ID)
    assert (code, f"{held} is paused" in stdout, "env down" in stdout) == (3, True, True), stdout
    frozen = next(seen for seen in standing.members() if seen.stopped)
    os.kill(frozen.pid, signal.SIGCONT)
    code, stdout, _ = standing.command("recover", ID)
    assert code == 0, stdout
    following = run_on(standing, "leader-paused", "third")
    assert_passed(following)


def test_recovering_an_old_run_leaves_the_active_run_alone(standing: Sandbox) -> None:
    """The environment was redeployed after the crash, so its current faults belong to another run and stay active."""
    old = run_on(standing, "leader-paused-long", "old")
    old.reached(ev.FaultInjected)
    kill_both(old)
    assert standing.command("env", "down", ID)[0] == 0
    code, _, stderr = standing.command("env", "up", str(standing.folder / "lab.yaml"), "--name", ID)
    assert code == 0, stderr
    run = run_on(standing, "leader-paused", "new")
    run.reached(ev.FaultInjected)
    code, stdout, _ = standing.command("recover", str(old.out))
    assert code == 0, stdout
    assert_passed(run)
    assert run.verdict().verdict == "pass"


@pytest.mark.sample(1)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=lambda number: number.name)
def test_an_interrupted_env_up_leaves_no_member(lab: Sandbox, number: signal.Signals) -> None:
    """An interrupted ``env up`` stops everything that it started, and can be run again."""
    words = ("env", "up", str(lab.folder / "lab.yaml"), "--name", ID)
    first = lab.start(*words, "--var", "delay=8")
    wait_for(lab.members, within=60, what="a first member")
    first.strike(number)
    assert first.ended() == 2, first.said()
    lab.gone(what="interrupted env up")
    assert lab.command(*words)[0] == 0
    assert lab.command("env", "down", ID)[0] == 0
    assert not lab.left()


def test_env_down_cleans_up_after_a_killed_env_up(lab: Sandbox) -> None:
    """After SIGKILL during ``env up``, a second ``env up`` reports the leftovers and ``env down`` removes them."""
    words = ("env", "up", str(lab.folder / "lab.yaml"), "--name", ID)
    first = lab.start(*words, "--var", "delay=8")
    wait_for(lab.members, within=60, what="a first member")
    first.strike()
    first.ended()
    code, _, stderr = lab.command(*words)
    assert (code, f"env down {ID}" in stderr) == (2, True), stderr
    assert lab.command("env", "down", ID)[0] == 0
    assert not lab.left()
