"""Verify that a member's processes use its shifted clock, and measure that clock.

The launched program proves little: a wrapper may start a static binary, clear the environment or change the user.
"""

import asyncio
import os
import re
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.helper_timeouts import helper_timeout
from meshkit_chaos.environments.commands.processes import MarkedProcess
from meshkit_chaos.environments.kinds.process.clocks import libfaketime
from meshkit_chaos.environments.kinds.process.clocks.libfaketime import ClockShift
from meshkit_chaos.environments.kinds.process.procfs import read_memory_mappings, read_proc_text, status_numbers
from meshkit_chaos.environments.kinds.process.users import Account, can_reach_path
lazy from meshkit_chaos.environments.kinds.process.clocks.compatibility import faketime_incompatibility

_OFFSET: Final = re.compile(rb"([+-]\d+)e-9\0")
"""An offset as ``ClockFile`` writes it. libfaketime keeps the text that it read last in a static buffer."""
_TOLERANCE_NS: Final = 50 * 10**6
_LOADING_S: Final = 0.5
"""A process that is younger may not have loaded its libraries yet."""


def has_machine_clock(process: MarkedProcess, file: Path) -> bool:
    """Return whether a process still sees the real time, because it cannot use the libfaketime offset ``file``.

    Returns False if the process is just starting or exiting.
    """
    uptime = float(Path("/proc/uptime").read_text(encoding="ascii").split()[0])
    if uptime - process.started / os.sysconf("SC_CLK_TCK") < _LOADING_S:
        return False
    outside = not _has_loaded_faketime(process.pid) or _is_misconfigured(process.pid, file) or not _can_read(process.pid, file)
    return (outside or _bypasses_libc(process.pid)) and bool(read_proc_text(process.pid, "cmdline"))


def has_read_offset(process: MarkedProcess, shift: ClockShift, now: int) -> bool:
    """Return whether a process has picked up its shifted clock, by searching its memory for the libfaketime offset.

    Any offset that the clock has had since it was shifted counts. If ptrace restrictions hide the memory, a process that has
    loaded the library is assumed to have read the offset.
    """
    regions = read_memory_mappings(process.pid)
    data = [region for region in regions if region.writable and region.path.endswith(libfaketime.LIBRARY_NAME)]
    data += [
        region
        for region in regions
        if region.writable and not region.path and any(region.start == library_region.end for library_region in data)
    ]
    try:
        descriptor = os.open(f"/proc/{process.pid}/mem", os.O_RDONLY | os.O_CLOEXEC)
        try:
            memory = b"\0".join(os.pread(descriptor, min(region.end - region.start, 2**16), region.start) for region in data)
        finally:
            os.close(descriptor)
    except OSError as error:
        return isinstance(error, PermissionError) and bool(data)
    low, high = sorted((shift.ahead, shift.at(now)))
    return any(low - _TOLERANCE_NS <= int(offset) <= high + _TOLERANCE_NS for offset in _OFFSET.findall(memory))


def _has_loaded_faketime(pid: int) -> bool:
    return libfaketime.LIBRARY_NAME in read_proc_text(pid, "maps")


def _is_misconfigured(pid: int, file: Path) -> bool:
    """Return whether a process's ``libfaketime`` variables point away from the clock ``file`` or override it.

    Programs that set their title overwrite all variables in ``/proc``, so only an intact environment counts.
    """
    variables = dict(entry.partition("=")[::2] for entry in read_proc_text(pid, "environ").split("\0"))
    if libfaketime.LIBRARY_NAME not in variables.get("LD_PRELOAD", ""):
        return False
    return variables.get("FAKETIME_TIMESTAMP_FILE") != str(file) or "FAKETIME" in variables


def _can_read(pid: int, file: Path) -> bool:
    """Return whether a process can read a file, given its current user and root directory."""
    users, groups = status_numbers(pid, "Uid"), status_numbers(pid, "Gid")
    if not users or not groups or not os.path.exists(f"/proc/{pid}/root{file}"):  # noqa: PTH110  # False if forbidden, too
        return False
    account = Account(name="", uid=users[-1], gid=groups[-1], groups=(groups[-1], *status_numbers(pid, "Groups")), home="")
    return account.uid == 0 or can_reach_path(account, str(file))


