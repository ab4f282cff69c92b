"""Facts that change a command's exit code after the command itself has returned or failed."""

from __future__ import annotations

import logging
import os
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.logs import logger

TRACEBACK_VARIABLE: Final = "MESHKIT_CHAOS_TRACEBACK"


@dataclass(slots=True)
class ExitStatus:
    """The results directory that the command works in, and whether it continued after an internal error."""

    results: Path | None = None
    internal_error: bool = False


_current: ContextVar[ExitStatus | None] = ContextVar("exit_status", default=None)


@contextmanager
def tracking_exit_status() -> Iterator[ExitStatus]:
    """Collect the facts that are noted inside the block."""
    token = _current.set(status := ExitStatus())
    try:
        yield status
    finally:
        _current.reset(token)


def note_results_directory(out: Path) -> None:
    """Note where runs are recorded. If the command then fails, a dirty environment in ``out`` decides its exit code."""
    if (status := _current.get()) is not None:
        status.results = out


def defer_internal_error(error: Exception) -> None:
    """Log a bug that does not stop the rest of the command. The command then exits with code 5, unless code 3 applies.

    Outside ``tracking_exit_status`` there is no exit code to change, so the error is raised.
    """
    if (status := _current.get()) is None:
        raise error
    status.internal_error = True
    log_internal_error(error)


def log_internal_error(error: Exception) -> None:
    logger.error(f"internal error: {type(error).__name__}: {error}")
    if os.environ.get(TRACEBACK_VARIABLE) or logger.isEnabledFor(logging.DEBUG):
        logger.error("".join(traceback.format_exception(error)))
    else:
        logger.error(
            f"hint: this is a bug in meshkit-chaos. Set {TRACEBACK_VARIABLE}=1 to print the traceback, and include it in "
            "your report."
        )
