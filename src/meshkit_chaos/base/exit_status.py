"""Facts that change a command's exit code after the command itself has returned or failed."""

import logging
import os
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.logs import logger

TRACEBACK_VARIABLE: Final = "MESHKIT_CHAOS_TRACEBACK"


@dataclass(slots=True)
class ExitStatus:
    """The facts that can change a CLI command's exit code after the command has ended.

    ``results`` is the results directory that the command works in, which is checked for environments that were not restored.
    ``internal_error`` is whether the command continued after a bug. ``stopped`` is whether it handled a stop signal.
    """

    results: Path | None = None
    internal_error: bool = False
    stopped: bool = False


_current: ContextVar[ExitStatus | None] = ContextVar("exit_status", default=None)


@contextmanager
def tracking_exit_status() -> Iterator[ExitStatus]:
    """Yield an ``ExitStatus`` that collects the facts that can change the exit code of the command in the block.

    The facts are the command's results directory, and whether it continued after an internal error.
    """
    token = _current.set(status := ExitStatus())
    try:
        yield status
    finally:
        _current.reset(token)


def note_results_directory(out: Path) -> None:
    """Remember the directory in which the current command records its runs.

    If the command then fails, a run in ``out`` that did not restore its environment decides the exit code.
    """
    if (status := _current.get()) is not None:
        status.results = out


def note_stop_signal() -> None:
    """Remember that the current command was asked to stop, so that a CI job starts no further scenarios."""
    if (status := _current.get()) is not None:
        status.stopped = True


def defer_internal_error(error: Exception) -> None:
    """Log a bug that does not stop the rest of the command, and make the command exit with code 5 later.

    Code 3 (an environment was not restored) takes precedence. Outside ``tracking_exit_status`` there is no exit code to change,
    so the error is raised.
    """
    if (status := _current.get()) is None:
        raise error
    status.internal_error = True
    log_internal_error(error)


def log_internal_error(error: Exception) -> None:
    """Log an unexpected exception as a bug, with its traceback if requested, or else a hint on how to get that."""
    places = "".join(f" {note}" for note in getattr(error, "__notes__", ()) if note.startswith("in the "))
    logger.error(f"internal error{places}: {type(error).__name__}: {error}")
    if os.environ.get(TRACEBACK_VARIABLE) or logger.isEnabledFor(logging.DEBUG):
        logger.error("".join(traceback.format_exception(error)))
    else:
        logger.error(
            f"hint: this is a bug in meshkit-chaos, or in a plug-in that you use. Set {TRACEBACK_VARIABLE}=1 to print the "
            "traceback, and include it in your report."
        )
