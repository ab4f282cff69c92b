"""An SVG chart of a binary's size across builds, in which large changes are labelled with the build.

Builds are evenly spaced, with the newest on the right. The axis does not start at zero, so that changes of a few percent are
visible.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from markupsafe import Markup

from meshkit_chaos.dashboard.shared.wording import day, short_build
from meshkit_chaos.history.model import Built
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report import svg
from meshkit_chaos.report.axis import ValueAxis, value_axis

HEIGHT: Final = 130.0
JUMP: Final = 0.02
"""The relative size change at or above which a build is highlighted."""
_TOP, _BOTTOM = 24.0, 104.0
_MOST_LABELS: Final = 8


def size_change(one: Built, older: Built | None) -> float:
    """Return the size change as a fraction of the previous build's size, or 0 if there is no previous build."""
    return 0.0 if older is None or not older.size else (one.size - older.size) / older.size


def percent_words(share: float) -> str:
    """Format a fraction as a signed percentage, such as ``+1.5 %``."""
    return f"{100 * share:+.1f} %"


def readable_size(size: int) -> str:
    """Format a number of bytes in decimal units, such as ``4.20 MB``. A megabyte is a million bytes."""
    for unit, factor in (("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if size >= factor:
            return f"{size / factor:.2f} {unit}"
    return counted(size, "byte")


def size_drawing(built: Sequence[Built], *, name: str, href: dict[str, str]) -> Markup:
    """Draw the size of one binary across its builds as an SVG step chart.

    ``builds`` is sorted oldest first and must not be empty. ``href`` maps invocation ids to links.
    """
    axis = value_axis(tuple(float(one.size) for one in built), top=_TOP, bottom=_BOTTOM)
    width = 100 / len(built)
    pairs = list(zip(built, (None, *built), strict=False))
    jumps = sorted((one for one in pairs if abs(size_change(*one)) >= JUMP), key=lambda one: -abs(size_change(*one)))[
        :_MOST_LABELS
    ]
    labelled = {one.invocation for one, _ in jumps}
    grid = [
        part
        for value in (min(one.size for one in built), max(one.size for one in built))
        for part in (
            svg.horizontal(0, 100, y=axis.at(value), class_="grid"),
            svg.text(readable_size(value), x=0, y=axis.at(value) - 4, class_="tick"),
        )
    ]
    steps = [
        _step(
            one,
            older,
            axis,
            x=index * width,
            width=width,
            href=href.get(one.invocation, ""),
            with_label=one.invocation in labelled,
        )
        for index, (one, older) in enumerate(pairs)
    ]
    return svg.drawing(*grid, *steps, *_ends(built), height=HEIGHT, label=_in_words(built, name), class_="plot", role="group")


def _step(one: Built, older: Built | None, axis: ValueAxis, *, x: float, width: float, href: str, with_label: bool) -> Markup:
    """Draw one build's step in the size chart, with a tooltip, a link and an optional label."""
    y, share = axis.at(one.size), size_change(one, older)
    tone: VerdictName = "inconclusive" if abs(share) >= JUMP else "not-run"
    words = f"{day(one.at)}, {short_build(one.subject)}: {readable_size(one.size)}"
    parts = [svg.element("title", words + (f", {percent_words(share)}" if share else "")), _level(x, width, y, tone)]
    if older is not None and older.digest != one.digest:
        between = sorted((axis.at(older.size), y))
        parts.append(svg.vertical(x, top=between[0] - 3, bottom=between[1] + 3, class_=f"mark stem {tone}"))
    if with_label:
        anchor = "end" if x > 80 else "start"
        label = f"{percent_words(share)} {short_build(one.subject)}"
        parts.append(svg.text(label, x=x + width / 2, y=max(y - 8, 12), anchor=anchor, class_=f"mark-label {tone}"))
    held = svg.group(*parts)
    return svg.element("a", held, href=href) if href else held


def _level(x: float, width: float, y: float, tone: VerdictName) -> Markup:
    """Draw the horizontal bar that marks the size of one build."""
    return svg.rect(x, width, y=y - 2, height=4, class_=f"mark {tone} block")


def _ends(built: Sequence[Built]) -> list[Markup]:
    """Draw the dates of the first and the last build below the chart."""
    last = [svg.text(day(built[-1].at), x=100, y=HEIGHT - 8, anchor="end", class_="tick")] if len(built) > 1 else []
    return [svg.text(day(built[0].at), x=0, y=HEIGHT - 8, class_="tick"), *last]


def _in_words(built: Sequence[Built], name: str) -> str:
    """Return the chart's text alternative: the binary's oldest and newest size, with dates."""
    newest, oldest = built[-1], built[0]
    return f"{name}: {readable_size(oldest.size)} on {day(oldest.at)}, {readable_size(newest.size)} on {day(newest.at)}"
