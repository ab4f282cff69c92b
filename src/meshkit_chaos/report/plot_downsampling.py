"""Reduction of an indicator's samples for plotting: downsampled points, step lines, and periods of equal state."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from itertools import groupby

from msgspec import Struct

from meshkit_chaos.report.chart_axes import TimeAxis
from meshkit_chaos.report.report_data import PointLike
from meshkit_chaos.slo import Goodness

MAX_COLUMNS = 1_200
"""The approximate maximum width of a chart in pixels. Points within one column cannot be distinguished."""


class StatePeriod(Struct, frozen=True):
    """A period in which an indicator was continuously good, bad or unknown."""

    state: Goodness
    start: int
    end: int


def find_state_periods(points: Sequence[PointLike]) -> tuple[StatePeriod, ...]:
    """Merge consecutive samples of equal state into periods.

    Each sample lasts until the next one, and the last sample until its own end.
    """
    if not points:
        return ()
    ends = [point.tick for point in points[1:]] + [max(points[-1].end, points[-1].tick)]
    out: list[StatePeriod] = []
    for point, end in zip(points, ends, strict=True):
        if out and out[-1].state == point.state:
            out[-1] = StatePeriod(point.state, out[-1].start, end)
        else:
            out.append(StatePeriod(point.state, point.tick, end))
    return tuple(out)


_STATE_RANK = {"good": 0, "unknown": 1, "bad": 2}


def simplify_periods(periods: Iterable[StatePeriod], axis: TimeAxis) -> tuple[StatePeriod, ...]:
    """Drop periods outside the axis, and merge neighbours narrower than a pixel column into one with the worst state."""
    column = max((axis.end - axis.start) // MAX_COLUMNS, 1)
    out: list[StatePeriod] = []
    for period in periods:
        if period.end < axis.start or period.start > axis.end:
            continue
        last = out[-1] if out else period
        if out and max(last.end - last.start, period.end - period.start) < column:
            out[-1] = StatePeriod(max(last.state, period.state, key=_STATE_RANK.__getitem__), last.start, period.end)
        else:
            out.append(period)
    return tuple(out)


def downsample(points: Sequence[PointLike], axis: TimeAxis) -> tuple[PointLike, ...]:
    """Keep the first, lowest, highest and last point of each pixel column, and the edges of gaps.

    The step line of the result looks the same as that of all points.
    """
    kept: list[PointLike] = []
    inside = [point for index, point in enumerate(points) if _is_visible(points, index=index, axis=axis)]
    for _, column in groupby(inside, key=lambda point: _column_key(point, axis)):
        group = list(column)
        if len(group) <= 4 or not _has_finite_value(group[0]):
            kept += group if len(group) <= 4 else [group[0], group[-1]]
            continue
        low = min(range(len(group)), key=lambda index: group[index].value or 0.0)
        high = max(range(len(group)), key=lambda index: group[index].value or 0.0)
        kept += [group[index] for index in sorted({0, low, high, len(group) - 1})]
    return tuple(kept)


def _is_visible(points: Sequence[PointLike], *, index: int, axis: TimeAxis) -> bool:
    """Return whether the point at ``index`` affects the visible step line, as the first point beyond the axis does."""
    until = points[index + 1].tick if index + 1 < len(points) else points[index].end
    since = points[index - 1].tick if index else points[index].tick
    return since <= axis.end and until >= axis.start


def _column_key(point: PointLike, axis: TimeAxis) -> tuple[int, bool, bool]:
    """Return the key that groups a chart's points for downsampling.

    It consists of the point's pixel column, whether the point lies within the axis, and whether its value is finite.
    """
    return int(axis.at(point.tick) * MAX_COLUMNS / 100), axis.contains(point.tick), _has_finite_value(point)


def _has_finite_value(point: PointLike) -> bool:
    return point.value is not None and math.isfinite(point.value)


def split_step_segments(points: Sequence[PointLike]) -> tuple[tuple[tuple[int, float], ...], ...]:
    """Split samples at missing values into segments of ``(time, value)``, each extended to when its last value ends."""
    segments: list[tuple[tuple[int, float], ...]] = []
    current: list[tuple[int, float]] = []
    for point in points:
        if point.value is not None and math.isfinite(point.value):
            current.append((point.tick, point.value))
        elif current:
            segments.append((*current, (point.tick, current[-1][1])))
            current = []
    if current:
        segments.append((*current, (points[-1].end, current[-1][1])))
    return tuple(segments)
