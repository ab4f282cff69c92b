"""The watchdog process, which rolls back a run if its runner dies or hangs. Only the runner starts it.

It has its own session, ignores SIGINT, SIGTERM and SIGHUP, and exits once nothing of its run is left to undo. It reads
deadlines from the journal. If one passes, the runner is considered hung, and is killed before the rollback. The same happens
after a long time without heartbeats, because there may be no deadline between faults.
"""

import asyncio
import contextlib
import gc
import os
import select
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import Clock, SystemClock
from meshkit_chaos.environments.commands.processes import pidfd_open, pidfd_send_signal, read_process_stat
from meshkit_chaos.run.rollback.unattended import WatchdogRollback
from meshkit_chaos.run.rollback.watchdog_client import COMMAND_PROCESS
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JournalTail
from meshkit_chaos.verdict.journal.record import Record, outstanding_faults

_POLL_INTERVAL_MS: Final = 100
_MAX_COUNTED_POLL_NS: Final = 2 * _POLL_INTERVAL_MS * 10**6
_HEARTBEAT_TIMEOUT_NS: Final = 30 * 10**9
_HEARTBEAT_READ_BYTES: Final = 4096
_DEADLINE_GRACE_NS: Final = 2 * 10**9
"""The time that a live runner gets after a deadline to stop undoing and record the failure."""


def main() -> int:
    """Watch the runner, roll back its run if necessary, and return the exit code.

    Usage: ``watchdog RUN_FOLDER RUNNER_PID RUNNER_START [LEASE …] -- [COMMAND …]``. It prints ``ready`` once it is
    watching.
    """
    folder, pid, started = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
    end = sys.argv.index("--")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: None)  # members that the rollback starts would inherit SIG_IGN
    runner = _open_runner(pid, started)
    clock = SystemClock()
    tail = _DeadlineTail(folder)
    tail.read_deadline()
    rollback = WatchdogRollback(folder, tail.record, clock, leases=tuple(map(int, sys.argv[4:end])))
    with contextlib.suppress(BrokenPipeError):  # the runner died during our start-up, so the rollback is still needed
        os.write(sys.stdout.fileno(), b"ready\n")
    reason = _watch_runner(tail, runner, clock, HeartbeatMonitor(sys.stdin.fileno(), pid))
    if reason is None and not rollback.is_needed_after(tail.record):
        return 0
    if tail.record.started is None:
        return 3  # the run never started, so nothing can be undone
    if not asyncio.run(rollback.roll_back(tail.record, reason)):
        return 3
    if sys.argv[end + 1 :] and not _is_command_alive():
        subprocess.run(sys.argv[end + 1 :], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=False)
    return 0


def _is_command_alive() -> bool:
    """Return whether the CLI process that started the run is alive. If so, it releases its lease after its last run."""
    pid, _, started = os.environ.get(COMMAND_PROCESS, "0@0").partition("@")
    stat = read_process_stat(int(pid))
    return stat is not None and stat[0] not in {"Z", "X"} and stat[1] == int(started)


def _open_runner(pid: int, start_time: int) -> int | None:
    """Return a pidfd for the runner, or None if it has exited or its pid was reused."""
    try:
        descriptor = pidfd_open(pid)
    except ProcessLookupError:
        return None
    stat = read_process_stat(pid)
    return descriptor if stat is not None and stat[1] == start_time else None


