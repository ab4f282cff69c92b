"""An SVG chart of how much each member logged during a run, with one lane for each member.

The height of a bar shows the number of lines. A diamond marks errors and a triangle marks warnings, so that colour is not the
only cue.
"""

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from markupsafe import Markup

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.dashboard.pages.run.log_parsing import Level
from meshkit_chaos.report.charts import svg
from meshkit_chaos.report.charts.axes import TimeAxis, draw_time_labels

MAX_LANES: Final = 24
_MAX_BARS: Final = 1_600  # across all lanes, to keep the chart small
_MAX_SYMBOLS: Final = 240
_VIEWBOX_WIDTH: Final = 10_000  # bar coordinates, stretched to the chart's width
_NAME_HEIGHT: Final = 17
_BODY_HEIGHT: Final = 22
_BAR_HEIGHT: Final = 12
_SYMBOLS: Final = {"error": "◆", "warning": "▲"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Lane:
    """One member's lane in the log chart. ``lines`` holds the time and the level of each log line."""

    member: str
    lines: tuple[tuple[int, Level], ...]

    @property
    def summary_text(self) -> str:
        """A summary of the numbers of log lines, errors and warnings."""
        levels = Counter(level for _, level in self.lines)
        bad = [format_count(levels[name], name) for name in ("error", "warning") if levels[name]]
        return ", ".join([format_count(len(self.lines), "line"), *bad])


def draw_log_lanes(lanes: Sequence[Lane], *, axis: TimeAxis, fault_periods: Sequence[tuple[int, int]]) -> Markup:
    """Draw an SVG chart of how much each member logged over time, shading the periods in which a fault was active.

    Each member has one lane (row). If there are too many, those with the most errors and warnings are drawn.
    """
    shown = _select_lanes(lanes)
    height = len(shown) * (_NAME_HEIGHT + _BODY_HEIGHT)
    columns, symbols = (_budget_per_lane(budget, len(shown)) for budget in (_MAX_BARS, _MAX_SYMBOLS))
    counts = [_count_lines_per_column(lane, axis, columns) for lane in shown]
    max_count = max((max(count.values(), default=1) for count in counts), default=1)
    floors = [index * (_NAME_HEIGHT + _BODY_HEIGHT) + _NAME_HEIGHT + _BODY_HEIGHT - 3 for index in range(len(shown))]
    bars = " ".join(
        _bars_path(count, columns=columns, floor=floor, max_count=max_count)
        for count, floor in zip(counts, floors, strict=True)
    )
    parts = [
        part
        for lane, floor in zip(shown, floors, strict=True)
        for part in _draw_lane(lane, axis=axis, floor=floor, symbols=symbols)
    ]
    left_out = f" {len(lanes) - len(shown)} more members are not shown." if len(shown) < len(lanes) else ""
    summary = "; ".join(f"{one_line(lane.member)}: {lane.summary_text}" for lane in shown)
    return svg.drawing(
        *(svg.vertical_line(axis.at(t), top=0, bottom=height, class_="grid") for t, _ in axis.ticks()),
        *(svg.rect(axis.at(a), axis.at(b) - axis.at(a), y=0, height=height, class_="in-force") for a, b in fault_periods),
        _draw_stretched_path(bars, height=height),
        *parts,
        *draw_time_labels(axis, y=height + 14),
        height=height + 20,
        label=f"Member logs: {summary}.{left_out}",
        class_="time-line log-lanes",
    )


def _select_lanes(lanes: Sequence[Lane]) -> list[Lane]:
    """Choose the members whose log volume is charted: at most ``MAX_LANES``, preferring more errors and warnings.

    The lanes (one chart row per member) keep their original order.
    """
    if len(lanes) <= MAX_LANES:
        return list(lanes)
    levels = {lane.member: Counter(level for _, level in lane.lines) for lane in lanes}
    chosen = sorted(lanes, key=lambda lane: (-levels[lane.member]["error"], -levels[lane.member]["warning"]))[:MAX_LANES]
    return [lane for lane in lanes if lane in chosen]


def _budget_per_lane(total: int, lanes: int) -> int:
    """Divide the log chart's total number of bars or symbols among its lanes (one per member), giving each 1 to 240."""
    return min(max(total // max(lanes, 1), 1), 240)


def _column_index(at: int, axis: TimeAxis, columns: int) -> int:
    """Return the index of the column that contains a time, when the axis is divided into ``columns``."""
    return min(int(axis.at(at) * columns / 100), columns - 1)


def _count_lines_per_column(lane: Lane, axis: TimeAxis, columns: int) -> Counter[int]:
    """Count one member's log lines in each time bucket, when the time axis is divided into ``columns`` buckets."""
    return Counter(_column_index(at, axis, columns) for at, _ in lane.lines if axis.contains(at))


def _bars_path(counts: Counter[int], *, columns: int, floor: float, max_count: int) -> str:
    """Return the SVG path data for the bars of one member's log volume, with heights logarithmic in the line counts."""
    width = _VIEWBOX_WIDTH / columns
    heights = {column: max(2.0, _BAR_HEIGHT * math.log1p(count) / math.log1p(max_count)) for column, count in counts.items()}
    return " ".join(f"M{column * width:.0f} {floor}v{-heights[column]:.1f}h{width:.0f}V{floor}z" for column in sorted(heights))


def _draw_stretched_path(path: str, *, height: float) -> Markup:
    """Wrap the path of the bars in a nested SVG element that stretches to the full width of the chart."""
    bars = svg.element("path", d=path, class_="log-bar")
    box = f"0 0 {_VIEWBOX_WIDTH} {max(height, 1):g}"
    return svg.element(
        "svg", bars, width="100%", height=f"{height:g}", viewBox=box, preserveAspectRatio="none", aria_hidden="true"
    )


def _draw_lane(lane: Lane, *, axis: TimeAxis, floor: float, symbols: int) -> list[Markup]:
    """Draw one member's row of the log volume chart: its name, its baseline, and symbols for errors and warnings.

    The time axis is divided into ``symbols`` sections, each of which marks only its first most severe line. ``floor`` is the
    baseline's y position.
    """
    worst: dict[int, tuple[Level, int]] = {}
    for at, level in lane.lines:
        column = _column_index(at, axis, symbols)
        if axis.contains(at) and level in _SYMBOLS and (column not in worst or (level == "error" != worst[column][0])):
            worst[column] = level, at
    return [
        svg.text(f"{one_line(lane.member)} · {lane.summary_text}", x=0, y=floor - _BODY_HEIGHT - 2, class_="lane-name"),
        svg.horizontal_line(0, 100, y=floor, class_="rail"),
        *(
            svg.text(_SYMBOLS[level], x=axis.at(at), y=floor - _BAR_HEIGHT, anchor="middle", class_=f"log-sign {level}")
            for level, at in worst.values()
        ),
    ]
