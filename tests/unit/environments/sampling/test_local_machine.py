"""Tests reading the machine's load from ``/proc``, and reporting the metrics that are unavailable."""

import os
from pathlib import Path

import pytest

from meshkit_chaos.environments.sampling.machine_load import LocalMachine
from meshkit_chaos.slo.promql.storage import label
from meshkit_chaos.verdict.journal.samples import (
    CPU_SECONDS,
    DISK_BYTES,
    MEMBER_WAIT_SECONDS,
    MEMORY_BYTES,
    PRESSURE_SECONDS,
    UNTHROTTLED,
)

STAT = "7 (a (b) c) S 1 1 1 0 -1 4194304 100 0 0 0 {user} {system} 0 0 20 0 1 0 {started} 1000000 2048 1 1\n"


def read_metrics(machine: LocalMachine) -> dict[tuple[str, str], float]:
    """Return the machine's load samples, keyed by metric name and label value."""
    samples, _ = machine.read_load()
    return {(label(one, "__name__"), label(one, "of") or label(one, "for")): value for one, value in samples}


def test_reads_cpu_and_memory_of_the_real_machine() -> None:
    """CPU time and memory are available on every Linux, and this process uses a part of the total."""
    found = read_metrics(LocalMachine(lambda: [os.getpid()]))
    assert 0 < found[CPU_SECONDS, "members"] <= found[CPU_SECONDS, "all"]
    assert 0 < found[MEMORY_BYTES, "members"] < found[MEMORY_BYTES, "all"]


def write_fake_proc(folder: Path, *, user: int = 100, started: int = 5) -> Path:
    """Write a fake ``/proc`` with one member, and with pressure data for the CPU only."""
    tick = os.sysconf("SC_CLK_TCK")
    (folder / "7").mkdir(exist_ok=True)
    (folder / "7" / "stat").write_text(STAT.format(user=user * tick, system=0, started=started))
    for thread in ("7", "8"):
        (folder / "7" / "task" / thread).mkdir(parents=True, exist_ok=True)
        (folder / "7" / "task" / thread / "schedstat").write_text("100000000000 1500000000 42\n")
    (folder / "7" / "io").write_text("rchar: 1\nread_bytes: 4096\nwrite_bytes: 4096\ncancelled_write_bytes: 0\n")
    fields = " ".join(str(field * tick) for field in (200, 10, 30, 500, 20, 1, 2, 40, 0, 0))
    (folder / "stat").write_text(f"cpu  {fields}\ncpu0 1 2 3\n")
    (folder / "meminfo").write_text("MemTotal: 1000 kB\nMemFree: 1 kB\nMemAvailable: 400 kB\n")
    (folder / "vmstat").write_text("pgpgin 10\npgpgout 20\n")
    (folder / "pressure").mkdir(exist_ok=True)
    (folder / "pressure" / "cpu").write_text("some avg10=1.00 avg60=0.00 avg300=0.00 total=2500000\nfull total=0\n")
    return folder


def test_each_metric_is_read_from_its_proc_file(tmp_path: Path) -> None:
    """Busy, idle and stolen time, waiting time, memory and disk are read for the whole machine and for the members."""
    found = read_metrics(LocalMachine(lambda: [7], proc=write_fake_proc(tmp_path)))
    assert found == {
        (CPU_SECONDS, "all"): 243,
        (CPU_SECONDS, "nobody"): 520,
        (CPU_SECONDS, "host"): 40,
        (CPU_SECONDS, "members"): 100,
        (MEMORY_BYTES, "all"): 600 * 1024,
        (MEMORY_BYTES, "nobody"): 400 * 1024,
        (MEMORY_BYTES, "members"): 2048 * os.sysconf("SC_PAGE_SIZE"),
        (DISK_BYTES, "all"): 30 * 1024,
        (DISK_BYTES, "members"): 8192,
        (PRESSURE_SECONDS, "processor"): 2.5,
        (MEMBER_WAIT_SECONDS, "processor"): 3.0,
    }


def test_missing_proc_file_is_reported(tmp_path: Path) -> None:
    """A kernel without ``/proc/pressure/memory`` gives a reason instead of that series."""
    _, failed = LocalMachine(lambda: [7, 8], proc=write_fake_proc(tmp_path)).read_load()
    assert failed.keys() == {"pressure on memory", "pressure on disk"}
    assert "FileNotFoundError" in failed["pressure on memory"]


def test_cpu_time_of_a_replaced_member_stays_counted(tmp_path: Path) -> None:
    """The CPU time of a process stays in the total when another process reuses its pid."""
    machine = LocalMachine(lambda: [7], proc=write_fake_proc(tmp_path))
    assert read_metrics(machine)[CPU_SECONDS, "members"] == 100
    write_fake_proc(tmp_path, user=3, started=9)
    assert read_metrics(machine)[CPU_SECONDS, "members"] == 103


@pytest.mark.parametrize(
    ("cgroup", "waited"),
    [("3:cpu,cpuacct:/meshkit-chaos-M-a", 0.0), ("0::/jobs/meshkit-chaos-M-a", 0.0), ("4:memory:/meshkit-chaos-M-a", None)],
)
def test_waits_under_a_cpu_limit_are_kept_apart(tmp_path: Path, cgroup: str, waited: float | None) -> None:
    """The three seconds that a throttled member waited are caused by the fault, not by the machine."""
    (write_fake_proc(tmp_path) / "7" / "cgroup").write_text(f"1:cpuset:/\n{cgroup}\n")
    assert read_metrics(LocalMachine(lambda: [7], proc=tmp_path)).get((MEMBER_WAIT_SECONDS, UNTHROTTLED)) == waited


def test_a_members_own_disk_is_not_counted_twice(tmp_path: Path) -> None:
    """I/O through a loop device also appears on the underlying disk, and is counted only once."""
    (write_fake_proc(tmp_path) / "diskstats").write_text("7 0 loop0 1 0 10 0 1 0 20 0\n8 0 sda 1 0 10 0 1 0 20 0\n")
    assert read_metrics(LocalMachine(lambda: [7], proc=tmp_path))[DISK_BYTES, "all"] == 15 * 1024
