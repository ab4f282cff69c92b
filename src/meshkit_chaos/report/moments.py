"""An SVG chart of a scenario's recovery time against its injection offset.

A system with a periodic cycle shows as a sawtooth. The longest range of offsets without an injection is hatched, and the area
above the limit is shaded.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from markupsafe import Markup

from meshkit_chaos.judge.phrases import say, say_time
from meshkit_chaos.judge.verdict import Strike, Strikes
from meshkit_chaos.report import svg
from meshkit_chaos.report.axis import TimeAxis, ValueAxis
from meshkit_chaos.report.plot import time_ticks

_TOP: Final = 8
_BOTTOM: Final = 128
_TICKS: Final = 20
_AIR: Final = 1.12
_WIDTH: Final = 0.9  # percent of the chart's width
_THINNEST: Final = 6  # pixels, so that short intervals stay visible


def moments_plot(struck: Strikes) -> Markup | None:
    """Draw each injection's recovery time against its offset as SVG. Return None if no time was measured."""
    known = [strike for strike in struck.strikes if strike.lo is not None]
    if not known:
        return None
    longest = max(struck.limit, *(strike.hi or strike.lo or 0 for strike in known))
    axis = TimeAxis(start=0, end=struck.window, zero=0)
    scale = ValueAxis(low=0, high=longest * _AIR / 1e9, top=_TOP, bottom=_BOTTOM)
    due = scale.at(struck.limit / 1e9)
    missed = [axis.at(moment) for moment in struck.missed]
    return svg.drawing(
        svg.rect(0, 100, y=_TOP, height=round(due - _TOP, 1), class_="beyond"),
        svg.rect(
            missed[0],
            missed[1] - missed[0],
            y=_TOP,
            height=_BOTTOM - _TOP,
            class_="missed",
            title=f"untested offsets from {say(struck.missed[0])} to {say(struck.missed[1])}",
        ),
        *_grid(axis, scale),
        svg.horizontal(0, 100, y=round(due, 1), class_="due"),
        *_drift(known, axis=axis, scale=scale),
        *(_strike(strike, axis=axis, scale=scale) for strike in known),
        *time_ticks(axis, y=_BOTTOM + 14),
        height=_BOTTOM + _TICKS,
        label=f"Recovery time by injection offset: {struck.sentence}.",
        class_="plot moments",
    )


def _grid(axis: TimeAxis, scale: ValueAxis) -> Iterator[Markup]:
    """Yield the SVG grid lines of the chart, and the labels of its value axis."""
    for moment, _ in axis.ticks():
        yield svg.vertical(axis.at(moment), top=_TOP, bottom=_BOTTOM, class_="grid")
    for value, label in scale.ticks():
        y = round(scale.at(value), 1)
        yield svg.horizontal(0, 100, y=y, class_="grid")
        yield svg.text(f"{label} s", x=0, y=y + 4, dx=-7, anchor="end", class_="tick")


def _drift(known: list[Strike], *, axis: TimeAxis, scale: ValueAxis) -> Iterator[Markup]:
    """Yield an SVG line from each injection's mark to the next, which makes a sawtooth pattern visible."""
    for before, after in pairwise(known):
        (x1, y1), (x2, y2) = ((axis.at(one.moment), scale.at(_middle(one) / 1e9)) for one in (before, after))
        yield svg.element("line", x1=svg.percent(x1), x2=svg.percent(x2), y1=round(y1, 1), y2=round(y2, 1), class_="drift")


def _middle(strike: Strike) -> float:
    """Return the middle of an injection's measured recovery interval in ns, or its lower bound if it is open."""
    return ((strike.lo or 0) + (strike.hi or strike.lo or 0)) / 2


def _strike(strike: Strike, *, axis: TimeAxis, scale: ValueAxis) -> Markup:
    """Draw an injection's recovery interval as an SVG bar, which extends to the top if no recovery was seen."""
    bottom = scale.at((strike.lo or 0) / 1e9)
    top = _TOP if strike.hi is None else scale.at(strike.hi / 1e9)
    if bottom - top < _THINNEST:
        top = (top + bottom - _THINNEST) / 2
    return svg.rect(
        axis.at(strike.moment) - _WIDTH / 2,
        _WIDTH,
        y=round(top, 1),
        height=round(max(bottom - top, _THINNEST), 1),
        class_=f"mark {strike.verdict} block",
        title=f"injected at {say(strike.moment)}: {say_time(strike.lo or 0, strike.hi)}, {strike.verdict}",
    )
