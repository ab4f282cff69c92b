"""Tests of what a real loop-mounted disk keeps in a power loss, and of its removal after a crash."""

import asyncio
import os
import subprocess
import sys
import time
from contextlib import suppress
from itertools import count
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.process import disk as disks
from meshkit_chaos.environments.kinds.process.directory import create_data_folder, remove_data_folder
from meshkit_chaos.environments.kinds.process.impairments.stored_data import StoredDataFaults, damage_file
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.faults import Impose
from meshkit_chaos.faults.conditions import Figure, FileDamage, PowerLoss
from meshkit_chaos.slo import Duration

pytestmark = pytest.mark.skipif(bool(disks.disks_unavailable_reason()), reason="needs loop devices")

KILLED_AT_STEP = """
import itertools, os, sys
from pathlib import Path
from meshkit_chaos.environments.kinds.process import disk as disks

folder, steps = Path(sys.argv[1]), itertools.count()

def trace(frame, event, _):
    name = frame.f_code.co_name  # in `communicate`, a command has been started and outlives this process
    if name == "communicate" and event == "call" or name in {"make_disk", "discard_unsynced", "_mount_volume"}:
        if next(steps) == int(sys.argv[2]):
            os.kill(os.getpid(), 9)
        return trace

sys.settrace(trace)
disks.prepare_for_power_loss(folder)
disks.make_disk(folder, 2**24)
disks.discard_unsynced(folder)
"""


def assert_removed(data):
    assert remove_data_folder(data, "test") == ()
    assert disks.mounted_below(data.parent) == ()
    for _ in range(100):
        with suppress(OSError):  # other tests' devices come and go
            if not any(str(data) in file.read_text() for file in Path("/sys/block").glob("loop*/loop/backing_file")):
                return
        time.sleep(0.05)  # the kernel detaches a loop device asynchronously
    pytest.fail("a loop device is left")


@pytest.fixture
def disk(tmp_path):
    create_data_folder(tmp_path / "data", "test")
    folder = tmp_path / "data/m/disk"
    disks.prepare_for_power_loss(folder)
    disks.make_disk(folder, 2**24)
    yield folder
    assert_removed(tmp_path / "data")


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def test_only_synced_data_survives_repeated_power_losses(disk):
    """A correct replacement survives, an unsynced overwrite or replacement does not, and the markers are out of sight."""
    assert list(disk.iterdir()) == []
    for number in range(5):
        text = str(number) * 10_000
        (disk / "new").write_text(text)
        sync(disk / "new")
        (disk / "new").rename(disk / "careful")
        (disk / "new").write_text(text)
        (disk / "new").rename(disk / "careless")
        sync(disk)
        with (disk / "careful").open("r+b", buffering=0) as held_by_another_process:
            held_by_another_process.write(b"unsynced")
            assert disks.discard_unsynced(disk) == (True, False)
        assert ((disk / "careful").read_text(), (disk / "careless").read_text()) == (text, "")


def test_a_full_disk_can_lose_power(disk):
    """The markers need no free space."""
    with pytest.raises(OSError, match="No space"):
        (disk / "big").write_bytes(b"x" * 2**24)
    assert disks.discard_unsynced(disk) == (True, False)


def test_an_ordinary_directory_is_rejected(tmp_path):
    """Only a disk that the tool made for this purpose is shut down."""
    with pytest.raises(OSError, match="not a disk"):
        disks.discard_unsynced(tmp_path / "disk")


@pytest.mark.parametrize("every", [7, pytest.param(1, marks=pytest.mark.nightly)])
def test_nothing_is_left_after_sigkill_at_any_step(tmp_path, every):
    """The teardown leaves no mount or loop device, even if a command of the killed process is still running."""
    for step in count(step=every):
        data = tmp_path / f"data-{step}"
        create_data_folder(data, "test")
        code = subprocess.run([sys.executable, "-c", KILLED_AT_STEP, data / "m/disk", str(step)], check=False).returncode
        assert_removed(data)
        if code != -9:
            assert (code, step > 40) == (0, True)
            return


@pytest.mark.parametrize("damage", ["delete", "truncate", "flip-bits"])
def test_damage_to_one_file_lasts_without_syncing_the_others(disk, damage):
    """Otherwise `corrupt-file` would hide a missing fsync from a later `power-loss`."""
    (disk / "pid").write_bytes(b"1234")
    disks.sync_disk(disk)
    (disk / "log").write_bytes(b"unsynced")
    assert damage_file(disk, FileDamage(path="pid", damage=damage))[0]
    disks.discard_unsynced(disk)
    assert not {file.read_bytes() for file in disk.iterdir() if file.is_file()} & {b"1234", b"unsynced"}


def test_damage_to_a_deployed_file_is_not_taken_for_the_members_own_write(disk, tmp_path):
    """A member that keeps its data elsewhere must not pass a power loss."""
    (disk / "conf").write_text("a=1")
    spec = MemberSpec(name="m", argv=(), env={}, folder=str(disk), log="", values={}, files={"conf": "a=1"}, disk=2**24)
    faults = StoredDataFaults(tmp_path / "evidence")
    for layer, condition in (("damage", FileDamage(path="conf", damage="flip-bits")), ("loss", PowerLoss())):
        asyncio.run(faults.change(Impose(member="m", condition=condition, layer=layer, lasting=Duration(0)), spec))
    assert faults.seen("m")["loss"].measured[Figure.FILES_WRITTEN] == 0
