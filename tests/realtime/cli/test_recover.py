"""Tests that ``recover`` restores an attached environment from whatever state is left, or explains what to do."""

import shutil
import threading
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import load_open_run, load_quarantine
from meshkit_chaos.verdict.journal.files import Journal
from tests.support.cli.file_mesh import FileMesh
from tests.support.run.in_process_cli import command

ALL_MEMBERS = ["a", "b", "c"]


@pytest.fixture
def mesh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FileMesh:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "history"))
    monkeypatch.delenv("MESHKIT_CHAOS_ALLOW_COMMANDS", raising=False)
    return FileMesh(tmp_path / "mesh")


def test_record_alone_is_enough_to_recover(mesh: FileMesh, tmp_path: Path) -> None:
    """A fresh machine registers the environment from the results and reverts the fault, once commands are allowed."""
    mesh.crash()
    shutil.rmtree(tmp_path / "state")
    rejected = command("recover", mesh.out)
    assert (rejected.code, mesh.up) == (3, ["b", "c"])
    assert "--allow-commands" in rejected.out
    assert "touch up-$0" in rejected.out
    undone = command("recover", mesh.out, "--allow-commands")
    assert (undone.code, mesh.up) == (0, ALL_MEMBERS), undone
    assert load_open_run(environment_folder("files")) is None


def test_reregistered_environment_is_recovered_from_record(mesh: FileMesh, tmp_path: Path) -> None:
    """A newly registered environment knows of no run, but the record does, so the member is restarted."""
    mesh.crash()
    shutil.rmtree(tmp_path / "state")
    assert command("env", "up", mesh.document, "--allow-commands").code == 0
    assert command("recover", mesh.out).code == 0
    assert mesh.up == ALL_MEMBERS


def test_moved_environment_file_can_be_passed(mesh: FileMesh, tmp_path: Path) -> None:
    """If the environment file moved, ``recover`` reports that it is missing and works with --env."""
    mesh.crash()
    shutil.rmtree(tmp_path / "state")
    moved = mesh.folder.rename(tmp_path / "elsewhere")
    rejected = command("recover", moved / "results", "--allow-commands")
    assert rejected.code == 3
    assert "--env" in rejected.out
    undone = command("recover", moved / "results", "--env", moved / "env.yaml", "--allow-commands")
    assert undone.code == 0, undone
    assert (moved / "up-a").exists()


def test_each_recover_retries_the_action_until_it_works(mesh: FileMesh) -> None:
    """If the action succeeds without effect, recover exits with 3 and names the problem. Once it works, recover succeeds."""
    mesh.write(start="test -e works || exit 0; ")
    mesh.crash()
    for _ in range(2):
        recovery = command("recover", "files")
        assert (recovery.code, "a is down" in recovery.out) == (3, True), recovery
    (mesh.folder / "works").touch()
    assert command("recover", "files").code == 0
    assert (mesh.up, mesh.pulled) == (ALL_MEMBERS, ["start a"])


def test_failed_action_output_is_shown(mesh: FileMesh) -> None:
    """The action's last output appears in ``recover`` and in ``env status``, for whoever must fix it manually."""
    mesh.write(start="echo connection refused >&2; exit 1; ")
    mesh.crash()
    assert "connection refused" in command("recover", "files").out
    why = load_quarantine(environment_folder("files"))
    assert why is not None
    assert any("connection refused" in line for line in why.differences)
    assert "connection refused" in command("env", "status").out


def test_member_that_is_up_but_not_ready_stays_dirty(mesh: FileMesh, golden) -> None:
    """If a member moved to another address, recover exits with 3 until the environment file is updated."""
    mesh.write(ready="ready")
    mesh.crash()
    recovery = command("recover", "files")
    assert recovery.code == 3
    assert recovery.out == golden
    assert command("recover", "files", "--accept").code == 3
    mesh.write(ready="up")
    assert command("recover", "files", "--env", mesh.document, "--allow-commands").code == 0


def test_open_run_is_recovered_without_its_record(mesh: FileMesh) -> None:
    """If the results are lost but the environment has an open run, members that are down are started."""
    shutil.rmtree(mesh.crash())
    undone = command("recover", "files")
    assert (undone.code, mesh.up, mesh.pulled) == (0, ALL_MEMBERS, ["start a"]), undone
    assert load_open_run(environment_folder("files")) is None


def test_recover_works_from_environment_file_alone(mesh: FileMesh, golden) -> None:
    """On a fresh machine, recover exits with 0 if all members are up. A member that no run stopped is only reported."""
    assert command("recover", mesh.document, "--allow-commands").code == 0
    (mesh.folder / "up-b").unlink()
    recovery = command("recover", mesh.document, "--allow-commands")
    assert (recovery.code, "b is down" in recovery.out, mesh.pulled) == (3, True, []), recovery
    assert recovery.out == golden


