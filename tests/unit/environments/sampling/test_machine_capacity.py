"""Tests how many members a machine can host, based on its CPUs, container quota and memory."""

import os
from pathlib import Path

import pytest

from meshkit_chaos.environments.sampling.capacity import MEMBERS_PER_CPU, detect_capacity


def test_capacity_scales_with_available_cpus(tmp_path: Path) -> None:
    """Without a quota, capacity depends on the CPUs that this process may use."""
    assert detect_capacity(cgroups=tmp_path, proc=tmp_path).members == len(os.sched_getaffinity(0)) * MEMBERS_PER_CPU


@pytest.mark.parametrize(
    "files",
    [{"cpu.max": "50000 100000"}, {"cpu/cpu.cfs_quota_us": "50000", "cpu/cpu.cfs_period_us": "100000"}],
    ids=["version-2", "version-1"],
)
def test_cpu_quota_limits_capacity(tmp_path: Path, files: dict[str, str]) -> None:
    """A container with half a CPU can host half as many members as one with a whole CPU."""
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text + "\n")
    found = detect_capacity(cgroups=tmp_path, proc=tmp_path)
    assert found.cpus == 0.5
    assert found.members == MEMBERS_PER_CPU // 2


def test_low_memory_limits_capacity(tmp_path: Path) -> None:
    """Each member needs memory, so 200 MiB is enough for only two."""
    (tmp_path / "meminfo").write_text("MemTotal: 9 kB\nMemAvailable: 204800 kB\n")
    assert detect_capacity(proc=tmp_path, cgroups=tmp_path).members == 2
