"""Tests for the rules by which runs take turns: the limit, runs that need the machine, errors, and measured room."""

from functools import partial
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.environments.sampling.machine_load import LocalMachine
from meshkit_chaos.run.jobs import tasks
from meshkit_chaos.run.jobs.pool import JobPool
from meshkit_chaos.run.jobs.room import Room, is_confined


@pytest.fixture(autouse=True)
def short_turns(monkeypatch):
    monkeypatch.setattr(tasks, "TURN_S", 0)


class Runs:
    """Runs that last three turns, and note who else is running."""

    def __init__(self, pool):
        self.pool, self.active, self.seen = pool, [], []

    def run(self, name, *, alone=False, error=None):
        with self.pool.take_turn(alone=alone) as turn:
            if self.pool.stop_reason:
                return
            self.active.append(name)
            turn.is_deploying = False
            for _ in range(3):
                self.seen.append("".join(self.active))
                if error:
                    raise error
                tasks.wait_for_turn()
            self.active.remove(name)


@pytest.mark.parametrize("limit", [1, 2, 3])
def test_runs_fill_the_limit_in_order(limit):
    """Two files share the limit, as in ``ci run``."""
    runs = Runs(pool := JobPool(limit))
    pool.run_all(partial(pool.run_all, [partial(runs.run, name) for name in file]) for file in ("abc", "de"))
    assert max(map(len, runs.seen)) == limit
    assert "".join(dict.fromkeys("".join(runs.seen))) == "abcde"


def test_a_run_that_needs_the_machine_is_alone_and_last():
    """It neither has neighbours, nor holds up the runs behind it."""
    runs = Runs(pool := JobPool(2))
    pool.run_all(partial(runs.run, name, alone=name == "X") for name in "abXcd")
    assert [names for names in runs.seen if "X" in names] == runs.seen[-3:] == ["X"] * 3


def test_an_error_lets_the_other_runs_finish_and_starts_no_more():
    """Their rollbacks must not be cut short."""
    runs = Runs(pool := JobPool(2))
    with pytest.raises(KeyError):
        pool.run_all([partial(runs.run, "a"), partial(runs.run, "b", error=KeyError()), partial(runs.run, "c")])
    assert ("a" in runs.active, "c" in "".join(runs.seen)) == (False, False)


def write_load(proc, *, busy=0, idle=0, stolen=0, free=900, disk_us=0):
    (proc / "pressure").mkdir(exist_ok=True)
    (proc / "stat").write_text(f"cpu {busy} 0 0 {idle} 0 0 0 {stolen}\n")
    (proc / "meminfo").write_text(f"MemTotal: 1000 kB\nMemAvailable: {free} kB\n")
    (proc / "pressure/io").write_text(f"some total={disk_us}\n")


@pytest.mark.parametrize(
    ("running", "load", "fits"),
    [
        (1, {"busy": 20, "idle": 80}, True),
        (1, {"busy": 30, "idle": 70}, False),
        (4, {"busy": 30, "idle": 70}, True),
        (4, {"busy": 10, "stolen": 40, "idle": 50}, False),
        (1, {"idle": 100, "free": 500}, False),
        (1, {"idle": 100, "disk_us": 400_000}, False),
    ],
)
def test_room_is_judged_by_a_whole_window(tmp_path, running, load, fits):
    """One more run must leave CPU, memory and disk well below a shortage."""
    room = Room(LocalMachine(None, proc=tmp_path), clock := ManualClock())
    write_load(tmp_path)
    assert not room.fits_another(running)
    write_load(tmp_path, **load)
    assert not room.fits_another(running)
    clock.advance_to(10**9)
    assert room.fits_another(running) == fits


def test_an_unmeasured_machine_has_no_room(tmp_path):
    """The runs then go one at a time."""
    pool = JobPool("auto", Room(LocalMachine(None, proc=tmp_path), ManualClock()))
    runs = Runs(pool)
    pool.run_all(partial(runs.run, name) for name in "abc")
    assert set(runs.seen) == {"a", "b", "c"}


@pytest.mark.parametrize(
    ("cgroup", "file", "content", "confined"),
    [
        ("0::/a/b", "a/cpu.max", "200000 100000", True),
        ("0::/a/b", "a/b/cpu.max", "max 100000", False),
        ("0::/", "memory.max", "4000000000", True),
        ("2:cpu,cpuacct:/docker/1", "cpu,cpuacct/cpu.cfs_quota_us", "50000", True),
        ("2:cpu,cpuacct:/docker/1", "cpu,cpuacct/cpu.cfs_quota_us", "-1", False),
        ("4:memory:/", "memory/memory.limit_in_bytes", "9223372036854771712", False),
    ],
)
def test_a_cgroup_limit_hides_the_room(tmp_path, monkeypatch, cgroup, file, content, confined):
    """A limit anywhere above the command counts, in both versions of cgroups."""
    monkeypatch.setattr("os.cpu_count", lambda: 1)
    for name, text in (("proc/self/cgroup", cgroup), (f"cgroups/{file}", content)):
        (path := Path(tmp_path, name)).parent.mkdir(parents=True)
        path.write_text(f"{text}\n")
    assert is_confined(tmp_path / "proc", tmp_path / "cgroups") == confined
