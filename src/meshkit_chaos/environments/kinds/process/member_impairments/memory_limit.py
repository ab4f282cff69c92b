"""Limit the combined memory of a member's processes with a cgroup. At the limit, the kernel reclaims, then kills.

Memory that a process had before it joined the cgroup stays charged to its old cgroup. The limit is therefore the member's total
allowance minus that uncharged memory, so a running process and its replacement get the same allowance.
"""

from __future__ import annotations

import errno
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.process.member_impairments.cgroups import (
    CgroupTree,
    Limits,
    MemberCgroup,
    cgroup_pids,
    cgroup_unavailable_reason,
    read_counters,
    read_number,
    read_words,
)
from meshkit_chaos.environments.kinds.process.member_impairments.handler_interface import MemberContext
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Condition, MemoryLimit
from meshkit_chaos.faults.measurement_names import Figure

_PROC: Final = Path("/proc")
_INITIAL_USAGE_FILE: Final = "in-all"
_LIMIT_RECORD: Final = "since"
_MIN_LIMIT_BYTES: Final = 2**16
_NO_LIMIT: Final[Limits] = {1: {"memory.limit_in_bytes": "-1"}, 2: {"memory.max": "max", "memory.swap.max": "max"}}


class MemoryLimitHandler:
    """The fault handler that limits a member's memory with a cgroup."""

    def __init__(self, tree: CgroupTree | None = None, proc: Path = _PROC) -> None:
        self._tree, self._proc = tree or CgroupTree(), proc

    def unavailable_reason(self) -> str:
        return cgroup_unavailable_reason(self._tree, "memory")

    def variables(self, member: MemberContext) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: MemberContext, conditions: Sequence[Condition]) -> None:
        """Limit a member's memory as the strictest fault in ``conditions`` requires, or remove the limit if there is none."""
        limits = [limit for limit in conditions if isinstance(limit, MemoryLimit)]
        group, usage_file = MemberCgroup(member, "memory"), member.notes / _INITIAL_USAGE_FILE
        if not limits:
            usage_file.unlink(missing_ok=True)
            (member.notes / _LIMIT_RECORD).unlink(missing_ok=True)
            group.leave(_NO_LIMIT)
            return
        used = self._used_bytes(member)
        if not usage_file.exists():
            if member.starting or not member.processes:
                return  # the limit is relative to what a ready member uses
            usage_file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            usage_file.write_text(str(used), encoding="ascii")
        before = read_number(usage_file)
        total = before + min(round(limit.more + limit.growth * before) for limit in limits)
        if read_words(member.notes / _LIMIT_RECORD)[:1] != [str(total)]:  # hits of an earlier limit must not count
            (member.notes / _LIMIT_RECORD).write_text(f"{total} {_count_limit_hits(group.folder)}", encoding="ascii")
        try:
            group.enter(self._tree, _memory_settings(total - max(0, used - _charged_bytes(group.folder))))
        except EnvironmentProblem as error:
            if group.folder is None or getattr(error.__cause__, "errno", None) != errno.EBUSY:
                raise
            # cgroup v1 rejects a limit below what it cannot reclaim, so cap the member at its current usage.
            group.enter(self._tree, _memory_settings(read_number(group.folder / "memory.usage_in_bytes") + _MIN_LIMIT_BYTES))

    async def measure(self, member: MemberContext) -> Mapping[Figure, float] | None:
        """Measure a member's memory limit, how often it was hit, and the OOM kills. Returns None if there is no limit."""
        folder = MemberCgroup(member, "memory").folder
        if folder is None or not (member.notes / _INITIAL_USAGE_FILE).exists():
            return None
        is_v2, inside = (folder / "memory.max").exists(), cgroup_pids(folder)
        events = read_counters(folder / ("memory.events" if is_v2 else "memory.oom_control"))
        return {
            Figure.EXTRA_BYTES_LIMIT: float(read_number(folder / ("memory.max" if is_v2 else "memory.limit_in_bytes"))),
            Figure.LIMIT_HITS: float(_count_limit_hits(folder) - sum(map(int, read_words(member.notes / _LIMIT_RECORD)[1:]))),
            Figure.PROCESSES_KILLED: float(events.get("oom_kill", 0)),
            Figure.PROCESSES_OUTSIDE: float(sum(process.pid not in inside for process in member.processes)),
        }

    def end(self, member: MemberContext) -> Sequence[str]:
        """Remove the member's memory cgroup at teardown, and return a message if it still exists."""
        error = MemberCgroup(member, "memory").remove()
        return [error] if error else []

    def _used_bytes(self, member: MemberContext) -> int:
        """Return the anonymous resident memory of all the member's processes, in bytes."""
        files = (self._proc / str(process.pid) / "status" for process in member.processes)
        return sum(1024 * _read_status_kb(file, "RssAnon:") for file in files)


def _memory_settings(size: int) -> Limits:
    """Return the cgroup v1 and v2 settings that limit memory to ``size`` bytes and disable swapping."""
    text = str(max(_MIN_LIMIT_BYTES, size))
    return {1: {"memory.swappiness": "0", "memory.limit_in_bytes": text}, 2: {"memory.swap.max": "0", "memory.max": text}}


def _count_limit_hits(folder: Path | None) -> int:
    """Return how often the cgroup in ``folder`` has hit its memory limit."""
    if folder is None:
        return 0
    return read_counters(folder / "memory.events").get("max", 0) or read_number(folder / "memory.failcnt")


def _read_status_kb(status: Path, name: str) -> int:
    """Return the field ``name`` of a ``/proc/PID/status`` file in kilobytes, or 0 if it is unavailable."""
    try:
        lines = status.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return 0
    return next((int(line.split()[1]) for line in lines if line.startswith(name)), 0)


def _charged_bytes(folder: Path | None) -> int:
    """Return the anonymous memory that is charged to the cgroup in ``folder``."""
    found = read_counters(folder / "memory.stat") if folder is not None else {}
    return found.get("anon", found.get("rss", 0))
