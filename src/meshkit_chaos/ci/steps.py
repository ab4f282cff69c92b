"""Run the steps of a CI job, and combine their exit codes."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from meshkit_chaos.logs import logger, redact
from meshkit_chaos.redaction.credentials import without_password

_LEAST_URGENT_FIRST: Final = (0, 2, 1, 4, 5, 3)


@dataclass(frozen=True, kw_only=True)
class Console:
    """How a job reports to its user and to the CI agent."""

    guard: Callable[[Callable[[], int]], tuple[int, bool]]
    """Calls a step and logs any error. Returns its exit code, and whether a signal stopped it."""
    write: Callable[[str], None]
    send_to_agent: Callable[[str], None]
    """Prints logging commands, which the agent executes."""
    colour: bool
    width: int


@dataclass
class Steps:
    """The steps of one job. ``exit_code`` is the most urgent code so far, so a later success never hides a failure."""

    console: Console
    exit_code: int = 0
    stopped: bool = False
    done: list[tuple[list[str], int]] = field(default_factory=list)

    def run(self, title: Sequence[str | Path], work: Callable[[], int], *, tolerate: int = 0) -> int:
        """Run a step, and return its exit code. An error ends only the step. The code ``tolerate`` does not fail the job.

        ``title`` names the command that does the same by hand, and what it acts on.
        """
        shown = [redact(without_password(str(word))) for word in title]
        logger.info(f"step: {shlex.join(shown)}")
        code, stopped = self.console.guard(work)
        self.done.append((shown, code))
        self.stopped |= stopped
        if code != tolerate:
            self.record(code)
        return code

    def show(self, text: str) -> None:
        """Print a step's result on stdout."""
        self.console.write(text if text.endswith("\n") or not text else f"{text}\n")

    def record(self, code: int) -> None:
        """Count an exit code towards that of the job."""
        self.exit_code = max(self.exit_code, code, key=_LEAST_URGENT_FIRST.index)