def test_an_environment_that_ends_with_its_run_needs_no_recovery(mesh: FileMesh, tmp_path: Path, golden) -> None:
    """An environment that is torn down with its run leaves nothing behind, so recover starts nothing and exits with 0."""
    document = tmp_path / "lab.yaml"
    document.write_text("version: 1\nname: lab\nkind: simulated\nmembers: [a]\n")
    ended = command("recover", document)
    assert ended.code == 0
    assert ended.out == golden


def test_changed_binary_needs_accept_option(mesh: FileMesh, golden) -> None:
    """If all members are up but run a different binary, recover exits with 3 and suggests --accept."""
    mesh.write(observe=", binary: {command: [echo, build-2]}")
    mesh.crash()
    recovery = command("recover", "files")
    assert (recovery.code, "--accept" in recovery.out) == (3, True)
    assert recovery.out == golden
    accepted = command("recover", "files", "--accept")
    assert (accepted.code, "accepted" in accepted.out, "rolled back" in accepted.out) == (0, True, False)
    assert load_quarantine(environment_folder("files")) is None


@pytest.mark.parametrize("then", ["unregistered", "registered again", "marker of an earlier release"])
def test_an_accepted_run_is_never_rolled_back(mesh: FileMesh, tmp_path: Path, then: str) -> None:
    """Its journal stays dirty, but the member that the owner has stopped since is left alone."""
    mesh.write(observe=", binary: {command: [echo, build-2]}")
    mesh.crash()
    assert command("recover", "files", "--accept").code == 0
    if then == "marker of an earlier release":
        (marker,) = (tmp_path / "state").rglob("accepted-*")
        marker.rename(environment_folder("files") / marker.name)
    else:
        assert command("env", "down", "files").code == 0
    if then == "registered again":
        assert command("env", "up", mesh.document, "--allow-commands").code == 0
    (mesh.folder / "up-a").unlink()
    recovery = command("recover", mesh.out, "--allow-commands")
    assert (recovery.code, "nothing to roll back" in recovery.out, mesh.up) == (0, True, ["b", "c"]), recovery
    again = command("run", "--file", mesh.folder / "scenarios.yaml", "--out", mesh.out, "--allow-commands")
    assert (again.code, "is not empty" in again.err) == (4, True), again


def test_recover_waits_for_active_watchdog(mesh: FileMesh, tmp_path: Path, golden) -> None:
    """Recover does not interfere with a watchdog that is still writing the record, even if the state directory is gone."""
    run = mesh.crash()
    shutil.rmtree(tmp_path / "state")
    journal = Journal.take_over(run, SystemClock(), writer="watchdog", reason="the runner died")
    rejected = command("recover", run, "--allow-commands")
    assert (rejected.code, mesh.pulled) == (3, [])
    assert rejected.out == golden
    threading.Timer(0.5, journal.close).start()
    undone = command("recover", run, "--allow-commands", "--wait", "60s")
    assert (undone.code, mesh.up) == (0, ALL_MEMBERS), undone


def test_a_fault_that_another_machine_holds_is_left_alone(mesh: FileMesh, golden) -> None:
    """If a run on another machine holds the required lease, recover runs no action and names the holder."""
    mesh.write(more="lease: staging")
    mesh.crash()
    assert command("history", "lease", "take", "staging", "--holder", "a run on host-b").code == 0
    recovery = command("recover", "files")
    assert (recovery.code, mesh.up, mesh.pulled) == (3, ["b", "c"], [])
    assert "host-b" in recovery.out
    (mesh.folder / "no-history").touch()
    without_history = command("recover", "files", "--history", mesh.folder / "no-history")
    assert (without_history.code, mesh.pulled) == (3, [])
    assert without_history.out == golden
    assert command("history", "lease", "release", "staging", "--token", "1").code == 0
    assert command("recover", "files").code == 0
    assert mesh.up == ALL_MEMBERS


@pytest.mark.parametrize("target", ["chaos-compare", "My_Results", ".", "nested/out"])
def test_directory_without_runs_is_not_taken_for_an_environment(mesh: FileMesh, monkeypatch, target: str) -> None:
    """A command that is killed while it builds leaves a directory without runs. The hint is about that directory."""
    (mesh.folder / "work" / target).mkdir(parents=True)
    monkeypatch.chdir(mesh.folder / "work")
    recovery = command("recover", target)
    assert recovery.code == 4
    assert f"{target} has no results" in recovery.err
    assert "before its first run" in recovery.err


def test_environment_is_recovered_beside_a_directory_of_its_name(mesh: FileMesh, monkeypatch) -> None:
    """A directory without runs does not hide the environment that has the same name."""
    mesh.crash()
    (mesh.folder / "files").mkdir()
    monkeypatch.chdir(mesh.folder)
    assert (command("recover", "files").code, mesh.up) == (0, ALL_MEMBERS)
