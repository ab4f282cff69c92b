"""Limit the combined CPU time of a member's processes with a cgroup quota, and measure what they actually got."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.process.member_impairments.cgroups import (
    CgroupTree,
    Limits,
    MemberCgroup,
    cgroup_pids,
    cgroup_unavailable_reason,
    read_counters,
    read_number,
)
from meshkit_chaos.environments.kinds.process.member_impairments.handler_interface import MemberContext
from meshkit_chaos.faults import Condition, CpuLimit
from meshkit_chaos.faults.measurement_names import Figure

_PERIOD_US: Final = 100_000
_NO_CPU_LIMIT: Final[Limits] = {1: {"cpu.cfs_quota_us": "-1"}, 2: {"cpu.max": f"max {_PERIOD_US}"}}
_NO_SETTINGS: Final[Limits] = {1: {}, 2: {}}
_CPU_LIMIT_RECORD: Final = "since"


class CpuLimitHandler:
    """The fault handler that limits a member's CPU time with a cgroup quota.

    cgroup v1 limits CPU time in one tree and accounts for it in another.
    """

    def __init__(self, tree: CgroupTree | None = None) -> None:
        self._tree = tree or CgroupTree()

    def unavailable_reason(self) -> str:
        return cgroup_unavailable_reason(self._tree, "cpu", *(("cpuacct",) if self._tree.is_v1("cpu") else ()))

    def variables(self, member: MemberContext) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: MemberContext, conditions: Sequence[Condition]) -> None:
        """Set a member's CPU quota to the strictest limit in ``conditions``, or remove the quota if there is none."""
        group, accounting = MemberCgroup(member, "cpu"), MemberCgroup(member, "cpuacct")
        share = min((item.share for item in conditions if isinstance(item, CpuLimit)), default=None)
        if share is None:
            (member.notes / _CPU_LIMIT_RECORD).unlink(missing_ok=True)
            group.leave(_NO_CPU_LIMIT)
            accounting.leave(_NO_SETTINGS)
            return
        quota = round(share * _PERIOD_US)
        limits = {"cpu.cfs_period_us": str(_PERIOD_US), "cpu.cfs_quota_us": str(quota)}
        folder = group.enter(self._tree, {1: limits, 2: {"cpu.max": f"{quota} {_PERIOD_US}"}})
        if not (folder / "cpu.max").exists():
            accounting.enter(self._tree, _NO_SETTINGS)
        if _load_limit_record(member)[0] != quota:
            record = (quota, SystemClock().monotonic_ns(), _cpu_usage_ns(folder, accounting.folder), _throttled_periods(folder))
            (member.notes / _CPU_LIMIT_RECORD).write_text(" ".join(map(str, record)), encoding="ascii")

    async def measure(self, member: MemberContext) -> Mapping[Figure, float] | None:
        """Measure a member's CPU quota, usage and throttling since the quota was set. Returns None if it has no quota."""
        group, accounting = MemberCgroup(member, "cpu").folder, MemberCgroup(member, "cpuacct").folder
        if group is None or (quota := _read_quota(group)) is None:
            return None
        inside = cgroup_pids(group)
        _, began, used, throttled = _load_limit_record(member)
        # Read the usage before the clock: a stall between the two reads must not count as CPU time above the limit.
        used_since = _cpu_usage_ns(group, accounting) - used
        seconds = (SystemClock().monotonic_ns() - began) / 1e9
        return {
            Figure.CPU_SHARE_LIMIT: quota / _PERIOD_US,
            Figure.CPU_SHARE: used_since / 1e9 / seconds,
            Figure.SECONDS: seconds,
            Figure.THROTTLED_PERIODS: float(_throttled_periods(group) - throttled),
            Figure.PROCESSES_OUTSIDE: float(sum(process.pid not in inside for process in member.processes)),
        }

    def end(self, member: MemberContext) -> Sequence[str]:
        """Remove the member's CPU cgroups at teardown, and return a message for each that still exists."""
        return [error for controller in ("cpu", "cpuacct") if (error := MemberCgroup(member, controller).remove())]


def _read_quota(group: Path) -> int | None:
    """Return a cgroup's CPU quota in microseconds per period, or None if it has no limit."""
    quota = read_number(group / "cpu.max") or read_number(group / "cpu.cfs_quota_us")
    return quota if quota > 0 else None


def _cpu_usage_ns(group: Path, accounting: Path | None) -> int:
    """Return the CPU time that a cgroup has used, from the v1 ``accounting`` cgroup if there is one."""
    if accounting is not None:
        return read_number(accounting / "cpuacct.usage")
    return read_counters(group / "cpu.stat").get("usage_usec", 0) * 1000


def _throttled_periods(group: Path) -> int:
    """Return the number of periods in which a cgroup's CPU time was throttled."""
    return read_counters(group / "cpu.stat").get("nr_throttled", 0)


def _load_limit_record(member: MemberContext) -> tuple[int, int, int, int]:
    """Return the saved CPU quota, the time it was set, and the usage and throttle count then, or zeros if unsaved."""
    try:
        quota, began, used, throttled = map(int, (member.notes / _CPU_LIMIT_RECORD).read_text(encoding="ascii").split())
    except (OSError, ValueError):
        return 0, 0, 0, 0
    return quota, began, used, throttled
