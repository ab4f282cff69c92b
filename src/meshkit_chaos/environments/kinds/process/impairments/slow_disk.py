"""Throttle a member's disk reads and writes with a cgroup, and measure what the disk actually did.

The disk is dedicated to the member, so the device's own counters measure the member's I/O.
"""

import asyncio
import contextlib
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason, empty_page_cache, has_disk
from meshkit_chaos.environments.kinds.process.impairments.cgroups import (
    CgroupTree,
    Limits,
    MemberCgroup,
    cgroup_pids,
    cgroup_unavailable_reason,
    read_counters,
    read_words,
)
from meshkit_chaos.environments.kinds.process.impairments.handler import MemberContext
from meshkit_chaos.environments.kinds.process.procfs import read_proc_text
from meshkit_chaos.faults import Condition, IoLimit
from meshkit_chaos.faults.conditions import Figure

_DEVICES: Final = Path("/sys/dev/block")
_SECTOR: Final = 512
_LIMIT_RECORD: Final = "since"
_IN_FLIGHT: Final = 8
"""The index of the number of in-flight requests in a device's ``stat`` file."""
_STALL_WINDOW_S: Final = 0.01
_FREEZE_POLLS: Final = 100
_HANDOVER_S: Final = 0.5
"""The kernel assigns a busy file to its new writer's cgroup only after a few writes, and in the background."""


class SlowDiskHandler:
    """The fault handler that throttles reads and writes on a member's dedicated disk."""

    def __init__(self, tree: CgroupTree | None = None) -> None:
        self._tree = tree or CgroupTree()

    def unavailable_reason(self) -> str:
        if self._tree.is_v1("blkio"):
            return disks_unavailable_reason() or cgroup_unavailable_reason(self._tree, "blkio")
        return disks_unavailable_reason() or cgroup_unavailable_reason(self._tree, "io", "memory")

    def variables(self, member: MemberContext) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: MemberContext, conditions: Sequence[Condition]) -> None:
        """Throttle a member's disk I/O to the strictest limits in ``conditions``. Without any, remove the throttle."""
        limits = [item for item in conditions if isinstance(item, IoLimit)]
        group = self._io_cgroup(member)
        if not limits:
            (member.notes / _LIMIT_RECORD).unlink(missing_ok=True)
            group.leave(_throttle_settings(_device_number(member), 0, 0))
            return
        folder = Path(member.spec.folder)
        if not has_disk(folder):
            raise EnvironmentProblem(f"{member.spec.name} has no disk of its own, and a shared disk is never slowed down")
        size = min((item.size for item in limits if item.size), default=0)
        operations = min((item.operations for item in limits if item.operations), default=0)
        takes_over = not self._tree.is_v1("blkio") and not (member.notes / _LIMIT_RECORD).exists()
        try:
            if takes_over:
                await self._release_cached_files(member)
        finally:
            group.enter(self._tree, _throttle_settings(_device_number(member), size, operations))
        if takes_over:
            await asyncio.sleep(_HANDOVER_S)
        if _load_limit_record(member)[:2] != (size, operations):
            record = (size, operations, SystemClock().monotonic_ns(), *_read_disk_counters(_device_number(member)))
            (member.notes / _LIMIT_RECORD).write_text(" ".join(map(str, record)), encoding="ascii")

    async def measure(self, member: MemberContext) -> Mapping[Figure, float] | None:
        """Measure a member's disk limits, actual I/O rates and waiting threads. Returns None if it is not throttled."""
        group = self._io_cgroup(member).folder
        size, operations, began, *before = _load_limit_record(member)
        if group is None or not began:
            return None
        waiting = await _count_throttled_threads(member)
        # Read the counters before the clock: a stall between the two reads must not count as traffic above the limit.
        read, written, reads, writes = (
            now - then for now, then in zip(_read_disk_counters(_device_number(member)), before, strict=True)
        )
        seconds = (SystemClock().monotonic_ns() - began) / 1e9
        inside = cgroup_pids(group)
        return {
            Figure.BYTES_LIMIT: float(size),
            Figure.OPERATIONS_LIMIT: float(operations),
            Figure.BYTES_PER_SECOND: max(read, written) / seconds,
            Figure.OPERATIONS_PER_SECOND: max(reads, writes) / seconds,
            Figure.THREADS_WAITING: float(waiting),
            Figure.SECONDS: seconds,
            Figure.PROCESSES_OUTSIDE: float(sum(process.pid not in inside for process in member.processes)),
        }

    def end(self, member: MemberContext) -> Sequence[str]:
        """Remove the member's I/O cgroup at teardown, and return a message if it still exists."""
        error = self._io_cgroup(member).remove()
        return [error] if error else []

    async def _release_cached_files(self, member: MemberContext) -> None:
        """Freeze a member, and empty its page cache. The throttle's settings let it continue.

        In cgroup v2, a buffered write counts for the memory cgroup that cached the page, and not for that of the writer.
        """
        self._io_cgroup(member).enter(self._tree, {2: {}})  # the revert must find the cgroup before it is frozen
        folder = MemberCgroup(member, "memory").enter(self._tree, {2: {"cgroup.freeze": "1"}})
        for _ in range(_FREEZE_POLLS):
            if read_counters(folder / "cgroup.events").get("frozen"):
                break
            await asyncio.sleep(_STALL_WINDOW_S)
        await asyncio.to_thread(empty_page_cache, Path(member.spec.folder))

    def _io_cgroup(self, member: MemberContext) -> MemberCgroup:
        return MemberCgroup(member, "blkio" if self._tree.is_v1("blkio") else "io")


