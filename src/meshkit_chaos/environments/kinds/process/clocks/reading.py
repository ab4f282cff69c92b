"""Measure a member's clock by starting a small program with the same clock and asking it for the time.

Each reply falls between two readings of the machine's clock, which gives every measurement an error bound.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import EnvironmentProblem

_PROGRAM: Final = "import sys, time\nfor _ in sys.stdin: print(time.time_ns(), flush=True)"
_CLOCK: Final = SystemClock()
_WITHIN_S: Final = 10.0
_ASKED: Final = 5
_PAUSE_S: Final = 0.02
_LONG_NS: Final = 10**9
_EXACT: Final = 0.2
"""The allowed error of a measured drift rate, as a share of the expected rate."""


@dataclass(frozen=True, slots=True)
class ClockLook:
    """A clock's offset ``ahead`` of the machine's clock, ± ``uncertainty``, at the wall time ``at``, all in nanoseconds."""

    ahead: float
    doubt: float
    at: float


class ClockProgram:
    """A running helper process that reports the time as a member's clock shows it."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process

    async def read(self) -> ClockLook:
        """Measure the clock offset several times, and return the reading with the least uncertainty."""
        return min([await self._once() for _ in range(_ASKED)], key=lambda reading: reading.doubt)

    async def gains(self, wanted: float) -> float:
        """Return how fast the clock gains on the machine's clock, in seconds per second.

        Returns as soon as the measurement confirms ``expected``, and otherwise after a full second.
        """
        first = await self.read()
        while True:
            await asyncio.sleep(_PAUSE_S)
            last = await self.read()
            passed, near = last.at - first.at, _EXACT * abs(wanted)
            gained = (last.ahead - first.ahead) / passed
            if passed >= _LONG_NS or (first.doubt + last.doubt <= near * passed and abs(gained - wanted) <= near):
                return gained

    async def _once(self) -> ClockLook:
        """Measure the clock offset with one request to the helper process."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        before = _CLOCK.wall_ns()
        self._process.stdin.write(b"\n")
        line = await self._process.stdout.readline()
        after = _CLOCK.wall_ns()
        if not line:
            raise EnvironmentProblem("a test program that uses the member's clock could not read the time")
        middle = (before + after) / 2
        return ClockLook(ahead=int(line) - middle, doubt=(after - before) / 2, at=middle)


@asynccontextmanager
async def asked(variables: Mapping[str, str]) -> AsyncIterator[ClockProgram]:
    """Run the clock helper process with these environment variables for the duration of the ``with`` block.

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
        async with asyncio.timeout(_WITHIN_S):
            yield ClockProgram(process)
    except (TimeoutError, ConnectionError) as error:
        raise EnvironmentProblem(f"the member's clock could not be read within {_WITHIN_S:g} s") from error
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()
