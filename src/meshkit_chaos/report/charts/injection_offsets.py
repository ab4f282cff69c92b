"""An SVG chart of a scenario's recovery time against its injection offset.

A system with a periodic cycle shows as a sawtooth. The longest range of offsets without an injection is hatched, and the area
above the limit is shaded.
"""

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from markupsafe import Markup

from meshkit_chaos.base.formatting import format_duration, format_measured_time
from meshkit_chaos.report.charts import svg
from meshkit_chaos.report.charts.axes import TimeAxis, ValueAxis, draw_grid, draw_period, draw_time_labels
from meshkit_chaos.verdict.model import Strike, Strikes

_TOP: Final = 8
_BOTTOM: Final = 128
_TICK_AREA_HEIGHT: Final = 20
_HEADROOM: Final = 1.12
_MARK_WIDTH: Final = 0.9  # percent of the chart's width
_MIN_MARK_HEIGHT: Final = 6  # pixels, so that short intervals stay visible


def plot_injection_offsets(injections: Strikes) -> Markup | None:
    """Draw an SVG chart of each run's recovery time against the delay before its fault was injected.

    Return None if no time was measured.
    """
    measured = [injection for injection in injections.strikes if injection.lo is not None]
    if not measured:
        return None
    longest = max(injections.limit, *(injection.hi or injection.lo or 0 for injection in measured))
    axis = TimeAxis(start=0, end=injections.window, zero=0)
    scale = ValueAxis(low=0, high=longest * _HEADROOM / 1e9, top=_TOP, bottom=_BOTTOM)
    due = scale.at(injections.limit / 1e9)
    return svg.drawing(
        svg.rect(0, 100, y=_TOP, height=round(due - _TOP, 1), class_="beyond"),
        draw_period(
            axis,
            *injections.missed,
            y=_TOP,
            height=_BOTTOM - _TOP,
            class_="missed",
            title=f"untested offsets from {format_duration(injections.missed[0])} to {format_duration(injections.missed[1])}",
        ),
        *draw_grid(axis, scale, unit=" s"),
        svg.horizontal_line(0, 100, y=round(due, 1), class_="due"),
        *_draw_connectors(measured, axis=axis, scale=scale),
        *(_draw_injection(injection, axis=axis, scale=scale) for injection in measured),
        *draw_time_labels(axis, y=_BOTTOM + 14),
        height=_BOTTOM + _TICK_AREA_HEIGHT,
        label=f"Recovery time by injection offset: {injections.sentence}.",
        class_="plot moments",
    )


def _draw_connectors(injections: list[Strike], *, axis: TimeAxis, scale: ValueAxis) -> Iterator[Markup]:
    """Yield the SVG lines that connect neighbouring points in the chart of recovery time against injection time.

    The lines make a sawtooth pattern visible.
    """
    for before, after in pairwise(injections):
        (x1, y1), (x2, y2) = ((axis.at(one.moment), scale.at(_midpoint(one) / 1e9)) for one in (before, after))
        yield svg.element("line", x1=svg.percent(x1), x2=svg.percent(x2), y1=round(y1, 1), y2=round(y2, 1), class_="drift")


def _midpoint(injection: Strike) -> float:
    """Return the middle of an injection's measured recovery interval in ns, or its lower bound if it is open."""
    return ((injection.lo or 0) + (injection.hi or injection.lo or 0)) / 2


def _draw_injection(injection: Strike, *, axis: TimeAxis, scale: ValueAxis) -> Markup:
    """Draw an injection's recovery interval as an SVG bar, which extends to the top if no recovery was seen."""
    bottom = scale.at((injection.lo or 0) / 1e9)
    top = _TOP if injection.hi is None else scale.at(injection.hi / 1e9)
    if bottom - top < _MIN_MARK_HEIGHT:
        top = (top + bottom - _MIN_MARK_HEIGHT) / 2
    return svg.rect(
        axis.at(injection.moment) - _MARK_WIDTH / 2,
        _MARK_WIDTH,
        y=round(top, 1),
        height=round(max(bottom - top, _MIN_MARK_HEIGHT), 1),
        class_=f"mark {injection.verdict} block",
        title=f"injected at {format_duration(injection.moment)}: "
        f"{format_measured_time(injection.lo or 0, injection.hi)}, {injection.verdict}",
    )
