"""Limit the combined CPU time of a member's processes with a cgroup quota, and measure what they actually got."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.process.conditions.groups import (
    GroupTree,
    Limits,
    MemberGroup,
    figures_in,
    lacking_in,
    number_in,
    processes_in,
)
from meshkit_chaos.environments.kinds.process.conditions.holder import Held
from meshkit_chaos.faults import Condition, CpuLimit
from meshkit_chaos.faults.figures import Figure

_PERIOD_US: Final = 100_000
_NO_LIMIT: Final[Limits] = {1: {"cpu.cfs_quota_us": "-1"}, 2: {"cpu.max": f"max {_PERIOD_US}"}}
_NOTHING: Final[Limits] = {1: {}, 2: {}}
_SINCE: Final = "since"


class CpuLimits:
    """The condition handler that sets a CPU quota on a member, as a ``CpuLimit`` specifies.

    cgroup v1 limits CPU time in one tree and accounts for it in another.
    """

    def __init__(self, tree: GroupTree | None = None) -> None:
        self._tree = tree or GroupTree()

    def lacking(self) -> str:
        return lacking_in(self._tree, "cpu", *(("cpuacct",) if self._tree.is_first("cpu") else ()))

    def variables(self, member: Held) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: Held, conditions: Sequence[Condition]) -> None:
        group, counted = MemberGroup(member, "cpu"), MemberGroup(member, "cpuacct")
        share = min((one.share for one in conditions if isinstance(one, CpuLimit)), default=None)
        if share is None:
            (member.notes / _SINCE).unlink(missing_ok=True)
            group.leave(_NO_LIMIT)
            counted.leave(_NOTHING)
            return
        quota = round(share * _PERIOD_US)
        limits = {"cpu.cfs_period_us": str(_PERIOD_US), "cpu.cfs_quota_us": str(quota)}
        folder = group.enter(self._tree, {1: limits, 2: {"cpu.max": f"{quota} {_PERIOD_US}"}})
        if not (folder / "cpu.max").exists():
            counted.enter(self._tree, _NOTHING)
        if _since(member)[0] != quota:
            noted = (quota, SystemClock().monotonic_ns(), _used_ns(folder, counted.folder), _held_back(folder))
            (member.notes / _SINCE).write_text(" ".join(map(str, noted)), encoding="ascii")

    async def look(self, member: Held) -> Mapping[Figure, float] | None:
        group, counted = MemberGroup(member, "cpu").folder, MemberGroup(member, "cpuacct").folder
        if group is None or (quota := _quota(group)) is None:
            return None
        inside = processes_in(group)
        _, began, used, held_back = _since(member)
        # Read the usage before the clock: a stall between the two reads must not count as CPU time above the limit.
        used_since = _used_ns(group, counted) - used
        seconds = (SystemClock().monotonic_ns() - began) / 1e9
        return {
            Figure.CPU_SHARE_LIMIT: quota / _PERIOD_US,
            Figure.CPU_SHARE: used_since / 1e9 / seconds,
            Figure.SECONDS: seconds,
            Figure.THROTTLED_PERIODS: float(_held_back(group) - held_back),
            Figure.PROCESSES_OUTSIDE: float(sum(process.pid not in inside for process in member.processes)),
        }

    def end(self, member: Held) -> Sequence[str]:
        return [left for controller in ("cpu", "cpuacct") if (left := MemberGroup(member, controller).remove())]


def _quota(group: Path) -> int | None:
    """Return a cgroup's CPU quota in microseconds per period, or None if it has no limit."""
    quota = number_in(group / "cpu.max") or number_in(group / "cpu.cfs_quota_us")
    return quota if quota > 0 else None


def _used_ns(group: Path, counted: Path | None) -> int:
    """Return the CPU time that a cgroup has used, from the v1 ``accounting`` cgroup if there is one."""
    if counted is not None:
        return number_in(counted / "cpuacct.usage")
    return figures_in(group / "cpu.stat").get("usage_usec", 0) * 1000


def _held_back(group: Path) -> int:
    """Return the number of periods in which a cgroup's CPU time was throttled."""
    return figures_in(group / "cpu.stat").get("nr_throttled", 0)


def _since(member: Held) -> tuple[int, int, int, int]:
    """Return the saved CPU quota, the time it was set, and the usage and throttle count then, or zeros if unsaved."""
    try:
        quota, began, used, held_back = map(int, (member.notes / _SINCE).read_text(encoding="ascii").split())
    except (OSError, ValueError):
        return 0, 0, 0, 0
    return quota, began, used, held_back
