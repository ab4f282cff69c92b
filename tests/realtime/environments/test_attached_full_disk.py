"""Tests for a full state disk: injected faults are still reverted, and nothing new is started."""

import os
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.cli import app
from meshkit_chaos.faults import Kill, LeverCall, Pause, Resume, Start
from meshkit_chaos.verdict.journal import events as ev
from tests.support.command_stopping import stop_command
from tests.support.environments.attached_mesh import Mesh, wait_for
from tests.support.environments.attached_runs import attach_mesh, read_run_record, run, run_and_close, start
from tests.support.lab.lab_disk import SmallDisk, small_disk


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SmallDisk]:
    small = small_disk(tmp_path / "disk")
    try:
        yield small
    finally:
        small.close()


@pytest.fixture
def mesh(tmp_path: Path, disk: SmallDisk, monkeypatch: pytest.MonkeyPatch) -> Iterator[Mesh]:
    """A mesh whose state is on the small disk. Its own directory and the results are on another disk."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(disk.seen / "state"))
    monkeypatch.delenv("MESHKIT_CHAOS_ALLOW_COMMANDS", raising=False)
    running = Mesh(tmp_path / "mesh", "full-mesh")
    try:
        yield running
    finally:
        running.end()


@pytest.mark.parametrize(("fault", "undo"), [(Pause("node-2"), Resume("node-2")), (Kill("node-2"), Start("node-2"))])
def test_undo_works_on_a_full_disk(mesh: Mesh, disk: SmallDisk, fault: LeverCall, undo: LeverCall) -> None:
    """An injected fault is reverted even though the undo command cannot be recorded first."""
    environment = attach_mesh(mesh)

    async def there_and_back(it: object) -> None:
        await environment.pull(fault)
        assert mesh.state("node-2") != "up"
        disk.fill_with_files()
        await environment.pull(undo)

    run_and_close(environment, there_and_back)
    assert mesh.states == dict.fromkeys(mesh.ports, "up")


@pytest.mark.parametrize("fault", [Pause("node-2"), Kill("node-2")])
def test_fault_is_not_injected_if_it_cannot_be_recorded(mesh: Mesh, disk: SmallDisk, fault: LeverCall) -> None:
    """An injection that would be unknown after a crash is not started, and the error names the full disk."""
    environment = attach_mesh(mesh)
    disk.fill_with_files()
    with pytest.raises(EnvironmentProblem, match=rf"action \w+ of node-2 .*{disk.seen}.*No space left"):
        run_and_close(environment, lambda it: it.pull(fault))
    assert mesh.acts == []
    assert mesh.states == dict.fromkeys(mesh.ports, "up")


def test_undo_works_with_a_full_temp_directory(mesh: Mesh, disk: SmallDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    """If a command's output cannot go to a file, it is kept in memory and still reported when the command fails."""
    environment = attach_mesh(mesh)
    (disk.seen / "tmp").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(disk.seen / "tmp"))

    async def there_and_back(it: object) -> None:
        await environment.pull(Pause("node-2"))
        disk.fill_with_files()
        mesh.make("breaks-resume")
        with pytest.raises(EnvironmentProblem, match="no such thing"):
            await environment.pull(Resume("node-2"))
        mesh.cure("breaks-resume")
        await environment.pull(Resume("node-2"))

    run_and_close(environment, there_and_back)
    assert mesh.states == dict.fromkeys(mesh.ports, "up")


def test_watchdog_reverts_on_a_full_disk(mesh: Mesh, disk: SmallDisk, tmp_path: Path) -> None:
    """If the runner gets SIGKILL while the state disk is full, the member is resumed and the environment is released."""
    mesh.write_scenario("pause", "60s")
    process = start(mesh, tmp_path / "out")
    wait_for(lambda: mesh.state("node-2") == "paused", what="node-2 is paused")
    wait_for(lambda: read_run_record(tmp_path / "out").first(ev.EffectObserved), what="the lever has come to its end")
    disk.fill_with_files()
    process.kill()
    process.wait()
    wait_for(lambda: mesh.state("node-2") == "up", what="node-2 runs again", within=60)
    wait_for(lambda: app.run(["env", "status"]) == 0, what="nothing is open any more", within=60)


def test_recover_works_on_a_full_disk(mesh: Mesh, disk: SmallDisk, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """With runner and watchdog dead, ``recover`` needs no disk space, and runs are rejected until it succeeds."""
    mesh.write_scenario("pause", "60s")
    process = start(mesh, tmp_path / "out")
    wait_for(lambda: mesh.state("node-2") == "paused", what="node-2 is paused")
    watchdog = read_run_record(tmp_path / "out").first(ev.WatchdogStarted)
    assert watchdog is not None
    stop_command(process.pid)  # so that it cannot roll back when it sees its watchdog die
    os.kill(watchdog[1].pid, signal.SIGKILL)
    process.kill()
    process.wait()
    disk.fill_with_files()
    mesh.make("breaks-resume")
    assert app.run(["recover", mesh.name]) == 3
    assert "node-2 is paused" in capsys.readouterr().out
    assert run(mesh, tmp_path / "again", "--wait", "5s") == 3
    mesh.cure("breaks-resume")
    assert app.run(["recover", mesh.name]) == 0
    assert mesh.states == dict.fromkeys(mesh.ports, "up")


def test_run_does_not_start_on_a_full_state_disk(
    mesh: Mesh, disk: SmallDisk, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A run must be recorded before it starts, so it exits with code 2, names the full disk and runs no action."""
    attach_mesh(mesh)
    disk.fill_with_files()
    assert run(mesh, tmp_path / "out", "--env", mesh.name) == 2
    stderr = capsys.readouterr().err
    assert "No space left" in stderr
    assert str(disk.seen) in stderr
    assert "Traceback" not in stderr
    assert mesh.acts == []