def _watch_runner(tail: _DeadlineTail, runner: int | None, clock: Clock, heartbeats: HeartbeatMonitor) -> str | None:
    """Wait until the run finishes or the runner dies, and kill a runner that hangs.

    Return the reason for a rollback, or None if the journal has its final entry.
    """
    poll = select.poll()
    if runner is not None:
        poll.register(runner, select.POLLIN)
    poll.register(heartbeats.descriptor, select.POLLHUP)  # closed when the run ends, so that the journal is read at once
    while runner is not None and runner not in (woken := dict(poll.poll(_POLL_INTERVAL_MS))):
        if heartbeats.descriptor in woken:
            poll.unregister(heartbeats.descriptor)
        deadline, now = tail.read_deadline(), clock.monotonic_ns()
        silent = heartbeats.is_overdue(now)
        if tail.finished:
            return None
        late = deadline is not None and now > deadline
        if late or silent:
            with contextlib.suppress(ProcessLookupError):  # it may have just exited, and still needs the rollback
                pidfd_send_signal(runner, signal.SIGKILL)
            select.select([runner], [], [], 2)
            why = "a deadline passed" if late else f"no heartbeat for {heartbeats.limit_ns // 10**9} s"
            return f"{why}: the runner hung or was too slow, and was killed"
    tail.read_deadline()
    return None if tail.finished else "the runner died"


class HeartbeatMonitor:
    """Detects missing heartbeats on the pipe from the runner.

    Only time in which this process was polling counts as silence, because a machine that was suspended or overloaded proves
    nothing. Neither does a runner that is waiting for a disk, which could not be killed anyway. A closed pipe means that the
    runner has moved on.
    """

    def __init__(self, descriptor: int, pid: int, *, limit_ns: int = _HEARTBEAT_TIMEOUT_NS) -> None:
        os.set_blocking(descriptor, False)
        self.limit_ns = limit_ns
        self.descriptor = descriptor
        self._pid = pid
        self._last_poll: int | None = None
        self._silent_ns = 0

    def is_overdue(self, now: int) -> bool:
        """Read pending heartbeats, and return whether the runner has been silent for too long."""
        elapsed = min(now - self._last_poll, _MAX_COUNTED_POLL_NS) if self._last_poll is not None else 0
        self._last_poll = now
        self._silent_ns = 0 if self._read_heartbeat() else self._silent_ns + elapsed
        return self._silent_ns > self.limit_ns

    def _read_heartbeat(self) -> bool:
        """Return whether the runner sent a heartbeat or need not: it closed the pipe, exited, or is waiting for a disk."""
        with contextlib.suppress(BlockingIOError):
            os.read(self.descriptor, _HEARTBEAT_READ_BYTES)
            return True  # an empty read means that the pipe was closed
        stat = read_process_stat(self._pid)
        return stat is None or stat[0] == "D"


class _DeadlineTail(JournalTail):
    """Follows a run's journal, and tracks the earliest deadline by which a fault or deployment must be undone."""

    _deadline: int | None = None

    def read_deadline(self) -> int | None:
        """Read new journal entries, and return the earliest deadline for undoing an active fault or deployment."""
        if self.read():
            self._deadline = earliest_deadline(self.record)
        return self._deadline


def earliest_deadline(record: Record) -> int | None:
    """Return the earliest monotonic time by which a fault or deployment must be undone, or None if none is active."""
    windows = outstanding_faults(record)
    deadlines = [window.deadline for window in windows]
    reverting = _revert_deadlines(record)
    deadlines += [reverting[window.node] + _DEADLINE_GRACE_NS for window in windows if window.node in reverting]
    deployed, torn_down = record.last(ev.DeployIntended), record.last(ev.TeardownDone)
    if deployed is not None and torn_down is None:
        deadlines.append(deployed[1].deadline)
        deadlines += [event.deadline + _DEADLINE_GRACE_NS for _, event in record.of(ev.TeardownIntended)]
    return min(deadlines, default=None)


def _revert_deadlines(record: Record) -> dict[str, int]:
    """Return the deadline of each revert that has started and not failed, by plan node."""
    deadlines: dict[str, int] = {}
    for entry in record.entries:
        match entry.event:
            case ev.RevertIntended() as event:
                deadlines[event.node] = event.deadline
            case ev.RevertFailed() as event:
                deadlines.pop(event.node, None)
            case _:
                continue
    return deadlines


if __name__ == "__main__":
    gc.set_threshold(200_000)  # the runner waits for our imports, which leave no garbage
    code = main()
    gc.freeze()  # it also waits for our exit, so skip collecting the modules
    sys.exit(code)
