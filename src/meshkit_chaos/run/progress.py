"""Progress output for runs, made from their journals."""

from __future__ import annotations

import logging
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from rich.console import Console

from meshkit_chaos.base.escaping import truncate
from meshkit_chaos.base.logs import logger
from meshkit_chaos.report.live_view import LiveView
from meshkit_chaos.run.targets.per_run import RunObservers
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.model import Verdict

_MAX_EVENT_LENGTH: Final = 400


def _get_terminal() -> Console | None:
    """Return the stderr terminal to draw on, or None without a terminal, with --quiet or --verbose, or under the API."""
    if (
        not sys.stderr.isatty()
        or os.environ.get("TERM") == "dumb"
        or logger.getEffectiveLevel() != logging.INFO
        or logger.propagate
    ):
        return None
    return Console(stderr=True)


class ProgressReporter:
    """A listener that shows the progress of scenario runs to the user, based on their journal entries."""

    def __init__(self, view: LiveView, *, echo: Callable[[str], None] = logger.info) -> None:
        self._view = view
        self._echo = echo
        self._retries = 0
        self._scenario = ""

    def build_observers(self) -> RunObservers:
        """Return the callbacks through which this reporter receives journal entries and repeated interrupts."""
        return RunObservers(readers=(self._on_journal_entry,), on_second_signal=self._on_second_signal)

    def _on_journal_entry(self, entry: ev.Entry) -> None:
        """Pass a journal entry to the live view, and log it at debug level."""
        if isinstance(entry.event, ev.RunStarted):
            self._scenario = entry.event.plan.scenario.id
        if logger.isEnabledFor(logging.DEBUG):
            logger.debug(f"journal entry {entry.seq}: {truncate(encode(entry.event).decode(), _MAX_EVENT_LENGTH)}")
        self._view.add_entry(self._scenario, entry)

    def _on_second_signal(self) -> None:
        """Handle a second Ctrl-C or signal: warn that the rollback is still running, and explain how to force an exit."""
        logger.warning(
            f"the rollback is still running; to force an exit, run kill -9 {os.getpid()} (the watchdog or `meshkit-chaos "
            "recover` then finishes the rollback)"
        )

    def on_run_started(self, scenario: Scenario, number: int, *, is_retry: bool) -> None:
        """Print the number of the run that is starting, if the scenario is repeated or retried."""
        self._retries = self._retries + is_retry if number > 1 else 0
        if is_retry:
            self._echo(f"\nrun {number}: a retry with the same seed, to replace missing evidence or clear an excused miss")
        else:
            max_runs = scenario.repeats.up_to
            self._echo("" if max_runs == 1 else f"\nrun {number} of up to {max_runs + self._retries}")

    def on_verdict(self, verdict: Verdict) -> None:
        self._echo(f"          → {verdict.verdict}" + (", without its faults" if verdict.control else ""))

    def on_rejected(self, scenario: Scenario, reason: str) -> None:
        logger.warning(f"  {scenario.id} cannot run: {reason}")


@contextmanager
def live_progress() -> Iterator[ProgressReporter]:
    """Show the progress of runs inside the block: redrawn on a terminal, and as log messages elsewhere."""
    with LiveView(echo=logger.info, console=_get_terminal()) as view:
        yield ProgressReporter(view)
