"""Shift or drift a member's clock: the time that its processes get from the C library."""

import asyncio
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.helper_timeouts import helper_timeout
from meshkit_chaos.environments.commands.processes import MarkedProcess, find_marked, kill_processes
from meshkit_chaos.environments.kinds.process.clocks import libfaketime
from meshkit_chaos.environments.kinds.process.clocks.libfaketime import ClockFile
from meshkit_chaos.environments.kinds.process.clocks.verification import (
    has_machine_clock,
    has_read_offset,
    start_clock_probe,
)
from meshkit_chaos.environments.kinds.process.impairments.descriptor_limit import is_out_of_descriptors
from meshkit_chaos.environments.kinds.process.impairments.handler import MemberContext
from meshkit_chaos.environments.kinds.process.launcher import marker_variables
from meshkit_chaos.environments.kinds.process.procfs import status_numbers
from meshkit_chaos.environments.kinds.process.users import account_to_switch_to
from meshkit_chaos.faults import Condition, MovedClock
from meshkit_chaos.faults.conditions import Figure

_CLOCK: Final = SystemClock()
_TRAVERSABLE_MODE: Final = 0o711
_TOLERANCE_NS: Final = 10**6
_KILL_TIMEOUT_S: Final = 2.0
_START_TIMEOUT_S: Final = 10.0
_DRIFT_MODULE: Final = "meshkit_chaos.environments.kinds.process.clocks.drifting"


class ClockShiftHandler:
    """The fault handler that shifts a member's clock, or makes it drift, with ``libfaketime``."""

    def unavailable_reason(self) -> str:
        return (
            "" if libfaketime.find_library() else "libfaketime is not installed (Debian and Ubuntu: apt-get install faketime)"
        )

    def variables(self, member: MemberContext) -> Mapping[str, str]:
        """Create a member's clock offset file, and return the environment variables that make it load ``libfaketime``."""
        if libfaketime.find_library() is None:
            return {}
        file, account = ClockFile(member.notes), account_to_switch_to(member.spec.user)
        try:
            file.create()
            if account is not None:
                _allow_traversal(member.notes.parents[1], member)
        except OSError as error:
            raise EnvironmentProblem(f"cannot give {member.spec.name} its own clock: {error.strerror}") from error
        libfaketime.create_shared_state(member.spec, member.marker, account.owner if account is not None else None)
        return _clock_variables(member, file.path)

    async def apply(self, member: MemberContext, conditions: Sequence[Condition]) -> None:
        """Give a member's clock the offset and drift of the clock faults in ``conditions``, or reset it if there are none."""
        file = ClockFile(member.notes)
        try:
            file.create()
            if requested := [item for item in conditions if isinstance(item, MovedClock)]:
                if any(set(status_numbers(process.pid, "Uid")) - {os.geteuid()} for process in member.processes):
                    _allow_traversal(member.notes.parents[2], member)  # it has dropped root by itself
                await _shift_clock(member, file, requested)
            else:
                _reset_clock(member, file)
        except OSError as error:
            raise EnvironmentProblem(
                f"the clock of {member.spec.name} cannot be changed: {error.strerror or 'timed out'}"
            ) from error

    async def measure(self, member: MemberContext) -> Mapping[Figure, float] | None:
        """Measure the actual offset and drift of a member's clock, and how many of its processes use that clock.

        Returns None if the clock is not shifted.
        """
        file = ClockFile(member.notes)
        if not file.was_ever_moved:
            return None
        async with start_clock_probe(_clock_variables(member, file.path)) as clock:
            reading, shift, now = await clock.read(), file.read_shift(), _CLOCK.monotonic_ns()
            if not shift.since and abs(reading.ahead) <= reading.uncertainty + _TOLERANCE_NS:
                return None
            return {
                Figure.CLOCK_OFFSET: round(reading.ahead / 1e9, 6),
                Figure.CLOCK_UNCERTAINTY: round(reading.uncertainty / 1e9, 6),
                Figure.CLOCK_OFFSET_REQUESTED: round(shift.at(now) / 1e9, 6),
                Figure.CLOCK_DRIFT: round(await clock.measure_drift(shift.gains / 1e9), 6) if shift.gains else 0.0,
                Figure.CLOCK_DRIFT_REQUESTED: shift.gains / 1e9,
                Figure.PROCESSES_OUTSIDE: float(sum(has_machine_clock(process, file.path) for process in member.processes)),
                Figure.CLOCK_READERS: float(sum(has_read_offset(process, shift, now) for process in member.processes)),
                **({Figure.UNOBSERVABLE: 1.0} if any(map(is_out_of_descriptors, member.processes)) else {}),
            }

    def end(self, member: MemberContext) -> Sequence[str]:
        return libfaketime.remove_shared_state(member.spec, member.marker)


def _allow_traversal(top: Path, member: MemberContext) -> None:
    """Let other users traverse, but not list, the directories from ``top`` down to the clock file."""
    for folder in (member.notes, *member.notes.parents):
        if folder.is_relative_to(top):
            folder.chmod(_TRAVERSABLE_MODE)


async def _shift_clock(member: MemberContext, file: ClockFile, requested: Sequence[MovedClock]) -> None:
    """Write the offset of these clock faults to a member's libfaketime file, and start the drift helper if needed.

    A clock that already matches is left alone, unless the helper process that makes it drift has died.
    """
    previous, now = file.read_shift(), _CLOCK.monotonic_ns()
    shift = previous.with_conditions(requested, now)
    if shift == previous and (not shift.gains or _find_drift_processes(member)):
        return
    _stop_drift_process(member)
    file.move(shift, now)
    if shift.gains:
        argv = (sys.executable, "-P", "-m", _DRIFT_MODULE, str(member.notes))
        process = await asyncio.create_subprocess_exec(
            *argv,
            env={**os.environ, **marker_variables(member.marker, _drift_process_name(member))},
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.DEVNULL,
        )
        async with helper_timeout(process.pid, _START_TIMEOUT_S):
            await process.wait()


def _reset_clock(member: MemberContext, file: ClockFile) -> None:
    """Reset a member's clock to the real time, and stop the helper process that makes it drift.

    The clock is reset again afterwards, in case that process wrote a last step.
    """
    file.reset()
    while _stop_drift_process(member):
        file.reset()


def _stop_drift_process(member: MemberContext) -> bool:
    """Kill the process that drifts a member's clock, and return whether there was one.

    Raises EnvironmentProblem if it cannot be stopped.
    """
    found = _find_drift_processes(member)
    if kill_processes(found, within_s=_KILL_TIMEOUT_S):
        raise EnvironmentProblem(f"the process that drifts the clock of {member.spec.name} could not be stopped")
    return bool(found)


def _find_drift_processes(member: MemberContext) -> list[MarkedProcess]:
    """Return the helper processes that currently make this member's clock drift."""
    return [process for process in find_marked(member.marker) if process.member == _drift_process_name(member)]


def _drift_process_name(member: MemberContext) -> str:
    """Return the member name with which the helper process that drifts this member's clock is tagged."""
    return f"clock-of-{member.spec.name}"


def _clock_variables(member: MemberContext, file: Path) -> dict[str, str]:
    """Return the environment variables that give a process this member's clock.

    Raises EnvironmentProblem if ``libfaketime`` is not installed.
    """
    library_path = libfaketime.find_library()
    if library_path is None:
        raise EnvironmentProblem(f"libfaketime, which provides the clock of {member.spec.name}, is no longer installed")
    return libfaketime.faketime_variables(file, library_path, member.description.clock, spec=member.spec, marker=member.marker)
