"""An estimate of how many members a machine can run while each still responds in time.

The number is a planning aid, not a limit, because the needs of a member depend on the system under test. A run records what its
members used, and its verdict reports if they saturated the machine.
"""

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

MEMBERS_PER_CPU: Final = 5
"""The number of members per CPU. A probed lab member uses up to a tenth of a CPU, and half must stay idle."""
_MEMORY_PER_MEMBER: Final = 100 * 2**20
_GIB: Final = 2**30


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineCapacity:
    """The CPUs and memory that are available for running members.

    ``cpus`` respects a container's quota. ``memory`` is the number of free bytes, or None if it is unknown.
    """

    cpus: float
    memory: int | None = None

    @property
    def members(self) -> int:
        """The estimated number of small members that fit; at least 1."""
        by_cpus = int(self.cpus * MEMBERS_PER_CPU)
        return max(1, by_cpus if self.memory is None else min(by_cpus, self.memory // _MEMORY_PER_MEMBER))

    def __str__(self) -> str:
        free = "" if self.memory is None else f", {self.memory / _GIB:.1f} GiB free"
        return f"about {self.members} small members ({self.cpus:g} CPUs{free})"


def detect_capacity(*, proc: Path = Path("/proc"), cgroups: Path = Path("/sys/fs/cgroup")) -> MachineCapacity:
    """Return the CPUs and free memory of this machine or container. Limits that cannot be read are ignored."""
    cpus = float(len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1)
    for read in (_read_cgroup_v2_quota, _read_cgroup_v1_quota):
        with suppress(OSError, ValueError, ZeroDivisionError):
            cpus = min(cpus, read(cgroups))
    memory: int | None = None
    with suppress(OSError, ValueError, StopIteration):
        lines = (proc / "meminfo").read_text(encoding="ascii").splitlines()
        memory = int(next(line for line in lines if line.startswith("MemAvailable:")).split()[1]) * 1024
    return MachineCapacity(cpus=cpus, memory=memory)


def _read_cgroup_v2_quota(cgroups: Path) -> float:
    """Return the CPU quota from ``cpu.max``, in CPUs. Raises ValueError if it is unlimited."""
    quota, period = (cgroups / "cpu.max").read_text(encoding="ascii").split()
    return int(quota) / int(period)


def _read_cgroup_v1_quota(cgroups: Path) -> float:
    """Return the CFS quota, in CPUs. Raises ValueError if it is unlimited."""
    quota = int((cgroups / "cpu" / "cpu.cfs_quota_us").read_text(encoding="ascii"))
    if quota <= 0:
        raise ValueError("no quota")
    return quota / int((cgroups / "cpu" / "cpu.cfs_period_us").read_text(encoding="ascii"))
