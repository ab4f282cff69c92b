"""Limit a member's file descriptors by lowering the soft limit of each of its processes. Hard limits are unchanged.

Each process's open descriptors and original limit are recorded first, as are the limits that were set. A process that inherited
a lowered limit is recognised by its value, so any process can restore the original.

The kernel gives a new descriptor the lowest free number, and rejects a number that is not below the limit. Gaps in a process's
descriptor numbers therefore count as free.
"""

from __future__ import annotations

import contextlib
import os
import resource
from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct, structs

from meshkit_chaos.environments.kinds.process.conditions.groups import words_in
from meshkit_chaos.environments.kinds.process.conditions.holder import Held
from meshkit_chaos.environments.kinds.process.conditions.refusals import NO_DESCRIPTORS, count_from_now, logged_refusals
from meshkit_chaos.environments.kinds.process.inspection import open_files, proc_text
from meshkit_chaos.environments.processes import MarkedProcess
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Condition, DescriptorLimit
from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.journal.durable import write_durably
from meshkit_chaos.slo.codec import decode, encode

_USUAL = "usual"
_SET = "set"
_BEFORE = "before"
_MORE = "more"
_LISTENING = "0A"


class _Before(Struct, frozen=True, kw_only=True):
    """A process's original soft limit and open descriptor numbers, from before it was first limited."""

    usual: int
    open: tuple[int, ...]


class DescriptorLimits:
    """The condition handler that lowers a member's open file limit, as a ``DescriptorLimit`` specifies."""

    def lacking(self) -> str:
        return (
            ""
            if hasattr(resource, "prlimit")
            else "the limits of other processes cannot be set on this machine (prlimit needs Linux)"
        )

    def variables(self, member: Held) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: Held, conditions: Sequence[Condition]) -> None:
        more = min((one.more for one in conditions if isinstance(one, DescriptorLimit)), default=None)
        if more is not None and not _noted(member) and (member.starting or not member.processes):
            return  # the limit is relative to what a ready member has open
        try:
            if more is not None and words_in(member.notes / _MORE) != [str(more)]:
                count_from_now(member)
                (member.notes / _MORE).write_text(str(more), encoding="ascii")
            before = _noted(member) if more is None else _note(member)
            for process in member.processes:
                _give(member, process, before, more)
        except (OSError, ValueError) as error:
            raise EnvironmentProblem(f"the open file limit of {member.spec.name} cannot be changed: {error}") from error
        if more is None:
            (member.notes / _BEFORE).unlink(missing_ok=True)
            (member.notes / _MORE).unlink(missing_ok=True)

    async def look(self, member: Held) -> Mapping[Figure, float] | None:
        """Measure the process that is closest to its open file limit, among the limited ones if there are any."""
        before, ours = _noted(member), _ours(member)
        limits = {process: limit for process in member.processes if (limit := _limit(process)) >= 0}
        limited = [process for process, limit in limits.items() if _is_limited(process, limit, before, ours)]
        if not limited and not (limits and before):
            return None
        room, limit = min((room_below(limits[process], _open(process)), limits[process]) for process in limited or limits)
        waiting = sum(_unaccepted(process) for process in limited if is_out_of_descriptors(process))
        return {
            Figure.OPEN_FILES_LIMIT: float(limit),
            Figure.OPEN_FILES: float(limit - room),
            Figure.PROCESSES_LIMITED: float(len(limited)),
            Figure.REJECTED_CALLS: float(waiting + logged_refusals(member, NO_DESCRIPTORS)),
        }

    def end(self, member: Held) -> Sequence[str]:
        del member
        return ()


def limit_for(more: int, is_open: Collection[int]) -> int:
    """Return the open file limit that allows exactly ``headroom`` more descriptors besides ``open_fds``."""
    limit = more
    for number in sorted(is_open):
        if number > limit:
            break
        limit += 1
    return limit


def room_below(limit: int, is_open: Collection[int]) -> int:
    """Return how many more descriptors a process with ``open_fds`` can open under ``limit``."""
    return limit - sum(number < limit for number in is_open)


def is_out_of_descriptors(process: MarkedProcess) -> bool:
    return (limit := _limit(process)) >= 0 and room_below(limit, _open(process)) <= 0


