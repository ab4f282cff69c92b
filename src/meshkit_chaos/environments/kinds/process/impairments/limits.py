"""Limit the combined CPU time or memory of a member's processes with a cgroup.

Memory that a process had before it joined the cgroup stays charged to its old cgroup. The limit is therefore the member's total
allowance minus that uncharged memory, so a running process and its replacement get the same allowance.
"""

import errno
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.processes import kill_processes
from meshkit_chaos.environments.kinds.process.impairments.cgroups import (
    CgroupTree,
    Limits,
    MemberCgroup,
    cgroup_pids,
    cgroup_unavailable_reason,
    read_counters,
    read_number,
    read_words,
)
from meshkit_chaos.environments.kinds.process.impairments.handler import MemberContext
from meshkit_chaos.faults import Condition, CpuLimit, MemoryLimit
from meshkit_chaos.faults.conditions import Figure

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
    except OSError, ValueError:
        return 0, 0, 0, 0
    return quota, began, used, throttled


_PROC: Final = Path("/proc")
_INITIAL_USAGE_FILE: Final = "in-all"
_LIMIT_RECORD: Final = "since"
_MAIN_PROCESS_FILE: Final = "main"
_KILL_TIMEOUT_S: Final = 2.0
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
        _end_orphans(member, group.folder)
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
        if member.processes and not member.starting:
            (member.notes / _MAIN_PROCESS_FILE).write_text(member.processes[0].identity, encoding="ascii")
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
        return {
            Figure.EXTRA_BYTES_LIMIT: float(read_number(folder / ("memory.max" if is_v2 else "memory.limit_in_bytes"))),
            Figure.LIMIT_HITS: float(_count_limit_hits(folder) - sum(map(int, read_words(member.notes / _LIMIT_RECORD)[1:]))),
            Figure.PROCESSES_KILLED: float(_count_kills(folder)),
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


def _end_orphans(member: MemberContext, folder: Path | None) -> None:
    """End a member whose main process the kernel has killed, as a service manager would. Its children would pass for it."""
    record = member.notes / _MAIN_PROCESS_FILE
    main = read_words(record)
    is_gone = bool(main) and not any(process.identity in main for process in member.processes)
    if is_gone and not member.starting and folder is not None and _count_kills(folder):
        kill_processes(member.processes, within_s=_KILL_TIMEOUT_S)
    record.unlink(missing_ok=True)


def _count_kills(folder: Path) -> int:
    """Return how many processes the kernel has killed for the memory limit of the cgroup in ``folder``."""
    return (read_counters(folder / "memory.events") or read_counters(folder / "memory.oom_control")).get("oom_kill", 0)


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
