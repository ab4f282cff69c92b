"""Stop members gracefully: send SIGTERM to the main process, as a service manager does, and wait for all processes.

The main process is responsible for stopping its workers. Only processes that outlive it, such as the children of a shell that
does not forward signals, get their own SIGTERM.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments import process_lookup_by_marker
from meshkit_chaos.environments.process_lookup_by_marker import MarkedProcess
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

_POLL_INTERVAL_S: Final = 0.005
_TEARDOWN_POLL_INTERVAL_S: Final = 0.02
_GENERATIONS: Final = 3
_ORPHAN_GRACE_SHARE: Final = 0.25
"""The share of a member's timeout in which processes that outlive the main one may exit without a signal."""
ListProcesses = Callable[[], Awaitable[tuple[MarkedProcess, ...]]]


async def stop_gracefully(member: str, list_processes: ListProcesses, *, within: Duration) -> None:
    """Stop a member with SIGTERM, and return once none of its processes run.

    ``list_processes`` returns them oldest first. This never kills: it raises EnvironmentProblem on timeout.
    """
    try:
        async with asyncio.timeout(within.seconds):
            await _terminate_main_process(list_processes)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(within.seconds * _ORPHAN_GRACE_SHARE):
                    await _wait_for_exit(list_processes)
            await _terminate_remaining(list_processes)
    except TimeoutError:
        raise EnvironmentProblem(
            f"member {member} did not exit within {within} of SIGTERM to its main process",
            hint="increase `stop_within`, or use the `kill` fault; if a shell script starts the program, use `exec`, because "
            "a shell does not forward signals",
        ) from None


async def _terminate_main_process(list_processes: ListProcesses) -> None:
    """Send SIGTERM to a member's main process and wait for it to exit."""
    if running := await list_processes():
        main = running[0]
        process_lookup_by_marker.signal_process(main, signal.SIGTERM)
        await _wait_for_exit(list_processes, only=main.identity)


async def _terminate_remaining(list_processes: ListProcesses) -> None:
    """Send SIGTERM once to each remaining process, including new ones, until none is left."""
    signalled: set[str] = set()
    while remaining := await list_processes():
        for process in remaining:
            if process.identity not in signalled:
                process_lookup_by_marker.signal_process(process, signal.SIGTERM)
        signalled |= {process.identity for process in remaining}
        await asyncio.sleep(_POLL_INTERVAL_S)


async def _wait_for_exit(list_processes: ListProcesses, *, only: str = "") -> None:
    """Wait until all processes have exited, or ``only`` the one with that identity."""
    while any(only in ("", process.identity) for process in await list_processes()):  # noqa: ASYNC110  # there is no event to wait for
        await asyncio.sleep(_POLL_INTERVAL_S)


def terminate_top_down(running: Callable[[], Sequence[MarkedProcess]], *, within_s: float) -> None:
    """Stop processes with SIGTERM, parents first, so that a server under a supervisor can clean up too.

    Each process is signalled once its parent is gone, and killed if it still runs ``within_s`` later. The caller kills what is
    left. This blocks the thread, so that a second Ctrl-C cannot cut a teardown short.
    """
    clock, grace_ns = SystemClock(), round(within_s * 1e9)
    deadline = clock.monotonic_ns() + _GENERATIONS * grace_ns
    signalled_at: dict[str, int] = {}
    while (found := running()) and (now := clock.monotonic_ns()) < deadline:
        pids = {process.pid for process in found}
        for process in found:
            if process.identity not in signalled_at and process_lookup_by_marker.parent_pid(process.pid) not in pids:
                signalled_at[process.identity] = now
                process_lookup_by_marker.signal_process(process, signal.SIGTERM)
            elif now - signalled_at.get(process.identity, now) >= grace_ns:
                process_lookup_by_marker.signal_process(process, signal.SIGKILL)
            if process.stopped:
                process_lookup_by_marker.signal_process(process, signal.SIGCONT)
        time.sleep(_TEARDOWN_POLL_INTERVAL_S)