def _bypasses_libc(pid: int) -> bool:
    """Return whether a process reads the time without the C library.

    A Go program with cgo loads ``libfaketime``, but still calls the kernel for the time.
    """
    program = Path(f"/proc/{pid}/exe")
    try:
        return _is_faketime_incompatible(program.readlink(), program.stat().st_ino)
    except OSError:
        return False


@cache
def _is_faketime_incompatible(program: Path, _inode: int) -> bool:
    """Return whether ``libfaketime`` cannot affect a program. ``_inode`` only serves as part of the cache key."""
    return bool(faketime_incompatibility(program))


# Measure a member's clock by starting a small program with the same clock and asking it for the time.
#
# Each reply falls between two readings of the machine's clock, which gives every measurement an error bound.

_PROGRAM: Final = "import sys, time\nfor _ in sys.stdin: print(time.time_ns(), flush=True)"
_CLOCK: Final = SystemClock()
_TIMEOUT_S: Final = 10.0
_READINGS: Final = 5
_PAUSE_S: Final = 0.02
_MAX_MEASUREMENT_NS: Final = 10**9
_DRIFT_TOLERANCE: Final = 0.2
"""The allowed error of a measured drift rate, as a share of the expected rate."""


@dataclass(frozen=True, slots=True)
class ClockReading:
    """A clock's offset ``ahead`` of the machine's clock, ± ``uncertainty``, at the wall time ``at``, all in nanoseconds."""

    ahead: float
    uncertainty: float
    at: float


class ClockProbe:
    """A running helper process that reports the time as a member's clock shows it."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process

    async def read(self) -> ClockReading:
        """Measure the clock offset several times, and return the reading with the least uncertainty."""
        return min([await self._read_once() for _ in range(_READINGS)], key=lambda reading: reading.uncertainty)

    async def measure_drift(self, expected: float) -> float:
        """Measure how fast a member's clock gains on the machine's clock, in seconds per second.

        Returns as soon as the measurement confirms the ``expected`` rate, and otherwise after a full second.
        """
        first = await self.read()
        while True:
            await asyncio.sleep(_PAUSE_S)
            last = await self.read()
            elapsed, tolerance = last.at - first.at, _DRIFT_TOLERANCE * abs(expected)
            gained = (last.ahead - first.ahead) / elapsed
            if elapsed >= _MAX_MEASUREMENT_NS or (
                first.uncertainty + last.uncertainty <= tolerance * elapsed and abs(gained - expected) <= tolerance
            ):
                return gained

    async def _read_once(self) -> ClockReading:
        """Measure the offset of a member's clock from the machine's clock, with one request to the helper process."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        before = _CLOCK.wall_ns()
        self._process.stdin.write(b"\n")
        line = await self._process.stdout.readline()
        after = _CLOCK.wall_ns()
        if not line:
            raise EnvironmentProblem("a test program that uses the member's clock could not read the time")
        middle = (before + after) / 2
        return ClockReading(ahead=int(line) - middle, uncertainty=(after - before) / 2, at=middle)


@asynccontextmanager
async def start_clock_probe(variables: Mapping[str, str]) -> AsyncIterator[ClockProbe]:
    """Run a helper process that reports the time under a member's libfaketime ``variables``, for the ``with`` block.

    Raises EnvironmentProblem if it cannot be started or does not respond in time.
    """
    try:
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-I", "-S", "-c", _PROGRAM),
            env=dict(variables),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
        )
    except OSError as error:
        raise EnvironmentProblem(f"cannot start a test program to read the member's clock: {error.strerror}") from error
    try:
        async with helper_timeout(process.pid, _TIMEOUT_S):
            yield ClockProbe(process)
    except (TimeoutError, ConnectionError) as error:
        raise EnvironmentProblem(f"the member's clock could not be read within {_TIMEOUT_S:g} s") from error
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()
