"""Upgrades of a persistent environment, which must get its first version back or be reported as dirty."""

import asyncio
import contextlib
import json
import os
import shlex
import shutil
import signal
import time
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.run.rollback.after_crash import RecoveryOptions, read_events, undo_run
from meshkit_chaos.run.rollback.owner_changes import OwnerChanges
from meshkit_chaos.run.rollback.versions import DATA_NOT_CHECKED
from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import Sandbox, wait_for
from tests.support.lab.versioned_servers import (
    ALL,
    BACK,
    ONE,
    OTHER,
    add_set_workload,
    starts,
    write_project,
)


def start_persistent(sandbox: Sandbox, *steps: dict, new: str = "2") -> None:
    write_project(sandbox.folder, {"to": OTHER}, *steps, own="1", other=new)
    code, _, err = sandbox.command("env", "up", "web.yaml")
    assert code == 0, err


@pytest.mark.sample(1)
@pytest.mark.parametrize(("new", "code"), [("2", 0), ("broken", 1)])
def test_a_running_system_needs_the_flag_and_gets_its_first_version_back(sandbox, tmp_path, new, code):
    """That also holds if the new version cannot start."""
    start_persistent(sandbox, ALL, new=new)
    assert "--allow-upgrade" in "".join(sandbox.command("plan", "--env=web")[1:])
    assert "--allow-upgrade" in sandbox.command("run", "--env=web")[2]
    assert starts(tmp_path, "a") == ["1 - own"]
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    assert (run.ended(within=90), run.verdict().environment) == (code, "clean"), run.said()
    assert [starts(tmp_path, member)[-1][0] for member in "ab"] == ["1", "1"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("lost", ["watchdog", "runner", "journal"])
def test_the_first_version_is_restored_after_the_runner_is_killed(sandbox, tmp_path, lost):
    """The watchdog does that, or else `recover`, even without the run's results. Only the owner can vouch for the data."""
    start_persistent(sandbox, ONE, {"wait": "30s"})
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    run.reached(ev.RevertDone)
    for pid in (run.hang(), run.process.pid) if lost == "runner" else (run.watchdog, run.hang(), run.process.pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    run.ended()
    wait_for(lambda: all(one.is_member for one in sandbox.alive()), within=60, what=sandbox.left)
    if lost == "journal":
        shutil.rmtree(run.out)
    code, out, err = sandbox.command("recover", "web")
    assert (code, DATA_NOT_CHECKED in out) == (3, True), out + err
    for words in (("recover", "web"), ("env", "status"), ("run", "--env=web", "--allow-upgrade")):
        assert sandbox.command(*words)[0] == 3, words
    assert sandbox.command("recover", "web", "--accept", "--wait=1m")[0] == 0
    assert sandbox.command("env", "status")[0] == 0
    assert (starts(tmp_path, "a"), starts(tmp_path, "b")) == (["1 - own", "2 1 own", "1 2 own"], ["1 - own"])
    assert len(sandbox.members()) == 2
    for member in sandbox.members():  # a later `stop` or `upgrade` needs this signal
        ignored = int(Path(f"/proc/{member.pid}/status").read_text().partition("SigIgn:")[2].split()[0], 16)
        assert not ignored & 1 << signal.SIGTERM - 1


def crash_after_canary(sandbox: Sandbox):
    """Upgrade one member of a persistent environment, kill the runner and its watchdog, and return the run."""
    start_persistent(sandbox, ONE, {"wait": "30s"})
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    run.reached(ev.RevertDone)
    for pid in (run.watchdog, run.hang(), run.process.pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    run.ended()
    wait_for(lambda: all(one.is_member for one in sandbox.alive()), within=60, what=sandbox.left)
    return run


@pytest.mark.sample(1)
@pytest.mark.sample(1)
@pytest.mark.parametrize("then", ["removed", "accepted", "redeployed"])
def test_a_crashed_run_needs_no_recovery_after_env_down(sandbox, then):
    """Its faults ended with the members, although its journal does not say so."""
    run = crash_after_canary(sandbox)
    if then == "accepted":
        assert sandbox.command("recover", "web", "--accept")[0] == 0
    if then == "redeployed":
        for member in sandbox.members():
            os.kill(member.pid, signal.SIGKILL)
        wait_for(lambda: not sandbox.members(), within=60, what=sandbox.left)
        assert sandbox.command("env", "up", "web.yaml")[0] == 0
    assert sandbox.command("env", "down", "web")[0] == 0
    code, out, err = sandbox.command("recover", str(run.out))
    assert (code, "nothing to roll back" in out, sandbox.alive()) == (0, True, []), out + err


@pytest.mark.sample(1)
@pytest.mark.parametrize("names", [["a"], ["b"], ["a", "b"], ["b", "a"]])
def test_an_upgrade_is_invalid_if_a_member_kept_the_new_version(sandbox, tmp_path, names):
    """Only `a` was upgraded and accepted. The order of the targets is irrelevant, and no member is restarted."""
    crash_after_canary(sandbox)
    assert json.loads(sandbox.command("env", "status", "--format=json")[1])[0]["upgraded"] == ["a"]
    code, out, err = sandbox.command("recover", "web", "--accept")
    assert (code, "including the new version on a\n" in out) == (0, True), out + err
    assert "upgraded to the new version: a\n" in sandbox.command("env", "status")[1]
    steps = (ONE | {"target": {"names": [name]}} for name in names)
    write_project(tmp_path, {"to": OTHER}, *steps, own="1", other="2")
    again = sandbox.run("trial", "--env=web", "--allow-upgrade", out="again")
    assert (again.ended(within=90), again.verdict().verdict) == (2, "invalid"), again.said()
    assert "the new version was already running on a" in str(again.verdict().findings)
    assert [len(starts(tmp_path, member)) for member in "ab"] == [2, 1]


def test_an_irreversible_upgrade_is_reported_and_leaves_every_member_running(sandbox, tmp_path):
    """Only one member tries the old version. After `--accept`, the new version is the system's own."""
    start_persistent(sandbox, ALL, new="one-way")
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    assert run.ended() == 3, run.said()
    before = run.verdict()
    advice = run.printed().partition("current state: meshkit-chaos ")[2].splitlines()[0]
    code, out, err = sandbox.command("recover", "web", "--wait=1m")
    assert code == 3
    assert "this version cannot read the data" in " ".join((out + err).split())
    assert sorted(len(starts(tmp_path, member)) for member in "ab") == [2, 6]
    assert len(sandbox.members()) == 2
    code, out, err = sandbox.command(*shlex.split(advice))
    assert code == 0, out + err
    assert sorted(len(starts(tmp_path, member)) for member in "ab") == [2, 6]
    assert (run.verdict().outcome, run.verdict().findings[1:]) == ("completed", before.findings[1:])
    again = sandbox.run("trial", "--env=web", "--allow-upgrade", out="again")
    assert (again.ended(), again.verdict().verdict) == (2, "invalid")


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("new", "problem"),
    [
        ("2", ""),
        ("spoils-data", "up was not good"),
        *((new, "of the workload values") for new in ("moves-data", "half-migrated", "drops-data", "dies-later")),
    ],
)
def test_the_restored_version_must_work_and_have_its_data(sandbox, tmp_path, new, problem):
    """A ready member is not enough. Only `--accept` clears such a problem, and a lost write fails the run."""
    write_project(tmp_path, {"to": OTHER}, ONE, {"wait": "1s"}, own="1", other=new, members=["a"])
    add_set_workload(tmp_path)
    assert sandbox.command("env", "up", "web.yaml")[0] == 0
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    assert (run.ended(within=90), problem in run.said()) == (3 if problem else 0, True), run.said() + run.printed()
    if new in ("moves-data", "half-migrated", "drops-data"):
        assert (run.verdict().verdict, any(one.lost_writes for one in run.events(ev.ProblemNoted))) == ("fail", True)
    advice = "until you repair its data and run `meshkit-chaos recover web --accept"
    assert (advice in sandbox.command("env", "status", "web")[1]) == bool(problem)
    assert sandbox.command("recover", "web", "--wait=1m")[0] == (3 if problem else 0)
    assert sandbox.command("recover", "web", "--accept", "--wait=1m")[0] == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(("new", "lose", "code"), [("copies-data", "0s", 3), ("copies-data", "1m", 0), ("2", "0s", 0)])
def test_a_rollback_step_that_loses_writes_leaves_the_system_dirty(sandbox, tmp_path, new, lose, code):
    """The old version has its own values, but not those that the new version accepted."""
    write_project(tmp_path, {"to": OTHER}, ONE, {"wait": "2s"}, BACK, own="1", other=new, members=["a"])
    add_set_workload(tmp_path, lose=lose)
    assert sandbox.command("env", "up", "web.yaml")[0] == 0
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    assert run.ended(within=90) == code, run.said() + run.printed()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("seconds", "steps"), [(4, [ALL]), (8, [ALL]), (12, [ONE]), (14, [ONE, BACK]), (14, [ALL, BACK])])
def test_a_restored_version_that_exits_later_is_not_clean(sandbox, seconds, steps):
    """The member gets the new version again."""
    start_persistent(sandbox, *steps, new=f"old-lasts-{seconds}")
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    assert (run.ended(within=120), "exited soon after its start" in run.said()) == (3, True), run.said()
    assert len(sandbox.members()) == 2


@pytest.mark.sample(1)
@pytest.mark.parametrize(("new", "code"), [("one-way", 3), ("old-lasts-4", 1)])
def test_a_failed_rollback_step_leaves_every_member_running(sandbox, new, code):
    """The members that the scenario itself has broken get the new version again, unless a restart repairs them."""
    start_persistent(sandbox, ALL, BACK, {"wait": "6s"}, new=new)
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    assert (run.ended(within=150), len(sandbox.members())) == (code, 2), run.said()
    assert sandbox.command("recover", "web", "--accept", "--wait=1m")[0] == 0


def test_an_interrupted_check_of_the_restored_version_is_repeated(sandbox, tmp_path):
    """The runner is killed after the old version has started, and before it exits."""
    start_persistent(sandbox, ONE, new="old-lasts-14")
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    wait_for(lambda: len(starts(tmp_path, "a")) == 3, within=90, what=run.said)
    time.sleep(1)  # the restart ends, and the check begins
    os.kill(run.hang(), signal.SIGKILL)
    run.ended(within=120)
    assert sandbox.command("recover", "web", "--wait=2m", within=240)[0] == 3
    assert len(sandbox.members()) == 2


def test_the_watchdog_keeps_the_versions_after_a_refused_acceptance(sandbox, tmp_path, monkeypatch):
    """The user has asked for the new version, so no member may be downgraded in the background."""
    start_persistent(sandbox, ALL, new="one-way")
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    assert run.ended(within=90) == 3, run.said()
    os.kill(run.watchdog, signal.SIGKILL)  # the test makes its next attempt, without the delay
    broken = sandbox.members()[0].pid
    Path(f"/proc/{broken}/cwd/values").unlink()
    Path(f"/proc/{broken}/cwd/values").symlink_to("/absent/values")
    os.kill(broken, signal.SIGKILL)
    assert sandbox.command("recover", "web", "--accept", "--wait=1m")[0] == 3
    before = {member: len(starts(tmp_path, member)) for member in "ab"}
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setattr("tempfile.tempdir", str(sandbox.temporary))
    options = RecoveryOptions(writer="watchdog", reason="", owner_changes=OwnerChanges(read_events(run.folder)))
    assert asyncio.run(undo_run(run.folder, SystemClock(), options)).left
    assert [line for member in "ab" for line in starts(tmp_path, member)[before[member] :] if line.startswith("1 ")] == []


@pytest.mark.sample(1)
@pytest.mark.parametrize("new", ["turns-unready", "dies-later"])
def test_an_unready_canary_stops_the_upgrade_of_a_running_system(sandbox, tmp_path, new):
    """The other member is never restarted."""
    start_persistent(sandbox, ONE, {"wait": "5s"}, ALL, new=new)
    run = sandbox.run("trial", "--env=web", "--allow-upgrade")
    run.ended(within=120)
    assert (run.verdict().verdict, run.verdict().environment) == ("fail", "clean"), run.said()
    assert ([one[0] for one in starts(tmp_path, "a")], starts(tmp_path, "b")) == (["1", new[0], "1"], ["1 - own"])
