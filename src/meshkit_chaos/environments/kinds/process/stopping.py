"""Stop members gracefully: send SIGTERM to the main process, as a service manager does, and wait for all processes.

The main process is responsible for stopping its workers. Only processes that outlive it, such as the children of a shell that
does not forward signals, get their own SIGTERM.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import time
from collections.abc import Callable, Sequence
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments import processes
from meshkit_chaos.environments.processes import MarkedProcess
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

_LOOK_EVERY_S: Final = 0.005
_LOOK_AT_ALL_EVERY_S: Final = 0.02
_GENERATIONS: Final = 3
_BY_THEMSELVES: Final = 0.25
"""The share of a member's timeout in which processes that outlive the main one may exit without a signal."""
Found = Callable[[], tuple[MarkedProcess, ...]]


async def stop(member: str, found: Found, *, within: Duration) -> None:
    """Stop a member with SIGTERM, and return once none of its processes run.

    ``list_processes`` returns them oldest first. This never kills: it raises EnvironmentProblem on timeout.
    """
    try:
        async with asyncio.timeout(within.seconds):
            await _ask_main_process(found)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(within.seconds * _BY_THEMSELVES):
                    await _until(lambda: not found())
            await _ask_the_rest(found)
    except TimeoutError:
        raise EnvironmentProblem(
            f"member {member} did not exit within {within} of SIGTERM to its main process",
            hint="increase `stop_within`, or use the `kill` fault; if a shell script starts the program, use `exec`, because "
            "a shell does not forward signals",
        ) from None


async def _ask_main_process(found: Found) -> None:
    """Send SIGTERM to a member's main process and wait for it to exit."""
    if running := found():
        main = running[0]
        processes.send(main, signal.SIGTERM)
        await _until(lambda: main.identity not in {process.identity for process in found()})


async def _ask_the_rest(found: Found) -> None:
    """Send SIGTERM once to each remaining process, including new ones, until none is left."""
    asked: set[str] = set()
    while left := found():
        for process in left:
            if process.identity not in asked:
                processes.send(process, signal.SIGTERM)
        asked |= {process.identity for process in left}
        await asyncio.sleep(_LOOK_EVERY_S)


async def _until(done: Callable[[], bool]) -> None:
    while not done():  # noqa: ASYNC110  # other processes offer no event to wait for
        await asyncio.sleep(_LOOK_EVERY_S)


def ask_all(running: Callable[[], Sequence[MarkedProcess]], *, within_s: float) -> None:
    """Stop processes with SIGTERM, parents first, so that a server under a supervisor can clean up too.

    Each process is signalled once its parent is gone, and killed if it still runs ``within_s`` later. The caller kills what is
    left. This blocks the thread, so that a second Ctrl-C cannot cut a teardown short.
    """
    clock, patience = SystemClock(), round(within_s * 1e9)
    until = clock.monotonic_ns() + _GENERATIONS * patience
    asked: dict[str, int] = {}
    while (found := running()) and (now := clock.monotonic_ns()) < until:
        pids = {process.pid for process in found}
        for process in found:
            if process.identity not in asked and processes.parent_of(process.pid) not in pids:
                asked[process.identity] = now
                processes.send(process, signal.SIGTERM)
            elif now - asked.get(process.identity, now) >= patience:
                processes.send(process, signal.SIGKILL)
            if process.stopped:
                processes.send(process, signal.SIGCONT)
        time.sleep(_LOOK_AT_ALL_EVERY_S)
