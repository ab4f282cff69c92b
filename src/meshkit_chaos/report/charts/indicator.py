"""An SVG chart of one indicator over the time of a run, and the reduction of its samples for plotting.

From top to bottom, it has a row for each measured objective (the injection or revert, the recovery interval and the limit), the
values as a step line with the threshold, a ribbon of good, bad and unknown periods, and the time axis. It handles no points,
one point, equal values, NaN, and very many points.
"""

import math
from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.report.charts import svg
from meshkit_chaos.report.charts.axes import TimeAxis, ValueAxis, draw_grid, draw_period, draw_time_labels, fit_value_axis
from meshkit_chaos.report.data import Plot, PointLike
from meshkit_chaos.report.events import format_offset
from meshkit_chaos.slo import Band, Goodness
from meshkit_chaos.verdict.model import VerdictName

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


_ROW_HEIGHT: Final = 32
_BODY_HEIGHT: Final = 92
_RIBBON_HEIGHT: Final = 10
_TICK_AREA_HEIGHT: Final = 22
_LABEL_WIDTH: Final = 24  # percent of the width that a label needs on the smallest screen
_MIN_FLAG_GAP: Final = 0.5  # percent; closer flags are drawn as one
_VIEWBOX_WIDTH: Final = 10_000  # the step line's own coordinates, stretched to the chart's width


class PlotMark(Struct, frozen=True, kw_only=True):
    """The measured recovery of one objective, as it is drawn on an indicator's chart.

    ``acted`` holds when the fault's injection or revert started and when it was acknowledged. The indicator recovered within
    ``[lo, hi]``, and ``hi`` is None if no recovery was seen. The deadline is ``limit_ns`` after ``acted``, so it is an interval
    too.
    """

    name: str
    verdict: VerdictName
    acted: tuple[int, int]
    lo: int
    hi: int | None
    limit_ns: int
    text: str
    limit: str


def draw_indicator(
    plot: Plot, *, axis: TimeAxis, marks: Sequence[PlotMark] = (), windows: Sequence[tuple[int, int]] = (), class_: str = "plot"
) -> Markup:
    """Draw an indicator's values over time as SVG, with measured objectives. ``windows``: when a fault was active."""
    top = len(marks) * _ROW_HEIGHT + 6
    bottom = top + _BODY_HEIGHT
    segments = split_step_segments(downsample(plot.points, axis))
    values = tuple(value for run in segments for _, value in run)
    scale = fit_value_axis((*values, *_threshold_bounds(plot.band)), top=top, bottom=bottom)
    shades = simplify_periods(find_state_periods(plot.points), axis)
    return svg.drawing(
        *(
            draw_period(axis, *window, y=top, height=_BODY_HEIGHT, class_="in-force", title="a fault is active")
            for window in windows
        ),
        *draw_grid(axis, scale),
        *_draw_threshold(plot.band, scale),
        *(_draw_state_shade(axis, period, top=top) for period in shades if period.state != "good"),
        _draw_step_line(segments, axis=axis, scale=scale),
        *(_draw_ribbon(axis, period, y=bottom + 4) for period in shades),
        *(part for row, mark in enumerate(marks) for part in _draw_objective(axis, mark, row=row, bottom=bottom)),
        *draw_time_labels(axis, y=bottom + _RIBBON_HEIGHT + 16),
        *(
            ()
            if shades
            else [svg.text("no data in this period", x=50, y=(top + bottom) / 2, anchor="middle", class_="nothing")]
        ),
        height=bottom + _RIBBON_HEIGHT + _TICK_AREA_HEIGHT,
        label=describe_plot(plot, axis=axis),
        class_=class_,
    )


def describe_plot(plot: Plot, *, axis: TimeAxis) -> str:
    """Return the alternative text of an indicator's chart, which lists the periods in which it was not good."""
    periods = find_state_periods(plot.points)
    parts = [
        f"{period.state} from {format_offset(period.start, axis.zero)} to {format_offset(period.end, axis.zero)}"
        for period in periods
        if period.state != "good"
    ]
    shown = "; ".join(parts[:6]) + (f"; and {len(parts) - 6} more periods" if len(parts) > 6 else "")
    state = shown or ("good throughout" if periods else "no data")
    return f"{plot.indicator}, good if {plot.band}: {state}."


def _threshold_bounds(threshold: Band) -> tuple[float, ...]:
    return (threshold.value,) if threshold.upper is None else (threshold.value, threshold.upper)


def _draw_threshold(threshold: Band, scale: ValueAxis) -> list[Markup]:
    """Draw the range of good values as an SVG strip. A single good value gets a strip that is thick enough to see."""
    edge = scale.at(threshold.value)
    if threshold.upper is not None:
        top, bottom = scale.at(threshold.upper), edge
    elif threshold.comparison in ("<", "<="):
        top, bottom = edge, scale.bottom
    elif threshold.comparison in (">", ">="):
        top, bottom = scale.top, edge
    elif threshold.comparison == "==":
        top, bottom = edge - 4, edge + 4
    else:
        return [svg.horizontal_line(0, 100, y=edge, class_="edge")]
    strip = svg.rect(0, 100, y=round(top, 2), height=round(max(bottom - top, 2), 2), class_="band")
    if threshold.comparison == "==":
        return [strip]
    return [
        strip,
        *(svg.horizontal_line(0, 100, y=round(scale.at(value), 2), class_="edge") for value in _threshold_bounds(threshold)),
    ]


def _draw_state_shade(axis: TimeAxis, period: StatePeriod, *, top: float) -> Markup:
    title = f"{period.state} from {format_offset(period.start, axis.zero)} to {format_offset(period.end, axis.zero)}"
    return draw_period(axis, period.start, period.end, y=top, height=_BODY_HEIGHT, class_=f"shade {period.state}", title=title)


