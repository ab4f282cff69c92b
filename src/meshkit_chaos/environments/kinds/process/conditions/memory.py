"""Limit the combined memory of a member's processes with a cgroup. At the limit, the kernel reclaims, then kills.

Memory that a process had before it joined the cgroup stays charged to its old cgroup. The limit is therefore the member's total
allowance minus that uncharged memory, so a running process and its replacement get the same allowance.
"""

from __future__ import annotations

import errno
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.process.conditions.groups import (
    GroupTree,
    Limits,
    MemberGroup,
    figures_in,
    lacking_in,
    number_in,
    processes_in,
    words_in,
)
from meshkit_chaos.environments.kinds.process.conditions.holder import Held
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Condition, MemoryLimit
from meshkit_chaos.faults.figures import Figure

_PROC: Final = Path("/proc")
_IN_ALL: Final = "in-all"
_SINCE: Final = "since"
_LEAST: Final = 2**16
_NO_LIMIT: Final[Limits] = {1: {"memory.limit_in_bytes": "-1"}, 2: {"memory.max": "max", "memory.swap.max": "max"}}


class MemoryLimits:
    """The condition handler that limits a member's memory with a cgroup, as a ``MemoryLimit`` specifies."""

    def __init__(self, tree: GroupTree | None = None, proc: Path = _PROC) -> None:
        self._tree, self._proc = tree or GroupTree(), proc

    def lacking(self) -> str:
        return lacking_in(self._tree, "memory")

    def variables(self, member: Held) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: Held, conditions: Sequence[Condition]) -> None:
        limits = [one for one in conditions if isinstance(one, MemoryLimit)]
        group, noted = MemberGroup(member, "memory"), member.notes / _IN_ALL
        if not limits:
            noted.unlink(missing_ok=True)
            (member.notes / _SINCE).unlink(missing_ok=True)
            group.leave(_NO_LIMIT)
            return
        used = self._used(member)
        if not noted.exists():
            if member.starting or not member.processes:
                return  # the limit is relative to what a ready member uses
            noted.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            noted.write_text(str(used), encoding="ascii")
        before = number_in(noted)
        in_all = before + min(round(one.more + one.growth * before) for one in limits)
        if words_in(member.notes / _SINCE)[:1] != [str(in_all)]:  # hits of an earlier limit must not count
            (member.notes / _SINCE).write_text(f"{in_all} {_times_at_limit(group.folder)}", encoding="ascii")
        try:
            group.enter(self._tree, _limited_to(in_all - max(0, used - _counted(group.folder))))
        except EnvironmentProblem as error:
            if group.folder is None or getattr(error.__cause__, "errno", None) != errno.EBUSY:
                raise
            # cgroup v1 rejects a limit below what it cannot reclaim, so cap the member at its current usage.
            group.enter(self._tree, _limited_to(number_in(group.folder / "memory.usage_in_bytes") + _LEAST))

    async def look(self, member: Held) -> Mapping[Figure, float] | None:
        folder = MemberGroup(member, "memory").folder
        if folder is None or not (member.notes / _IN_ALL).exists():
            return None
        second, inside = (folder / "memory.max").exists(), processes_in(folder)
        events = figures_in(folder / ("memory.events" if second else "memory.oom_control"))
        return {
            Figure.EXTRA_BYTES_LIMIT: float(number_in(folder / ("memory.max" if second else "memory.limit_in_bytes"))),
            Figure.LIMIT_HITS: float(_times_at_limit(folder) - sum(map(int, words_in(member.notes / _SINCE)[1:]))),
            Figure.PROCESSES_KILLED: float(events.get("oom_kill", 0)),
            Figure.PROCESSES_OUTSIDE: float(sum(process.pid not in inside for process in member.processes)),
        }

    def end(self, member: Held) -> Sequence[str]:
        left = MemberGroup(member, "memory").remove()
        return [left] if left else []

    def _used(self, member: Held) -> int:
        """Return the anonymous resident memory of all the member's processes, in bytes."""
        files = (self._proc / str(process.pid) / "status" for process in member.processes)
        return sum(1024 * _kilobytes(file, "RssAnon:") for file in files)


def _limited_to(size: int) -> Limits:
    """Return the cgroup v1 and v2 settings that limit memory to ``size`` bytes and disable swapping."""
    text = str(max(_LEAST, size))
    return {1: {"memory.swappiness": "0", "memory.limit_in_bytes": text}, 2: {"memory.swap.max": "0", "memory.max": text}}


def _times_at_limit(folder: Path | None) -> int:
    """Return how often the cgroup in ``folder`` has hit its memory limit."""
    if folder is None:
        return 0
    return figures_in(folder / "memory.events").get("max", 0) or number_in(folder / "memory.failcnt")


def _kilobytes(status: Path, name: str) -> int:
    """Return the field ``name`` of a ``/proc/PID/status`` file in kilobytes, or 0 if it is unavailable."""
    try:
        lines = status.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return 0
    return next((int(line.split()[1]) for line in lines if line.startswith(name)), 0)


def _counted(folder: Path | None) -> int:
    """Return the anonymous memory that is charged to the cgroup in ``folder``."""
    found = figures_in(folder / "memory.stat") if folder is not None else {}
    return found.get("anon", found.get("rss", 0))
