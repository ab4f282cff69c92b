"""Limit a member's file descriptors by lowering the soft limit of each of its processes. Hard limits are unchanged.

Each process's open descriptors and original limit are recorded first, as are the limits that were set. A process that inherited
a lowered limit is recognised by its value, so any process can restore the original.

The kernel gives a new descriptor the lowest free number, and rejects a number that is not below the limit. Gaps in a process's
descriptor numbers therefore count as free.
"""

import contextlib
import os
import resource
from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct, structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.files import write_durably
from meshkit_chaos.environments.commands.processes import MarkedProcess
from meshkit_chaos.environments.kinds.process.impairments.cgroups import read_words
from meshkit_chaos.environments.kinds.process.impairments.handler import MemberContext
from meshkit_chaos.environments.kinds.process.impairments.log_errors import (
    NO_DESCRIPTORS,
    count_logged_errors,
    save_log_offset,
)
from meshkit_chaos.environments.kinds.process.procfs import open_files, read_proc_text
from meshkit_chaos.faults import Condition, DescriptorLimit
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.slo.json_codec import decode, encode

_ORIGINAL_LIMITS = "usual"
_APPLIED_LIMITS = "set"
_SNAPSHOTS_FILE = "before"
_HEADROOM_FILE = "more"
_LISTENING = "0A"


class _ProcessSnapshot(Struct, frozen=True, kw_only=True):
    """A process's original soft limit and open descriptor numbers, from before it was first limited."""

    usual: int
    open: tuple[int, ...]


class DescriptorLimitHandler:
    """The fault handler that lowers the open file limit of a member's processes."""

    def unavailable_reason(self) -> str:
        return (
            ""
            if hasattr(resource, "prlimit")
            else "the limits of other processes cannot be set on this machine (prlimit needs Linux)"
        )

    def variables(self, member: MemberContext) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: MemberContext, conditions: Sequence[Condition]) -> None:
        """Lower the open file limit of a member's processes as the strictest fault requires. Without one, restore it."""
        headroom = min((item.more for item in conditions if isinstance(item, DescriptorLimit)), default=None)
        if headroom is not None and not _load_snapshots(member) and (member.starting or not member.processes):
            return  # the limit is relative to what a ready member has open
        try:
            if headroom is not None and read_words(member.notes / _HEADROOM_FILE) != [str(headroom)]:
                save_log_offset(member)
                (member.notes / _HEADROOM_FILE).write_text(str(headroom), encoding="ascii")
            snapshots = _load_snapshots(member) if headroom is None else _update_snapshots(member)
            for process in member.processes:
                _set_process_limit(member, process, snapshots, headroom)
        except (OSError, ValueError) as error:
            raise EnvironmentProblem(f"the open file limit of {member.spec.name} cannot be changed: {error}") from error
        if headroom is None:
            (member.notes / _SNAPSHOTS_FILE).unlink(missing_ok=True)
            (member.notes / _HEADROOM_FILE).unlink(missing_ok=True)

    async def measure(self, member: MemberContext) -> Mapping[Figure, float] | None:
        """Measure the open files and the limit of the member's process that is closest to its open file limit.

        Only processes that a fault has limited are considered, if there are any. Returns None if no limit is in force.
        """
        snapshots, imposed = _load_snapshots(member), _imposed_limits(member)
        limits = {process: limit for process in member.processes if (limit := _soft_limit(process)) >= 0}
        limited = [process for process, limit in limits.items() if _is_limited(process, limit, snapshots, imposed)]
        if not limited and not (limits and snapshots):
            return None
        free, limit = min(
            (count_free_descriptors(limits[process], _open_descriptors(process)), limits[process])
            for process in limited or limits
        )
        waiting = sum(_count_pending_connections(process) for process in limited if is_out_of_descriptors(process))
        return {
            Figure.OPEN_FILES_LIMIT: float(limit),
            Figure.OPEN_FILES: float(limit - free),
            Figure.PROCESSES_LIMITED: float(len(limited)),
            Figure.REJECTED_CALLS: float(waiting + count_logged_errors(member, NO_DESCRIPTORS)),
        }

    def end(self, member: MemberContext) -> Sequence[str]:
        del member
        return ()


def limit_with_headroom(headroom: int, open_fds: Collection[int]) -> int:
    """Return the open file limit that allows exactly ``headroom`` more descriptors besides ``open_fds``."""
    limit = headroom
    for number in sorted(open_fds):
        if number > limit:
            break
        limit += 1
    return limit


def count_free_descriptors(limit: int, open_fds: Collection[int]) -> int:
    """Return how many more descriptors a process with ``open_fds`` can open under ``limit``."""
    return limit - sum(number < limit for number in open_fds)


def is_out_of_descriptors(process: MarkedProcess) -> bool:
    return (limit := _soft_limit(process)) >= 0 and count_free_descriptors(limit, _open_descriptors(process)) <= 0


