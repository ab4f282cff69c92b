"""Progress output for runs, made from their journals."""

import logging
import os
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from rich.console import Console

from meshkit_chaos.base.escaping import truncate
from meshkit_chaos.base.logs import logger
from meshkit_chaos.report.live_view import LiveView
from meshkit_chaos.run.targets.per_run import RunObservers
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import Reader
from meshkit_chaos.verdict.model import Verdict

_MAX_EVENT_LENGTH: Final = 400
_PREFIX_WIDTH: Final = 24
_current: ContextVar[ProgressReporter] = ContextVar("progress")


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
        self._retries: Counter[str] = Counter()
        self.is_side_by_side = False
        """Whether the lines of several runs are mixed, so that each must name its scenario."""

    def build_observers(self) -> RunObservers:
        """Return the callbacks through which this reporter receives journal entries and repeated interrupts."""
        return RunObservers(make_reader=self._make_reader, on_second_signal=self._on_second_signal)

    def _make_reader(self) -> Reader:
        """Return a reader that passes one run's journal entries to the live view, and logs them at debug level."""
        run = scenario = ""

        def read(entry: ev.Entry) -> None:
            nonlocal run, scenario
            if isinstance(entry.event, ev.RunStarted):
                run, scenario = entry.event.run, entry.event.plan.scenario.id
            if logger.isEnabledFor(logging.DEBUG):
                logger.debug(f"journal entry {entry.seq}: {truncate(encode(entry.event).decode(), _MAX_EVENT_LENGTH)}")
            self._view.add_entry(run, entry, prefix=self._prefix(scenario))

        return read

    def _prefix(self, scenario: str) -> str:
        return f"{scenario}:".ljust(_PREFIX_WIDTH) if self.is_side_by_side else ""

    def _on_second_signal(self) -> None:
        """Handle a second Ctrl-C or signal: warn that the rollback is still running, and explain how to force an exit."""
        logger.warning(
            f"the rollback is still running; to force an exit, run kill -9 {os.getpid()} (the watchdog or `meshkit-chaos "
            "recover` then finishes the rollback)"
        )

    def on_run_started(self, scenario: Scenario, number: int, *, is_retry: bool) -> None:
        """Print the number of the run that is starting, if the scenario is repeated or retried."""
        retries = self._retries[scenario.id] = self._retries[scenario.id] + is_retry if number > 1 else 0
        start, max_runs = self._prefix(scenario.id) or "\n", scenario.repeats.up_to
        if is_retry:
            self._echo(f"{start}run {number}: a retry with the same seed, to replace missing evidence or clear an excused miss")
        elif max_runs > 1:
            self._echo(f"{start}run {number} of up to {max_runs + retries}")
        elif not self.is_side_by_side:
            self._echo("")

    def on_verdict(self, verdict: Verdict) -> None:
        self._echo(f"{self._prefix(verdict.scenario)}          → {verdict.verdict}" + ", without its faults" * verdict.control)

    def on_rejected(self, scenario: Scenario, reason: str) -> None:
        logger.warning(f"  {scenario.id} cannot run: {reason}")


@contextmanager
def live_progress() -> Iterator[ProgressReporter]:
    """Show the progress of runs inside the block: redrawn on a terminal, and as log messages elsewhere.

    Nested blocks share one reporter, because a terminal can have only one live view.
    """
    if (outer := _current.get(None)) is not None:
        yield outer
        return
    with LiveView(echo=logger.info, console=_get_terminal()) as view:
        token = _current.set(reporter := ProgressReporter(view))
        try:
            yield reporter
        finally:
            _current.reset(token)