def _draw_ribbon(axis: TimeAxis, period: StatePeriod, *, y: float) -> Markup:
    """Draw one period of the SVG strip below a chart that shows whether the indicator was good, bad or unknown.

    The strip is thin for good, thick for bad and hatched for unknown, so that it does not rely on colour.
    """
    thickness = 2 if period.state == "good" else 8
    return draw_period(
        axis, period.start, period.end, y=y + (8 - thickness) / 2, height=thickness, class_=f"ribbon {period.state}"
    )


def _draw_step_line(segments: Sequence[Sequence[tuple[int, float]]], *, axis: TimeAxis, scale: ValueAxis) -> Markup:
    """Draw the values as a step line, in a nested SVG that stretches horizontally without changing the stroke width."""
    path = " ".join(_steps_path(segment, axis=axis, scale=scale) for segment in segments)
    height = f"{scale.bottom + 4:g}"
    line = svg.element("path", d=path, class_="line", vector_effect="non-scaling-stroke")
    return svg.element(
        "svg",
        line,
        width="100%",
        height=height,
        viewBox=f"0 0 {_VIEWBOX_WIDTH} {height}",
        preserveAspectRatio="none",
        aria_hidden="true",
    )


def _steps_path(segment: Sequence[tuple[int, float]], *, axis: TimeAxis, scale: ValueAxis) -> str:
    """Return the SVG path data for a step line through these (time, value) points."""
    points = [(round(axis.at(t) * _VIEWBOX_WIDTH / 100), f"{scale.at(value):.1f}") for t, value in segment]
    (x, y), rest = points[0], points[1:]
    return f"M{x} {y}" + "".join(f"H{x}V{y}" for x, y in rest)


def _draw_objective(axis: TimeAxis, mark: PlotMark, *, row: int, bottom: float) -> list[Markup]:
    """Draw one objective's measured recovery on an indicator's SVG chart.

    It consists of a line from the fault's injection or revert, the interval in which the indicator recovered, the deadline and
    a label.
    """
    y = row * _ROW_HEIGHT + 22
    start, acted, lo = (axis.at(t) for t in (*mark.acted, mark.lo))
    hi = 100.0 if mark.hi is None else axis.at(mark.hi)
    tone = f"mark {mark.verdict}"
    parts = [
        svg.vertical_line(start, top=y - 5, bottom=y + 5, class_=f"{tone} stem"),
        svg.rect(
            start,
            acted - start,
            y=y - 3,
            height=6,
            class_=f"{tone} act",
            title="from the start of the action to its acknowledgement",
        ),
        svg.horizontal_line(start, lo, y=y, class_=f"{tone} stem"),
        svg.rect(lo, hi - lo, y=y - 5, height=10, class_=f"{tone} block", title=f"{mark.name}: {mark.text}"),
        svg.rect(lo, hi - lo, y=y + 5, height=bottom - y - 5, class_=f"{tone} curtain"),
    ]
    return [*parts, *_draw_limit(axis, mark, y=y, bottom=bottom), *_draw_objective_label(axis, mark, y=y, hi=hi)]


def _deadline_range(mark: PlotMark) -> tuple[int, int]:
    """Return the earliest and latest possible deadline for an objective's recovery, in nanoseconds.

    The deadline is a range because the injection or revert from which it counts takes time.
    """
    return mark.acted[0] + mark.limit_ns, mark.acted[1] + mark.limit_ns


def _draw_limit(axis: TimeAxis, mark: PlotMark, *, y: float, bottom: float) -> list[Markup]:
    """Draw an objective's deadline as a flag, or as two flags around a zone if the injection or revert took time."""
    first, last = _deadline_range(mark)
    if not axis.contains(first):
        return []
    x, end = axis.at(first), axis.at(last)
    side = ("end", x, -5.0) if x > 80 else ("start", end, 5.0)
    flags = [x] if end - x < _MIN_FLAG_GAP else [x, end]
    return [
        svg.rect(
            x,
            end - x,
            y=y - 17,
            height=bottom - y + 17,
            class_="due-zone",
            title="the limit, as a range because the action itself takes time",
        ),
        *(svg.vertical_line(place, top=y - 17, bottom=bottom, class_="due") for place in flags),
        svg.text(f"limit {mark.limit}", x=side[1], y=y - 9, anchor=side[0], dx=side[2], class_="due-label"),
    ]


def _draw_objective_label(axis: TimeAxis, mark: PlotMark, *, y: float, hi: float) -> list[Markup]:
    """Draw the text with an objective's measured time, where there is space for it.

    The preferred places are before the injection or revert, then after the recovery interval or the limit, and then before the
    interval.
    """
    start, (first, last) = axis.at(mark.acted[0]), _deadline_range(mark)
    has_space = not axis.contains(first) or axis.at(first) - hi >= _LABEL_WIDTH
    behind = hi if has_space else max(hi, axis.at(last))
    far = f", limit {mark.limit} →" if first > axis.end else ""
    label = Markup().join((Markup.escape(f"{mark.text}{far}"), svg.element("tspan", f"  {mark.name}", class_="wide-only")))
    x, anchor, dx = (start, "end", -8) if start >= _LABEL_WIDTH else (behind, "start", 8)
    if anchor == "start" and x > 100 - _LABEL_WIDTH / 2:
        x, anchor, dx = axis.at(mark.lo), "end", -8
    return [
        svg.element("text", label, x=svg.percent(x), y=y + 4, dx=dx, text_anchor=anchor, class_=f"mark-label {mark.verdict}")
    ]
