"""Executes each run in a child process.

The watchdog kills a hung run before it reverts the faults, so that the run can never act again. The command that started the
run survives that: it waits for the rollback, and can then start the next run. It also prints the progress, from the journal, so
a blocked terminal does not stall a run.
"""

import contextlib
import gc
import math
import os
import pickle
import signal
import sys
import traceback
import warnings
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NoReturn

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.commands.processes import die_with_parent, memfd_create, pidfd_open, pidfd_send_signal
from meshkit_chaos.run import signals
from meshkit_chaos.run.jobs.tasks import wait_for_turn
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JournalTail, Reader

_WATCHDOG_EXIT_TIMEOUT_NS: Final = 5 * 10**9


def run_in_process(
    work: Callable[[], None],
    folder: Path,
    *,
    readers: Sequence[Reader] = (),
    on_second_signal: Callable[[], None] = lambda: None,
    meanwhile: Callable[[], None] = lambda: None,
) -> None:
    """Call ``work`` in a child process, pass its journal in ``folder`` to ``readers``, and re-raise its exception.

    Signals are forwarded to the child. If the child is killed, return once the watchdog has tried to roll back the run.
    ``meanwhile`` is called in this process while the child runs.
    """
    follower = _JournalFollower(folder, readers)
    with (
        contextlib.closing(follower),
        os.fdopen(memfd_create("error"), "w+b") as error_file,
        signals.latch_signals() as latch,
        signals.blocked() as unblock,
    ):
        if not (pid := _fork()):
            _work_and_exit(work, error_file.fileno(), unblock)
        runner = pidfd_open(pid)

        def forward(number: signal.Signals) -> None:
            with contextlib.suppress(OSError):
                pidfd_send_signal(runner, number)

        latch.runs.append(in_progress := signals.RunInProgress(forward, on_second_signal))
        try:
            unblock()
            meanwhile()
            follower.follow_until_exit(runner)
            if killed := os.WIFSIGNALED(os.waitpid(pid, 0)[1]):
                follower.follow_until_undone()
        finally:
            latch.runs.remove(in_progress)
            forward(signal.SIGKILL)  # it must not outlive an error in this process
            os.close(runner)
        error_file.seek(0)
        error = error_file.read()
    if killed and follower.tail.record.started is None:
        raise CannotRun("the runner process was killed before the run started")
    if error and not killed:
        raise pickle.loads(error)  # noqa: S301  # written by the child of this process


def _fork() -> int:
    """Flush the output and fork a child that dies with this process. Return the child's pid, or 0 in the child."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    parent = os.getpid()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # other threads only renew a lease, which the run does not touch
        pid = os.fork()
    if not pid:
        die_with_parent(parent)
    return pid


def _work_and_exit(work: Callable[[], None], error_fd: int, unblock: Callable[[], None]) -> NoReturn:
    """Call ``work`` in the forked child, write any exception to ``error_fd`` as a pickle, and exit."""
    try:
        gc.freeze()  # a full collection would stall the probes, and would finalise the parent's garbage
        signals.latch_quietly()
        unblock()
        work()
    except BaseException as error:  # noqa: BLE001  # it is raised again in the parent
        os.write(error_fd, _pickle_error(error))
    finally:
        with contextlib.suppress(OSError, ValueError):
            sys.stderr.flush()
        os._exit(0)


def _pickle_error(error: BaseException) -> bytes:
    """Pickle an exception with its traceback as a note, or a RuntimeError instead if it cannot be rebuilt."""
    trace = "".join(traceback.format_exception(error))
    try:
        error.add_note(f"In the process of the run:\n{trace}")
        pickle.loads(data := pickle.dumps(error))  # noqa: S301  # checks that it can be rebuilt
    except Exception:  # noqa: BLE001  # an exception can hold anything
        return pickle.dumps(RuntimeError(trace))
    return data


class _JournalFollower:
    """Passes the entries of another process's journal to readers. A reader with a closed pipe or terminal is dropped."""

    def __init__(self, folder: Path, readers: Sequence[Reader]) -> None:
        self.tail = JournalTail(folder)
        self._readers = list(readers)
        self._watchdog: int | None = None
        self._taken_over = self._undone = False

    def follow_until_exit(self, pidfd: int) -> None:
        while not self._poll(pidfd):
            pass

    def follow_until_undone(self) -> None:
        """Pass on new journal entries until the watchdog's first attempt to roll back the run ends.

        If that attempt fails, the watchdog retries alone.
        """
        clock, deadline = SystemClock(), math.inf
        while self._watchdog is not None and not self._poll(self._watchdog) and clock.monotonic_ns() < deadline:
            if self._undone or self.tail.finished:
                deadline = min(deadline, clock.monotonic_ns() + _WATCHDOG_EXIT_TIMEOUT_NS)

    def _poll(self, pidfd: int) -> bool:
        """Wait briefly for a process to exit, pass on new journal entries, and return whether it exited."""
        exited = wait_for_turn(pidfd)
        for entry in self.tail.read():
            self._track_watchdog(entry.event)
            for reader in tuple(self._readers):
                try:
                    reader(entry)
                except OSError:
                    self._readers.remove(reader)
        return exited

    def _track_watchdog(self, event: ev.AnyEvent | ev.Unknown) -> None:
        """Update the watchdog's process handle and rollback progress from a journal event."""
        match event:
            case ev.WatchdogStarted():
                with contextlib.suppress(OSError):
                    self._watchdog = pidfd_open(event.pid)
            case ev.WriterChanged():
                self._taken_over = True
            case ev.TeardownDone() | ev.EnvironmentVerified():
                self._undone = self._taken_over
            case _:
                pass

    def close(self) -> None:
        if self._watchdog is not None:
            os.close(self._watchdog)
