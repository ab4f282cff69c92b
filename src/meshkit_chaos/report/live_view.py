"""The live terminal view of running scenarios, with plain progress lines as a fallback.

On a terminal, the view redraws a block for a single run, or one line for each of several. If the output is not a terminal, it
writes the lines of ``ProgressFormatter`` instead. It has no thread or timer, and redraws only when it is called.
"""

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

    def add_entry(self, run: str, entry: ev.Entry, *, prefix: str = "") -> None:
        """Update the progress of the run with this id, and redraw the view or print a progress line after ``prefix``."""
        if self._live is None:
            if (line := self._lines.setdefault(run, ProgressFormatter()).line(entry)) is not None:
                self._echo(prefix + line)
            return
        # The runs share a monotonic clock, so each entry advances the time of all.
        active = {key: advance_clock(other, entry.t) for key, other in self._runs.items() if not other.outcome}
        self._runs = active | {run: apply_entry(self._runs.get(run, Progress()), entry)}
        render = render_run_status if len(self._runs) == 1 else render_run_line
        self._live.update(Group(*map(render, self._runs.values())), refresh=True)


def _render_heading(run: Progress) -> Text:
    text = Text(no_wrap=True, overflow="ellipsis")
    text.append(f"{run.elapsed:7.1f}s  ", style="dim")
    text.append(f"{run.outcome or run.phase:<13} ", style="bold")
    text.append(one_line(run.scenario))
    return text


def render_run_line(run: Progress) -> Text:
    """Render a run's live status in one line: its active faults, and the indicators that are not good."""
    text = _render_heading(run)
    for _, fault in run.faults:
        text.append(f"   ⚡ {one_line(fault)}", style="magenta")
    for name, state in run.indicators:
        text.append(f"   {_SIGN[state]} {one_line(name)}" * (state != "good"), style=_STYLE[state])
    text.append(f"   ! {truncate(run.alarm, 160)}" * bool(run.alarm), style="bold red")
    return text


def render_run_status(run: Progress) -> Text:
    """Render a run's live status: elapsed time, phase, active faults, indicators, and the latest event and alarm."""
    text = _render_heading(run)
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
