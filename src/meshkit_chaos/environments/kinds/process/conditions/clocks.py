"""Shift or drift a member's clock: the time that its processes get from the C library."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.process.clocks import library
from meshkit_chaos.environments.kinds.process.clocks.file import ClockFile
from meshkit_chaos.environments.kinds.process.clocks.reading import asked
from meshkit_chaos.environments.kinds.process.clocks.uptake import has_machine_clock, has_read
from meshkit_chaos.environments.kinds.process.conditions.descriptors import is_out_of_descriptors
from meshkit_chaos.environments.kinds.process.conditions.holder import Held
from meshkit_chaos.environments.kinds.process.inspection import status_numbers
from meshkit_chaos.environments.kinds.process.spawning import marks
from meshkit_chaos.environments.kinds.process.users import other_account
from meshkit_chaos.environments.processes import MarkedProcess, find_marked, kill_these
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Condition, MovedClock
from meshkit_chaos.faults.figures import Figure

_CLOCK: Final = SystemClock()
_MAY_BE_ENTERED: Final = 0o711
_RIGHT_NS: Final = 10**6
_ENDED_WITHIN_S: Final = 2.0
_STARTED_WITHIN_S: Final = 10.0
_DRIFTING: Final = "meshkit_chaos.environments.kinds.process.clocks.drifting"


class OwnClocks:
    """The condition handler that shifts or drifts a member's clock with ``libfaketime``, as a ``MovedClock`` specifies."""

    def lacking(self) -> str:
        return "" if library.library() else "libfaketime is not installed (Debian and Ubuntu: apt-get install faketime)"

    def variables(self, member: Held) -> Mapping[str, str]:
        if library.library() is None:
            return {}
        file, account = ClockFile(member.notes), other_account(member.spec.user)
        try:
            file.make()
            if account is not None:
                _let_other_users_in(member.notes.parents[1], member)
        except OSError as error:
            raise EnvironmentProblem(f"cannot give {member.spec.name} its own clock: {error.strerror}") from error
        library.share(member.spec, member.marker, account.owner if account is not None else None)
        return _variables(member, file.path)

    async def apply(self, member: Held, conditions: Sequence[Condition]) -> None:
        file = ClockFile(member.notes)
        try:
            file.make()
            if asked_for := [one for one in conditions if isinstance(one, MovedClock)]:
                if any(set(status_numbers(process.pid, "Uid")) - {os.geteuid()} for process in member.processes):
                    _let_other_users_in(member.notes.parents[2], member)  # it has dropped root by itself
                await _move(member, file, asked_for)
            else:
                _set_right(member, file)
        except OSError as error:
            raise EnvironmentProblem(
                f"the clock of {member.spec.name} cannot be changed: {error.strerror or 'timed out'}"
            ) from error

    async def look(self, member: Held) -> Mapping[Figure, float] | None:
        file = ClockFile(member.notes)
        if not file.was_ever_moved:
            return None
        async with asked(_variables(member, file.path)) as clock:
            seen, moved, now = await clock.read(), file.moved(), _CLOCK.monotonic_ns()
            if not moved.since and abs(seen.ahead) <= seen.doubt + _RIGHT_NS:
                return None
            return {
                Figure.CLOCK_OFFSET: round(seen.ahead / 1e9, 6),
                Figure.CLOCK_OFFSET_REQUESTED: round(moved.at(now) / 1e9, 6),
                Figure.CLOCK_DRIFT: round(await clock.gains(moved.gains / 1e9), 6) if moved.gains else 0.0,
                Figure.CLOCK_DRIFT_REQUESTED: moved.gains / 1e9,
                Figure.PROCESSES_OUTSIDE: float(sum(has_machine_clock(process, file.path) for process in member.processes)),
                Figure.CLOCK_READERS: float(sum(has_read(process, moved, now) for process in member.processes)),
                **({Figure.UNOBSERVABLE: 1.0} if any(map(is_out_of_descriptors, member.processes)) else {}),
            }

    def end(self, member: Held) -> Sequence[str]:
        return library.unshare(member.spec, member.marker)


def _let_other_users_in(top: Path, member: Held) -> None:
    """Let other users traverse, but not list, the directories from ``top`` down to the clock file."""
    for folder in (member.notes, *member.notes.parents):
        if folder.is_relative_to(top):
            folder.chmod(_MAY_BE_ENTERED)


async def _move(member: Held, file: ClockFile, asked_for: Sequence[MovedClock]) -> None:
    """Write the requested shift to the clock file, and start the drift process if the clock must drift.

    A clock that already matches is left alone, unless its drift process has died.
    """
    was, now = file.moved(), _CLOCK.monotonic_ns()
    moved = was.then(asked_for, now)
    if moved == was and (not moved.gains or _drifting(member)):
        return
    _stop_drifting(member)
    file.move(moved, now)
    if moved.gains:
        words = (sys.executable, "-P", "-m", _DRIFTING, str(member.notes))
        process = await asyncio.create_subprocess_exec(
            *words,
            env={**os.environ, **marks(member.marker, _keeper(member))},
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.DEVNULL,
        )
        await asyncio.wait_for(process.wait(), _STARTED_WITHIN_S)


def _set_right(member: Held, file: ClockFile) -> None:
    """Reset a member's clock and stop its drift process, then reset again in case that process wrote a last step."""
    file.set_right()
    while _stop_drifting(member):
        file.set_right()


def _stop_drifting(member: Held) -> bool:
    """Kill the process that drifts a member's clock, and return whether there was one.

    Raises EnvironmentProblem if it cannot be stopped.
    """
    found = _drifting(member)
    if kill_these(found, within_s=_ENDED_WITHIN_S):
        raise EnvironmentProblem(f"the process that drifts the clock of {member.spec.name} could not be stopped")
    return bool(found)


def _drifting(member: Held) -> list[MarkedProcess]:
    """Return the helper processes that currently make this member's clock drift."""
    return [process for process in find_marked(member.marker) if process.member == _keeper(member)]


def _keeper(member: Held) -> str:
    """Return the member name with which the helper process that drifts this member's clock is tagged."""
    return f"clock-of-{member.spec.name}"


def _variables(member: Held, file: Path) -> dict[str, str]:
    """Return the environment variables that give a process this member's clock.

    Raises EnvironmentProblem if ``libfaketime`` is not installed.
    """
    loaded = library.library()
    if loaded is None:
        raise EnvironmentProblem(f"libfaketime, which provides the clock of {member.spec.name}, is no longer installed")
    return library.variables(file, loaded, member.description.clock, spec=member.spec, marker=member.marker)
