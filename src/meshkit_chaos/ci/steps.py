"""Run the commands of a CI job, and combine their exit codes."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from meshkit_chaos.logs import logger, redact
from meshkit_chaos.redaction.credentials import without_password

_LEAST_URGENT_FIRST: Final = (0, 2, 1, 4, 5, 3)


@dataclass
class Steps:
    """The steps of one job. ``exit_code`` is the most urgent code so far, so a later success never hides a failure.

    ``execute`` runs a command line, and returns its exit code and whether a signal stopped it. ``send_to_agent`` prints logging
    commands for the CI agent.
    """

    execute: Callable[[Sequence[str]], tuple[int, bool]]
    send_to_agent: Callable[[str], None]
    exit_code: int = 0
    stopped: bool = False
    done: list[tuple[list[str], int]] = field(default_factory=list)

    def run(self, *words: str | Path, tolerate: int = 0) -> int:
        """Print and run a command, and return its exit code. The code ``tolerate`` does not fail the job."""
        arguments = list(map(str, words))
        shown, level = [redact(without_password(word)) for word in arguments], logger.level
        logger.info(f"$ meshkit-chaos {shlex.join(shown)}")
        code, stopped = self.execute(arguments)
        logger.setLevel(level)  # a step's --quiet ends with the step
        self.done.append((shown, code))
        self.stopped |= stopped
        if code != tolerate:
            self.record(code)
        return code

    def record(self, code: int) -> None:
        """Count an exit code towards that of the job."""
        self.exit_code = max(self.exit_code, code, key=_LEAST_URGENT_FIRST.index)


def options(**values: object) -> list[str]:
    """Return command-line options. Empty values are omitted, True is a flag, and a list repeats its option."""
    words = []
    for key, value in values.items():
        name = "--" + key.rstrip("_").replace("_", "-")
        for item in value if isinstance(value, list | tuple) else (value,):
            if item is not None and item is not False and item != "":
                words.append(name if item is True else f"{name}={item}")
    return words
