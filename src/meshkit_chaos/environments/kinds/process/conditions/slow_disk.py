"""Throttle a member's disk reads and writes with a cgroup, and measure what the disk actually did.

The disk is dedicated to the member, so the device's own counters measure the member's I/O.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.process.conditions.groups import (
    GroupTree,
    Limits,
    MemberGroup,
    lacking_in,
    processes_in,
    words_in,
)
from meshkit_chaos.environments.kinds.process.conditions.holder import Held
from meshkit_chaos.environments.kinds.process.inspection import proc_text
from meshkit_chaos.environments.kinds.process.own_disk import has_disk, lacking_for_disks
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Condition, IoLimit
from meshkit_chaos.faults.figures import Figure

_DEVICES: Final = Path("/sys/dev/block")
_SECTOR: Final = 512
_SINCE: Final = "since"
_IN_FLIGHT: Final = 8
"""The index of the number of in-flight requests in a device's ``stat`` file."""
_WAITING_FOR_S: Final = 0.01


class SlowDisks:
    """The condition handler that throttles I/O on a member's dedicated disk, as an ``IoLimit`` specifies."""

    def __init__(self, tree: GroupTree | None = None) -> None:
        self._tree = tree or GroupTree()

    def lacking(self) -> str:
        return lacking_for_disks() or lacking_in(self._tree, "blkio" if self._tree.is_first("blkio") else "io")

    def variables(self, member: Held) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: Held, conditions: Sequence[Condition]) -> None:
        limits = [one for one in conditions if isinstance(one, IoLimit)]
        group = self._group(member)
        if not limits:
            (member.notes / _SINCE).unlink(missing_ok=True)
            group.leave(_written(_device(member), 0, 0))
            return
        folder = Path(member.spec.folder)
        if not has_disk(folder):
            raise EnvironmentProblem(f"{member.spec.name} has no disk of its own, and a shared disk is never slowed down")
        size = min((one.size for one in limits if one.size), default=0)
        operations = min((one.operations for one in limits if one.operations), default=0)
        group.enter(self._tree, _written(_device(member), size, operations))
        if _since(member)[:2] != (size, operations):
            noted = (size, operations, SystemClock().monotonic_ns(), *_done(_device(member)))
            (member.notes / _SINCE).write_text(" ".join(map(str, noted)), encoding="ascii")

    async def look(self, member: Held) -> Mapping[Figure, float] | None:
        group = self._group(member).folder
        size, operations, began, *before = _since(member)
        if group is None or not began:
            return None
        waiting = await _throttled_threads(member)
        # Read the counters before the clock: a stall between the two reads must not count as traffic above the limit.
        read, written, reads, writes = (now - then for now, then in zip(_done(_device(member)), before, strict=True))
        seconds = (SystemClock().monotonic_ns() - began) / 1e9
        inside = processes_in(group)
        return {
            Figure.BYTES_LIMIT: float(size),
            Figure.OPERATIONS_LIMIT: float(operations),
            Figure.BYTES_PER_SECOND: max(read, written) / seconds,
            Figure.OPERATIONS_PER_SECOND: max(reads, writes) / seconds,
            Figure.THREADS_WAITING: float(waiting),
            Figure.SECONDS: seconds,
            Figure.PROCESSES_OUTSIDE: float(sum(process.pid not in inside for process in member.processes)),
        }

    def end(self, member: Held) -> Sequence[str]:
        left = self._group(member).remove()
        return [left] if left else []

    def _group(self, member: Held) -> MemberGroup:
        return MemberGroup(member, "blkio" if self._tree.is_first("blkio") else "io")


async def _throttled_threads(member: Held) -> int:
    """Return how many threads wait for the member's disk while it is idle, which only the throttle can cause."""
    file = _DEVICES / _device(member) / "stat"
    before, waiting = words_in(file), _waiting_threads(member)
    if not waiting or before[_IN_FLIGHT : _IN_FLIGHT + 1] != ["0"]:
        return 0
    await asyncio.sleep(_WAITING_FOR_S)
    waiting &= _waiting_threads(member)
    return len(waiting) if words_in(file) == before else 0


def _waiting_threads(member: Held) -> set[str]:
    """Return the member's threads that are in uninterruptible sleep in a system call on a file of its disk."""
    device, found = Path(member.spec.folder).stat().st_dev, set()
    for process in member.processes:
        with contextlib.suppress(OSError):
            for thread in [entry.name for entry in Path(f"/proc/{process.pid}/task").iterdir()]:
                asleep = proc_text(process.pid, f"task/{thread}/stat").rpartition(")")[2].startswith(" D")
                if asleep and _device_in_call(process.pid, thread) in {device, None}:
                    found.add(thread)
    return found


def _device_in_call(pid: int, thread: str) -> int | None:
    """Return the device of the descriptor that is the first argument of a thread's current system call.

    Returns 0 if the argument is not a descriptor, and None if ptrace restrictions hide it.
    """
    try:
        first = Path(f"/proc/{pid}/task/{thread}/syscall").read_text(encoding="ascii").split()[1]
        return Path(f"/proc/{pid}/fd/{int(first, 16)}").stat().st_dev
    except PermissionError:
        return None
    except (OSError, IndexError):
        return 0


def _device(member: Held) -> str:
    """Return the ``major:minor`` number of the device that holds the member's directory."""
    number = Path(member.spec.folder).stat().st_dev
    return f"{os.major(number)}:{os.minor(number)}"


def _written(device: str, size: int, operations: int) -> Limits:
    """Return the cgroup settings that limit a device to ``size`` bytes and ``operations`` per second. 0 is no limit."""
    first = {f"blkio.throttle.{way}_bps_device": f"{device} {size}" for way in ("read", "write")}
    first |= {f"blkio.throttle.{way}_iops_device": f"{device} {operations}" for way in ("read", "write")}
    amount, often = size or "max", operations or "max"
    return {1: first, 2: {"io.max": f"{device} rbps={amount} wbps={amount} riops={often} wiops={often}"}}


def _done(device: str) -> tuple[int, int, int, int]:
    """Return a device's cumulative bytes read, bytes written, read operations and write operations."""
    words = words_in(_DEVICES / device / "stat")
    if len(words) < 7:
        return 0, 0, 0, 0
    return int(words[2]) * _SECTOR, int(words[6]) * _SECTOR, int(words[0]), int(words[4])


def _since(member: Held) -> tuple[int, ...]:
    """Return the saved I/O limits, the time they were set, and the disk counters then, or zeros if unsaved."""
    found = tuple(map(int, words_in(member.notes / _SINCE)))
    return found if len(found) == 7 else (0,) * 7