def _unaccepted(process: MarkedProcess) -> int:
    """Return how many connections wait in the accept queues of a process's listening sockets."""
    sockets = set(open_files(process.pid).values())
    rows = (line.split() for table in ("net/tcp", "net/tcp6") for line in proc_text(process.pid, table).splitlines()[1:])
    return sum(int(row[4].partition(":")[2], 16) for row in rows if row[3] == _LISTENING and f"socket:[{row[9]}]" in sockets)


def _limit(process: MarkedProcess) -> int:
    """Return a process's soft open file limit, or -1 if it is unlimited or cannot be read."""
    try:
        return resource.prlimit(process.pid, resource.RLIMIT_NOFILE)[0]
    except (ProcessLookupError, PermissionError):
        return -1


def _open(process: MarkedProcess) -> tuple[int, ...]:
    """Return the numbers of a process's open file descriptors, or an empty tuple if it is gone."""
    try:
        return tuple(map(int, os.listdir(f"/proc/{process.pid}/fd")))  # noqa: PTH208  # thousands of names
    except OSError:
        return ()


def _give(member: Held, process: MarkedProcess, before: Mapping[str, _Before], more: int | None) -> None:
    """Set a process's soft limit to allow ``headroom`` more descriptors, or restore it if that is None. Raises OSError."""
    with contextlib.suppress(ProcessLookupError):
        soft, hard = resource.prlimit(process.pid, resource.RLIMIT_NOFILE)
        known = before.get(process.identity)
        limit = soft  # unless we set it, the process chose it
        if soft in _numbers(member, _SET) if known else soft in _ours(member):
            limit = known.usual if known else min(_numbers(member, _USUAL))
        if hard != resource.RLIM_INFINITY:
            limit = min(limit, hard)
        if known and more is not None and (lower := limit_for(more, known.open)) < limit:
            (member.notes / _SET / str(lower)).mkdir(parents=True, exist_ok=True)
            limit = lower
        if limit != soft:
            resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (limit, hard))


def _is_limited(process: MarkedProcess, limit: int, before: Mapping[str, _Before], ours: Collection[int]) -> bool:
    """Return whether a process's open file ``limit`` is one that this tool imposed, and is below its original limit."""
    known = before.get(process.identity)
    return limit in ours and (known is None or limit < known.usual)


def _ours(member: Held) -> frozenset[int]:
    """Return the open file limits that only this tool has set. An unknown process with such a limit inherited it."""
    return _numbers(member, _SET) - _numbers(member, _USUAL)


def _numbers(member: Held, note: str) -> frozenset[int]:
    """Return the limits that are recorded as entry names in the state subdirectory ``name``."""
    folder = member.notes / note
    return frozenset(int(file.name) for file in folder.iterdir()) if folder.exists() else frozenset()


def _noted(member: Held) -> dict[str, _Before]:
    """Return the saved original limit and open descriptors of each process, by process identity."""
    try:
        return decode((member.notes / _BEFORE).read_bytes(), dict[str, _Before])
    except FileNotFoundError:
        return {}


def _note(member: Held) -> dict[str, _Before]:
    """Save snapshots of processes that are new or have changed their own limit, and return all snapshots.

    A process that started under the limit is allowed as many descriptors as the largest process had when the limit began.
    """
    noted, ours = _noted(member), _ours(member)
    largest = tuple(range(max((len(one.open) for one in noted.values()), default=0)))
    limits = {process: limit for process in member.processes if (limit := _limit(process)) >= 0}
    given = _numbers(member, _SET)
    new = {
        process: limit
        for process, limit in limits.items()
        if process.identity not in noted or (limit not in given and limit != noted[process.identity].usual)
    }
    if not new:
        return noted
    if not _numbers(member, _USUAL):
        (member.notes / _USUAL / str(next(iter(new.values())))).mkdir(parents=True)
    for process, limit in new.items():
        usual = min(_numbers(member, _USUAL)) if limit in ours else limit
        known = noted.get(process.identity) or _Before(usual=usual, open=largest or _open(process))
        noted[process.identity] = structs.replace(known, usual=usual)
    write_durably(member.notes / _BEFORE, encode(noted))
    return noted
