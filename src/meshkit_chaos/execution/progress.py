"""Progress output for runs, made from their journals."""

from __future__ import annotations

import logging
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from rich.console import Console

from meshkit_chaos.execution.targets import Talk
from meshkit_chaos.journal import events as ev
from meshkit_chaos.judge.verdict import Verdict
from meshkit_chaos.logs import logger
from meshkit_chaos.report.escape import clipped
from meshkit_chaos.report.live import LiveView
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo.codec import encode

_LONGEST_EVENT: Final = 400


def _terminal() -> Console | None:
    """Return the terminal on stderr to draw on. There is none with --quiet or --verbose, or in a program that uses the API."""
    if (
        not sys.stderr.isatty()
        or os.environ.get("TERM") == "dumb"
        or logger.getEffectiveLevel() != logging.INFO
        or logger.propagate
    ):
        return None
    from rich.console import Console  # noqa: PLC0415  # only terminals pay for it

    return Console(stderr=True)


class RunTeller:
    """Tells people what happens: reads the journals, and listens to the campaign."""

    def __init__(self, view: LiveView, *, echo: Callable[[str], None] = logger.info) -> None:
        self._view = view
        self._echo = echo
        self._scenario = ""

    def talk(self) -> Talk:
        return Talk(readers=(self._entry,), on_second_signal=self._second_signal)

    def _entry(self, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.RunStarted):
            self._scenario = entry.event.plan.scenario.id
        if logger.isEnabledFor(logging.DEBUG):
            logger.debug(f"journal entry {entry.seq}: {clipped(encode(entry.event).decode(), _LONGEST_EVENT)}")
        self._view.entry(self._scenario, entry)

    def _second_signal(self) -> None:
        logger.warning(
            f"the rollback is still running; to force an exit, run kill -9 {os.getpid()} (the watchdog or `meshkit-chaos "
            "recover` then finishes the rollback)"
        )

    def began(self, scenario: Scenario, number: int) -> None:
        most = scenario.repeats.up_to
        count = (
            f" of up to {most}"
            if number <= most
            else f": repeated because an earlier run had no pass or fail verdict (up to {most} are needed)"
        )
        self._echo("" if most == 1 else f"\nrun {number}{count}")

    def judged(self, verdict: Verdict) -> None:
        self._echo(f"          → {verdict.verdict}" + (", without its faults" if verdict.control else ""))

    def refused(self, scenario: Scenario, reason: str) -> None:
        logger.warning(f"  {scenario.id} cannot run: {reason}")


@contextmanager
def live_progress() -> Iterator[RunTeller]:
    """Show the progress of runs inside the block: redrawn on a terminal, and as log messages elsewhere."""
    with LiveView(echo=logger.info, console=_terminal()) as view:
        yield RunTeller(view)
