"""Tests for a full results disk: no member is left running or paused, the record is readable, and no run passes."""

import errno
import os
import signal
from collections.abc import Callable, Iterator

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_disk import SmallDisk, small_disk
from tests.support.lab.lab_runs import Sandbox, assert_undone, wait_for


@pytest.fixture
def disk(corner: Sandbox) -> Iterator[SmallDisk]:
    small = small_disk(corner.folder / "disk")
    try:
        yield small
    finally:
        corner.sweep()
        small.close()


@pytest.mark.sample(1)
@pytest.mark.parametrize("scenario", ["leader-paused-long", "leader-killed-long"])
def test_disk_filling_during_a_fault_rolls_the_run_back(corner: Sandbox, disk: SmallDisk, scenario: str) -> None:
    """The run is rolled back as soon as its record cannot be written, and the error names the full disk."""
    run = disk.run(corner, scenario)
    run.reached(ev.FaultInjected)
    disk.fill()
    assert run.ended() in (2, 3), run.said()
    verdict = assert_undone(run)
    assert (verdict.outcome, verdict.environment) == ("aborted", "clean")
    assert f"{disk.folder}" in run.said() + run.printed()
    assert "disk is full" in run.said() + run.printed()


@pytest.mark.sample(1)
@pytest.mark.parametrize("phase", ["deploy", "baseline"])
def test_nothing_is_injected_once_the_disk_is_full(corner: Sandbox, disk: SmallDisk, phase: str) -> None:
    """A fault is never injected unless its intent has been written to disk."""
    run = disk.run(corner, "leader-paused")
    run.in_phase(phase)
    disk.fill()
    assert run.ended() == 2, run.said()
    verdict = assert_undone(run)
    assert not run.events(ev.FaultIntended)
    assert verdict.environment in ("clean", "untouched")


def test_run_on_an_already_full_disk_fails_with_a_message(corner: Sandbox, disk: SmallDisk) -> None:
    """If the record cannot even be created, nothing is deployed."""
    disk.fill()
    run = disk.run(corner, "leader-paused")
    assert run.ended() == 2, run.said()
    assert "disk is full" in run.said() or os.strerror(errno.ENOSPC) in run.said()
    assert not corner.left()


def test_watchdog_rolls_back_on_a_full_disk(corner: Sandbox, disk: SmallDisk, note_time: Callable[[str, float], None]) -> None:
    """The watchdog needs no free space to roll back, and records its work in the space reserved for that."""
    run = disk.run(corner, "leader-paused-long")
    run.reached(ev.FaultInjected)
    run.strike(signal.SIGSTOP)
    disk.fill()
    run.strike()
    run.ended()
    note_time("runner killed on a full disk", corner.gone(what="runner killed on a full disk"))
    verdict = assert_undone(run)
    assert (verdict.outcome, verdict.environment) == ("crashed", "clean")


def test_watchdog_rolls_back_without_reserved_space(corner: Sandbox, disk: SmallDisk) -> None:
    """Even without the reserved space, everything is rolled back, and ``recover`` completes the record later."""
    run = disk.run(corner, "leader-paused-long")
    run.reached(ev.FaultInjected)
    run.strike(signal.SIGSTOP)
    for kept in run.folder.glob(".*reserve*"):
        kept.unlink()
    disk.fill()
    run.strike()
    run.ended()
    corner.gone(what="runner killed without a byte left")
    assert run.verdict().verdict != "pass"
    disk.free()
    recovered = corner.start("recover", str(run.out))
    assert recovered.ended() == 0, recovered.printed() + recovered.said()


def test_persistent_environment_is_restored_without_a_journal(corner: Sandbox, disk: SmallDisk) -> None:
    """The paused member of a persistent environment is resumed even though the journal is not writable."""
    code, _, stderr = corner.command("env", "up", str(corner.folder / "etcd-lab.yaml"), "--name", "lab")
    assert code == 0, stderr
    run = disk.run(corner, "leader-paused-long", "--env", "lab")
    run.reached(ev.FaultInjected)
    run.strike(signal.SIGSTOP)
    disk.refuse_writing(run)
    run.strike()
    run.ended()
    wait_for(lambda: not any(seen.stopped for seen in corner.members()), within=60, what=f"running members: {corner.left()}")
    assert len(corner.members()) == 3
    assert corner.command("env", "down", "lab")[0] == 0
    assert not corner.members()


def test_run_that_cannot_start_releases_the_environment(corner: Sandbox, disk: SmallDisk) -> None:
    """If the disk has space for the invocation's log but not for a record, the environment has no open run."""
    code, _, stderr = corner.command("env", "up", str(corner.folder / "etcd-lab.yaml"), "--name", "lab")
    assert code == 0, stderr
    disk.fill()
    disk.leave(64 * 1024)
    run = disk.run(corner, "leader-paused", "--env", "lab")
    assert run.ended() == 2, run.said()
    assert "disk is full" in run.said() + run.printed()
    code, stdout, _ = corner.command("env", "status", "lab")
    assert (code, "open" in stdout) == (0, False), stdout
    assert corner.command("env", "down", "lab")[0] == 0