async def _count_throttled_threads(member: MemberContext) -> int:
    """Return how many threads wait for the member's disk while it is idle, which only the throttle can cause."""
    file = _DEVICES / _device_number(member) / "stat"
    before, waiting = read_words(file), _waiting_threads(member)
    if not waiting or before[_IN_FLIGHT : _IN_FLIGHT + 1] != ["0"]:
        return 0
    await asyncio.sleep(_STALL_WINDOW_S)
    waiting &= _waiting_threads(member)
    return len(waiting) if read_words(file) == before else 0


def _waiting_threads(member: MemberContext) -> set[str]:
    """Return the member's threads that are in uninterruptible sleep in a system call on a file of its disk."""
    device, found = Path(member.spec.folder).stat().st_dev, set()
    for process in member.processes:
        with contextlib.suppress(OSError):
            for thread in [entry.name for entry in Path(f"/proc/{process.pid}/task").iterdir()]:
                asleep = read_proc_text(process.pid, f"task/{thread}/stat").rpartition(")")[2].startswith(" D")
                if asleep and _syscall_device(process.pid, thread) in {device, None}:
                    found.add(thread)
    return found


def _syscall_device(pid: int, thread: str) -> int | None:
    """Return the device of the descriptor that is the first argument of a thread's current system call.

    Returns 0 if the argument is not a descriptor, and None if ptrace restrictions hide it.
    """
    try:
        first = Path(f"/proc/{pid}/task/{thread}/syscall").read_text(encoding="ascii").split()[1]
        return Path(f"/proc/{pid}/fd/{int(first, 16)}").stat().st_dev
    except PermissionError:
        return None
    except OSError, IndexError:
        return 0


def _device_number(member: MemberContext) -> str:
    """Return the ``major:minor`` number of the device that holds the member's directory."""
    number = Path(member.spec.folder).stat().st_dev
    return f"{os.major(number)}:{os.minor(number)}"


def _throttle_settings(device: str, size: int, operations: int) -> Limits:
    """Return the cgroup settings that limit a device to ``size`` bytes and ``operations`` per second. 0 is no limit."""
    v1 = {f"blkio.throttle.{direction}_bps_device": f"{device} {size}" for direction in ("read", "write")}
    v1 |= {f"blkio.throttle.{direction}_iops_device": f"{device} {operations}" for direction in ("read", "write")}
    bps, iops = size or "max", operations or "max"
    return {1: v1, 2: {"io.max": f"{device} rbps={bps} wbps={bps} riops={iops} wiops={iops}", "cgroup.freeze": "0"}}


def _read_disk_counters(device: str) -> tuple[int, int, int, int]:
    """Return a device's cumulative bytes read, bytes written, read operations and write operations."""
    words = read_words(_DEVICES / device / "stat")
    if len(words) < 7:
        return 0, 0, 0, 0
    return int(words[2]) * _SECTOR, int(words[6]) * _SECTOR, int(words[0]), int(words[4])


def _load_limit_record(member: MemberContext) -> tuple[int, ...]:
    """Return the saved I/O limits, the time they were set, and the disk counters then, or zeros if unsaved."""
    found = tuple(map(int, read_words(member.notes / _LIMIT_RECORD)))
    return found if len(found) == 7 else (0,) * 7
