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
        async with asyncio.timeout(_TIMEOUT_S):
            yield ClockProbe(process)
    except (TimeoutError, ConnectionError) as error:
        raise EnvironmentProblem(f"the member's clock could not be read within {_TIMEOUT_S:g} s") from error
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()