def _count_pending_connections(process: MarkedProcess) -> int:
    """Return how many connections wait in the accept queues of a process's listening sockets."""
    sockets = set(open_files(process.pid).values())
    rows = (line.split() for table in ("net/tcp", "net/tcp6") for line in read_proc_text(process.pid, table).splitlines()[1:])
    return sum(int(row[4].partition(":")[2], 16) for row in rows if row[3] == _LISTENING and f"socket:[{row[9]}]" in sockets)


def _soft_limit(process: MarkedProcess) -> int:
    """Return a process's soft open file limit, or -1 if it is unlimited or cannot be read."""
    try:
        return resource.prlimit(process.pid, resource.RLIMIT_NOFILE)[0]
    except ProcessLookupError, PermissionError:
        return -1


def _open_descriptors(process: MarkedProcess) -> tuple[int, ...]:
    """Return the numbers of a process's open file descriptors, or an empty tuple if it is gone."""
    try:
        return tuple(map(int, os.listdir(f"/proc/{process.pid}/fd")))  # noqa: PTH208  # thousands of names
    except OSError:
        return ()


def _set_process_limit(
    member: MemberContext, process: MarkedProcess, snapshots: Mapping[str, _ProcessSnapshot], headroom: int | None
) -> None:
    """Set a process's soft open file limit to allow ``headroom`` more descriptors, or restore it if that is None.

    ``snapshots`` holds each process's original limit and open descriptors. Raises OSError.
    """
    with contextlib.suppress(ProcessLookupError):
        soft, hard = resource.prlimit(process.pid, resource.RLIMIT_NOFILE)
        known = snapshots.get(process.identity)
        limit = soft  # unless we set it, the process chose it
        if soft in _load_limits(member, _APPLIED_LIMITS) if known else soft in _imposed_limits(member):
            limit = known.usual if known else min(_load_limits(member, _ORIGINAL_LIMITS))
        if hard != resource.RLIM_INFINITY:
            limit = min(limit, hard)
        if known and headroom is not None and (lower := limit_with_headroom(headroom, known.open)) < limit:
            (member.notes / _APPLIED_LIMITS / str(lower)).mkdir(parents=True, exist_ok=True)
            limit = lower
        if limit != soft:
            resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (limit, hard))


def _is_limited(
    process: MarkedProcess, limit: int, snapshots: Mapping[str, _ProcessSnapshot], imposed: Collection[int]
) -> bool:
    """Return whether a process's open file ``limit`` is one that this tool imposed, and is below its original limit."""
    known = snapshots.get(process.identity)
    return limit in imposed and (known is None or limit < known.usual)


def _imposed_limits(member: MemberContext) -> frozenset[int]:
    """Return the open file limits that a fault has set on the member's processes, except any that were also original.

    A new process with one of these limits must have inherited it from a limited process.
    """
    return _load_limits(member, _APPLIED_LIMITS) - _load_limits(member, _ORIGINAL_LIMITS)


def _load_limits(member: MemberContext, name: str) -> frozenset[int]:
    """Load the open file limits that were recorded for a member, from the state subdirectory ``name``.

    One subdirectory holds the original limits, and another the limits that a fault applied.
    """
    folder = member.notes / name
    return frozenset(int(file.name) for file in folder.iterdir()) if folder.exists() else frozenset()


def _load_snapshots(member: MemberContext) -> dict[str, _ProcessSnapshot]:
    """Load the saved original open file limit and descriptors of each of a member's processes, by process identity."""
    try:
        return decode((member.notes / _SNAPSHOTS_FILE).read_bytes(), dict[str, _ProcessSnapshot])
    except FileNotFoundError:
        return {}


def _update_snapshots(member: MemberContext) -> dict[str, _ProcessSnapshot]:
    """Record the original open file limit and descriptors of a member's processes, and return all these snapshots.

    Only processes that are new or have changed their own limit are updated. A process that started under the fault's limit is
    allowed as many descriptors as the largest process had when the fault began.
    """
    snapshots, imposed = _load_snapshots(member), _imposed_limits(member)
    largest = tuple(range(max((len(snapshot.open) for snapshot in snapshots.values()), default=0)))
    limits = {process: limit for process in member.processes if (limit := _soft_limit(process)) >= 0}
    applied = _load_limits(member, _APPLIED_LIMITS)
    new = {
        process: limit
        for process, limit in limits.items()
        if process.identity not in snapshots or (limit not in applied and limit != snapshots[process.identity].usual)
    }
    if not new:
        return snapshots
    if not _load_limits(member, _ORIGINAL_LIMITS):
        (member.notes / _ORIGINAL_LIMITS / str(next(iter(new.values())))).mkdir(parents=True)
    for process, limit in new.items():
        usual = min(_load_limits(member, _ORIGINAL_LIMITS)) if limit in imposed else limit
        known = snapshots.get(process.identity) or _ProcessSnapshot(usual=usual, open=largest or _open_descriptors(process))
        snapshots[process.identity] = structs.replace(known, usual=usual)
    write_durably(member.notes / _SNAPSHOTS_FILE, encode(snapshots))
    return snapshots
