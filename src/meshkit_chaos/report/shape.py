"""Reduction of an indicator's samples for plotting: downsampled points, step lines, and periods of equal state."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from itertools import groupby

from msgspec import Struct

from meshkit_chaos.report.axis import TimeAxis
from meshkit_chaos.report.model import PointLike
from meshkit_chaos.slo import Goodness

COLUMNS = 1_200
"""The approximate maximum width of a chart in pixels. Points within one column cannot be distinguished."""


class Stretch(Struct, frozen=True):
    """A period in which an indicator was continuously good, bad or unknown."""

    state: Goodness
    start: int
    end: int


def stretches(points: Sequence[PointLike]) -> tuple[Stretch, ...]:
    """Merge consecutive samples of equal state into periods.

    Each sample lasts until the next one, and the last sample until its own end.
    """
    if not points:
        return ()
    ends = [point.tick for point in points[1:]] + [max(points[-1].end, points[-1].tick)]
    out: list[Stretch] = []
    for point, end in zip(points, ends, strict=True):
        if out and out[-1].state == point.state:
            out[-1] = Stretch(point.state, out[-1].start, end)
        else:
            out.append(Stretch(point.state, point.tick, end))
    return tuple(out)


_WORSE = {"good": 0, "unknown": 1, "bad": 2}


def drawn(several: Iterable[Stretch], axis: TimeAxis) -> tuple[Stretch, ...]:
    """Drop periods outside the axis, and merge neighbours narrower than a pixel column into one with the worst state."""
    column = max((axis.end - axis.start) // COLUMNS, 1)
    out: list[Stretch] = []
    for stretch in several:
        if stretch.end < axis.start or stretch.start > axis.end:
            continue
        last = out[-1] if out else stretch
        if out and max(last.end - last.start, stretch.end - stretch.start) < column:
            out[-1] = Stretch(max(last.state, stretch.state, key=_WORSE.__getitem__), last.start, stretch.end)
        else:
            out.append(stretch)
    return tuple(out)


def thinned(points: Sequence[PointLike], axis: TimeAxis) -> tuple[PointLike, ...]:
    """Keep the first, lowest, highest and last point of each pixel column, and the edges of gaps.

    The step line of the result looks the same as that of all points.
    """
    kept: list[PointLike] = []
    inside = [point for index, point in enumerate(points) if _touches(points, index=index, axis=axis)]
    for _, column in groupby(inside, key=lambda point: _column(point, axis)):
        several = list(column)
        if len(several) <= 4 or not _finite(several[0]):
            kept += several if len(several) <= 4 else [several[0], several[-1]]
            continue
        low = min(range(len(several)), key=lambda index: several[index].value or 0.0)
        high = max(range(len(several)), key=lambda index: several[index].value or 0.0)
        kept += [several[index] for index in sorted({0, low, high, len(several) - 1})]
    return tuple(kept)


def _touches(points: Sequence[PointLike], *, index: int, axis: TimeAxis) -> bool:
    """Return whether the point at ``index`` affects the visible step line, as the first point beyond the axis does."""
    until = points[index + 1].tick if index + 1 < len(points) else points[index].end
    since = points[index - 1].tick if index else points[index].tick
    return since <= axis.end and until >= axis.start


def _column(point: PointLike, axis: TimeAxis) -> tuple[int, bool, bool]:
    """Return the key that groups points for downsampling: the pixel column, whether on the axis, and whether finite."""
    return int(axis.at(point.tick) * COLUMNS / 100), axis.holds(point.tick), _finite(point)


def _finite(point: PointLike) -> bool:
    return point.value is not None and math.isfinite(point.value)


def steps(points: Sequence[PointLike]) -> tuple[tuple[tuple[int, float], ...], ...]:
    """Split samples at missing values into segments of ``(time, value)``, each extended to when its last value ends."""
    runs: list[tuple[tuple[int, float], ...]] = []
    open_run: list[tuple[int, float]] = []
    for point in points:
        if point.value is not None and math.isfinite(point.value):
            open_run.append((point.tick, point.value))
        elif open_run:
            runs.append((*open_run, (point.tick, open_run[-1][1])))
            open_run = []
    if open_run:
        runs.append((*open_run, (points[-1].end, open_run[-1][1])))
    return tuple(runs)
