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
def disk(lab: Sandbox) -> Iterator[SmallDisk]:
    small = small_disk(lab.folder / "disk")
    try:
        yield small
    finally:
        lab.sweep()
        small.close()


@pytest.mark.sample(1)
@pytest.mark.parametrize("scenario", ["leader-paused-long", "leader-killed-long"])
def test_disk_filling_during_a_fault_rolls_the_run_back(lab: Sandbox, disk: SmallDisk, scenario: str) -> None:
    """The run is rolled back as soon as its record cannot be written, and the error names the full disk."""
    run = disk.run(lab, scenario)
    run.reached(ev.FaultInjected)
    disk.fill()
    assert run.ended() in (2, 3), run.said()
    verdict = assert_undone(run)
    assert (verdict.outcome, verdict.environment) == ("aborted", "clean")
    assert f"{disk.folder}" in run.said() + run.printed()
    assert "disk is full" in run.said() + run.printed()


@pytest.mark.sample(1)
@pytest.mark.parametrize("phase", ["deploy", "baseline"])
def test_nothing_is_injected_once_the_disk_is_full(lab: Sandbox, disk: SmallDisk, phase: str) -> None:
    """A fault is never injected unless its intent has been written to disk."""
    run = disk.run(lab, "leader-paused", "--var", "delay=1")
    run.in_phase(phase)
    disk.fill()
    assert run.ended() == 2, run.said()
    verdict = assert_undone(run)
    assert not run.events(ev.FaultIntended)
    assert verdict.environment in ("clean", "untouched")


def test_run_on_an_already_full_disk_fails_with_a_message(lab: Sandbox, disk: SmallDisk) -> None:
    """If the record cannot even be created, nothing is deployed."""
    disk.fill()
    run = disk.run(lab, "leader-paused")
    assert run.ended() == 2, run.said()
    assert "disk is full" in run.said() or os.strerror(errno.ENOSPC) in run.said()
    assert not lab.left()


def test_watchdog_rolls_back_on_a_full_disk(lab: Sandbox, disk: SmallDisk, note_time: Callable[[str, float], None]) -> None:
    """The watchdog needs no free space to roll back, and records its work in the space reserved for that."""
    run = disk.run(lab, "leader-paused-long")
    run.reached(ev.FaultInjected)
    run.strike(signal.SIGSTOP)
    disk.fill()
    run.strike()
    run.ended()
    note_time("runner killed on a full disk", lab.gone(what="runner killed on a full disk"))
    verdict = assert_undone(run)
    assert (verdict.outcome, verdict.environment) == ("crashed", "clean")


def test_watchdog_rolls_back_without_reserved_space(lab: Sandbox, disk: SmallDisk) -> None:
    """Even without the reserved space, everything is rolled back, and ``recover`` completes the record later."""
    run = disk.run(lab, "leader-paused-long")
    run.reached(ev.FaultInjected)
    run.strike(signal.SIGSTOP)
    for kept in run.folder.glob(".*reserve*"):
        kept.unlink()
    disk.fill()
    run.strike()
    run.ended()
    lab.gone(what="runner killed without a byte left")
    assert run.verdict().verdict != "pass"
    disk.free()
    recovered = lab.start("recover", str(run.out))
    assert recovered.ended() == 0, recovered.printed() + recovered.said()


def test_persistent_environment_is_restored_without_a_journal(lab: Sandbox, disk: SmallDisk) -> None:
    """The paused member of a persistent environment is resumed even though the journal is not writable."""
    code, _, stderr = lab.command("env", "up", str(lab.folder / "lab.yaml"), "--name", "lab")
    assert code == 0, stderr
    run = disk.run(lab, "leader-paused-long", "--env", "lab")
    run.reached(ev.FaultInjected)
    run.strike(signal.SIGSTOP)
    disk.refuse_writing(run)
    run.strike()
    run.ended()
    wait_for(lambda: not any(seen.stopped for seen in lab.members()), within=60, what=f"running members: {lab.left()}")
    assert len(lab.members()) == 3
    wait_for(lambda: not any(seen.is_watchdog for seen in lab.alive()), within=60, what="the watchdog's exit")
    assert lab.command("env", "down", "lab")[0] == 0
    assert not lab.members()


def test_run_that_cannot_start_releases_the_environment(lab: Sandbox, disk: SmallDisk) -> None:
    """If the disk has space for the invocation's log but not for a record, the environment has no open run."""
    code, _, stderr = lab.command("env", "up", str(lab.folder / "lab.yaml"), "--name", "lab")
    assert code == 0, stderr
    disk.fill()
    disk.leave(64 * 1024)
    run = disk.run(lab, "leader-paused", "--env", "lab")
    assert run.ended() == 2, run.said()
    assert "disk is full" in run.said() + run.printed()
    code, stdout, _ = lab.command("env", "status", "lab")
    assert (code, "open" in stdout) == (0, False), stdout
    assert lab.command("env", "down", "lab")[0] == 0
