"""A worker process for the API, and the connection between it and its caller.

Running faults involves signal handlers, forks, and a watchdog that kills a hung runner. None of that may happen in the caller's
process, which can have threads, an event loop and handlers of its own. So the worker is a new interpreter in its own session.
"""

import contextlib
import logging
import os
import signal
import subprocess
import sys
import threading
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from multiprocessing.connection import Connection, Pipe, wait
from types import TracebackType
from typing import Final, Self

from meshkit_chaos.base.errors import CannotRun, ChaosError
from meshkit_chaos.base.logs import logger, redact
from meshkit_chaos.environments.commands.processes import pidfd_open
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import CONTEXT_VARIABLE

_CANCEL_POLL_S: Final = 0.05
_COMMAND: Final = (sys.executable, "-P", "-m", "meshkit_chaos.api.worker_main")


@dataclass(frozen=True, slots=True)
class _LogMessage:
    """A log message and its level, which the worker process sends to the calling process."""

    level: int
    text: str


class Worker:
    """A context manager for a separate Python process that calls ``job(caller, *arguments)``.

    ``caller`` is the connection through which the job sends its result back. Leaving the block waits until the process has
    cleaned up and exited. ``context`` has the effect of ``--context``.
    """

    def __init__(self, job: Callable[..., None], *arguments: object, context: str | None = None) -> None:
        self._connection, worker_end = Pipe()
        with worker_end:
            command = (*_COMMAND, str(worker_end.fileno()), str(os.getpid()))
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                pass_fds=[worker_end.fileno()],
                start_new_session=True,
                env={**os.environ, CONTEXT_VARIABLE: context} if context else None,
            )
        self._connection.send((logger.getEffectiveLevel(), job, arguments))
        self._answered = False
        self._owner = os.getpid()

    def __enter__(self) -> Self:
        return self

    @property
    def was_killed(self) -> bool:
        """Whether a signal ended the worker process, so that it could not clean up."""
        return os.getpid() == self._owner and (self._process.returncode or 0) < 0

    def receive[T](self, expected_type: type[T], *, cancel: threading.Event | None = None) -> T:
        """Return the job's value, logging its messages meanwhile. Raises the job's exception.

        Once ``cancel`` is set, the job gets SIGTERM.
        """
        value = self._receive_next(cancel)
        if value is None and cancel is not None and cancel.is_set() and self._process.wait() == -signal.SIGTERM:
            raise CannotRun("the run was cancelled before it started")
        if value is None:
            raise CannotRun(
                f"the meshkit-chaos worker process ended unexpectedly, with status {self._process.wait()}",
                hint="the watchdog rolls back active faults; check with `meshkit-chaos recover`",
            )
        if isinstance(value, Exception):
            raise value
        assert isinstance(value, expected_type)
        self._answered = True
        return value

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Wait for the worker process to clean up and exit, terminating it first if it has not sent its result.

        A second interrupt stops the waiting, but not the worker's rollback.
        """
        if os.getpid() != self._owner:  # a forked child must not end its parent's job
            return
        with self._connection:
            if not self._answered:  # the caller was interrupted, or the job failed
                self._process.terminate()
            with contextlib.suppress(OSError):
                self._connection.send(None)
            late = [message for message in iter(self._receive_next, None) if isinstance(message, Exception)]
        self._process.wait()
        if late and self._answered:
            raise late[0]

    def _receive_next(self, cancel: threading.Event | None = None) -> object:
        """Return the next value or exception from the worker, or None once it has exited."""
        while True:
            try:
                if cancel is not None and cancel.is_set():
                    self._process.terminate()
                    cancel = None
                if cancel is not None and not self._connection.poll(_CANCEL_POLL_S):
                    continue
                message = self._connection.recv()
            except EOFError, ConnectionError:
                return None
            if not isinstance(message, _LogMessage):
                return message
            logger.log(message.level, message.text)


class Caller(logging.Handler):
    """The worker process's connection to the process that called the API.

    It sends results to that process. As a logging handler, it also forwards the worker's log messages.
    """

    def __init__(self, connection: Connection, pid: int) -> None:
        super().__init__()
        self.pid: Final = pid
        self._connection = connection

    def send(self, value: object) -> None:
        """Send a value to the calling process. Errors are ignored, because a dead caller must not stop the rollback."""
        assert self.lock is not None
        with self.lock, contextlib.suppress(OSError):
            self._connection.send(value)

    def emit(self, record: logging.LogRecord) -> None:
        """Forward a non-empty log message from the worker to the calling process."""
        if text := record.getMessage().strip("\n"):
            self.send(_LogMessage(record.levelno, text))

    def wait_until_done(self) -> None:
        """Block until the calling process no longer needs the worker: it leaves the ``with`` block, or it dies.

        The caller's pid is watched too, because its forked children may keep the connection open.
        """
        with contextlib.suppress(ProcessLookupError):
            wait([self._connection, pidfd_open(self.pid)])


def serve(descriptor: int, caller_pid: int) -> None:
    """Run the API's worker process: receive one function and its arguments from the caller, and call it.

    ``descriptor`` is the file descriptor of the connection to the caller. Any exception is sent back to the caller.
    """
    os.set_inheritable(descriptor, False)
    connection = Connection(descriptor)
    caller = Caller(connection, caller_pid)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())  # the caller's thread may have blocked signals
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if the caller ignores it, no child can be waited for
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        level, job, arguments = connection.recv()
        logger.setLevel(level)
        logger.addHandler(caller)
        job(caller, *arguments)
    except KeyboardInterrupt:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        caller.send(CannotRun("the call was cancelled or interrupted before it had a result"))
    except Exception as error:  # noqa: BLE001  # it is raised again in the caller
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # the caller answers an error with this signal
        caller.send(_make_transferable(error))


def _make_transferable(error: Exception) -> Exception:
    """Return the error without secrets, in a form that can be pickled."""
    if isinstance(error, ChaosError):
        error.message, error.hint = redact(error.message), redact(error.hint)
        error.args = (error.message,)
        return error
    if isinstance(error, OSError):
        return error
    return RuntimeError(
        f"internal error in the meshkit-chaos worker process:\n{redact(''.join(traceback.format_exception(error)))}"
    )
