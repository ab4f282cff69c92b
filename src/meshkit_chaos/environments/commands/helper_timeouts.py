"""Time limits for helper processes, such as the watchdog, that adapt to a slow or busy machine.

A limit is meant to detect a helper that hangs. Time in which the helper runs, or waits for a CPU or a disk, therefore does not
count. A helper that stays busy is given up after 20 times its limit.
"""

import asyncio
import contextlib
import subprocess
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.commands.processes import read_process_stat

_STEP_S: Final = 0.1
_BUSY_FACTOR: Final = 20


def waiting_steps(pid: int, limit_s: float) -> Iterator[float]:
    """Yield the seconds to wait for a helper next, until its time is up."""
    clock, idle_s = SystemClock(), 0.0
    latest = clock.monotonic_ns() + _BUSY_FACTOR * limit_s * 1e9
    while idle_s < limit_s and clock.monotonic_ns() < latest:
        yield _STEP_S
        if not _is_busy(pid):
            idle_s += _STEP_S


def wait_for_exit(process: subprocess.Popen[bytes], limit_s: float) -> bool:
    """Wait for a helper to exit, and return whether it did in time."""
    for step_s in waiting_steps(process.pid, limit_s):
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(step_s)
            return True
    return False


@contextlib.asynccontextmanager
async def helper_timeout(pid: int, limit_s: float) -> AsyncIterator[None]:
    """Like ``asyncio.timeout``, raise TimeoutError once the helper's time is up."""
    loop, steps = asyncio.get_running_loop(), waiting_steps(pid, limit_s)
    timer: asyncio.TimerHandle

    def take_step() -> None:
        nonlocal timer
        if (step_s := next(steps, None)) is None:
            timeout.reschedule(0)
        else:
            timer = loop.call_later(step_s, take_step)

    async with asyncio.timeout(None) as timeout:
        timer = loop.call_later(next(steps, 0), take_step)
        try:
            yield
        finally:
            timer.cancel()


def _is_busy(pid: int) -> bool:
    """Return whether a thread of a process or of its descendants runs, or waits for a CPU or a disk."""
    with contextlib.suppress(OSError):  # it has exited
        for thread in Path(f"/proc/{pid}/task").iterdir():
            stat = read_process_stat(int(thread.name))
            if stat is not None and stat[0] in "RD":
                return True
            if any(_is_busy(int(child)) for child in (thread / "children").read_bytes().split()):
                return True
    return False
