"""The live terminal view of running scenarios, with plain progress lines as a fallback.

On a terminal, the view redraws one block per scenario. If the output is not a terminal, it writes
the lines of ``ProgressFormatter`` instead. It has no thread or timer, and redraws only when it is called.
"""

from __future__ import annotations

from collections.abc import Callable
from types import TracebackType
from typing import Final, Self

from rich.console import Console, Group
from rich.live import Live
from rich.text import Text

from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.report.console import ProgressFormatter
from meshkit_chaos.report.live_progress import Progress, advance_clock, apply_entry
from meshkit_chaos.slo import Goodness
from meshkit_chaos.verdict.journal import events as ev

_SIGN: Final[dict[Goodness, str]] = {"good": "✓", "bad": "✗", "unknown": "?"}
_STYLE: Final[dict[Goodness, str]] = {"good": "green", "bad": "bold red", "unknown": "yellow"}


class LiveView:
    """A context manager that shows the progress of running scenarios. Call ``add_entry`` for each journal entry.

    If ``console`` is None or not a terminal, each progress line is passed to ``echo`` instead, without a newline.
    """

    def __init__(self, *, echo: Callable[[str], None], console: Console | None = None) -> None:
        self._echo = echo
        self._console = console
        self._live: Live | None = None
        self._runs: dict[str, Progress] = {}
        self._lines: dict[str, ProgressFormatter] = {}

    def __enter__(self) -> Self:
        if self._console is not None and self._console.is_terminal:
            self._live = Live(console=self._console, auto_refresh=False, transient=True)
            self._live.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        live, self._live = self._live, None
        if live is not None:
            live.stop()

    def add_entry(self, scenario: str, entry: ev.Entry) -> None:
        """Update a scenario's progress with a journal entry, and redraw the view or print a progress line."""
        before = self._runs.get(scenario, Progress())
        if isinstance(entry.event, ev.RunStarted):
            before, self._lines[scenario] = Progress(), ProgressFormatter()
        self._runs[scenario] = apply_entry(before, entry)
        line = self._lines.setdefault(scenario, ProgressFormatter()).line(entry)
        if self._live is None:
            if line is not None:
                self._echo(line)
            return
        self._draw()

    def tick(self, now: int) -> None:
        """Advance the elapsed time of unfinished runs to ``now`` (monotonic ns), and redraw the view."""
        self._runs = {name: run if run.outcome else advance_clock(run, now) for name, run in self._runs.items()}
        self._draw()

    def _draw(self) -> None:
        """Redraw the progress of all runs, if the live display is active."""
        if self._live is not None:
            self._live.update(Group(*(render_run_status(name, run) for name, run in self._runs.items())), refresh=True)


def render_run_status(scenario: str, run: Progress) -> Text:
    """Render a run's live status: elapsed time, phase, active faults, indicators, and the latest event and alarm."""
    text = Text(no_wrap=True, overflow="ellipsis")
    text.append(f"{run.elapsed:7.1f}s  ", style="dim")
    text.append(f"{run.outcome or run.phase:<13} ", style="bold")
    text.append(one_line(scenario))
    for _, fault in run.faults:
        text.append(f"\n{'':10}⚡ {one_line(fault)}", style="magenta")
    if run.indicators:
        text.append(f"\n{'':10}")
    for name, state in run.indicators:
        text.append(f"{_SIGN[state]} {one_line(name)} {state}   ", style=_STYLE[state])
    if run.last.text:
        text.append(f"\n{'':10}{run.last.word}: {truncate(run.last.text, 160)}", style="dim")
    if run.alarm:
        text.append(f"\n{'':10}! {truncate(run.alarm, 160)}", style="bold red")
    return text
