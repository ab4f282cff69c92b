"""SVG charts of a run's phases and faults over time, and of an objective's measured times against its limit."""

from collections.abc import Mapping, Sequence
from typing import Final

from markupsafe import Markup

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.report.charts import svg
from meshkit_chaos.report.charts.axes import TimeAxis, draw_period, draw_time_grid, draw_time_labels
from meshkit_chaos.report.events import format_members, format_offset
from meshkit_chaos.report.labels import format_limit, format_measurement, format_span
from meshkit_chaos.verdict.journal.record import FaultWindow, PhaseSpan
from meshkit_chaos.verdict.model import Measurement, VerdictName, WitnessOperation

_PHASE_ROW_HEIGHT: Final = 24
_LANE_HEIGHT: Final = 38
_CHAR_WIDTH: Final = 7.2  # pixels, slightly overestimated
_DESKTOP_WIDTH: Final = 900.0
_PHONE_WIDTH: Final = 330.0
_FAULT_PHASES: Final = frozenset({"inject", "hold", "revert"})


def draw_timeline(
    phases: Sequence[PhaseSpan],
    *,
    windows: Sequence[FaultWindow],
    axis: TimeAxis,
    roles_by_node: Mapping[str, str],
    witness: Sequence[WitnessOperation] = (),
) -> Markup:
    """Draw a run's timeline as SVG: its phases, and a lane for each fault and for each operation that proves an anomaly."""
    faults_end = _PHASE_ROW_HEIGHT + 8 + len(windows) * _LANE_HEIGHT
    height = faults_end + len(witness) * _LANE_HEIGHT
    lanes = [
        part
        for index, window in enumerate(windows)
        for part in _draw_fault_lane(
            window, axis=axis, y=_PHASE_ROW_HEIGHT + 8 + index * _LANE_HEIGHT, role=roles_by_node.get(window.node, "")
        )
    ]
    return svg.drawing(
        *draw_time_grid(axis, top=_PHASE_ROW_HEIGHT, bottom=height),
        *(_draw_phase(span, axis=axis) for span in phases if span.end > axis.start and span.start < axis.end),
        *lanes,
        *(
            part
            for index, one in enumerate(witness)
            for part in _draw_operation(one, axis=axis, y=faults_end + index * _LANE_HEIGHT)
        ),
        *draw_time_labels(axis, y=height + 14),
        height=height + 20,
        label=_describe_timeline(phases, windows, axis=axis)
        + "".join(f" {describe_operation(one, axis.zero)}." for one in witness),
        class_="time-line",
    )


def _describe_timeline(phases: Sequence[PhaseSpan], windows: Sequence[FaultWindow], *, axis: TimeAxis) -> str:
    """Return the alternative text of a run's timeline, which lists its phases and faults with their times."""
    parts = [
        f"{span.phase} from {format_offset(span.start, axis.zero)} to {format_offset(span.end, axis.zero)}" for span in phases
    ]
    parts += [_describe_fault_window(window, axis=axis) for window in windows]
    return "Timeline of the run: " + "; ".join(parts) + "."


def _describe_fault_window(window: FaultWindow, *, axis: TimeAxis) -> str:
    """Describe when a fault was started, acknowledged and reverted, relative to the axis's zero."""
    name = f"{window.fault} {format_members(window.members)} started at {format_offset(window.intended, axis.zero)}"
    acked = "never acknowledged" if window.injected is None else f"acknowledged at {format_offset(window.injected, axis.zero)}"
    reverted = "never reverted" if window.reverted is None else f"reverted at {format_offset(window.reverted, axis.zero)}"
    return f"{name}, {acked}, {reverted}"


def _draw_phase(span: PhaseSpan, *, axis: TimeAxis) -> Markup:
    """Draw a phase as an SVG block with its name. If the block is too narrow, the name is only a tooltip."""
    x = axis.at(span.start)
    width = axis.at(span.end) - x
    label_width = len(span.phase) * _CHAR_WIDTH + 10
    fits = "" if width * _PHONE_WIDTH / 100 >= label_width else " wide-only"
    tip = svg.element(
        "title", f"{span.phase}, {format_span(span.end - span.start)}, from {format_offset(span.start, axis.zero)}"
    )
    tone = "phase active" if span.phase in _FAULT_PHASES else "phase"
    inside = [tip, svg.element("rect", x=0, y=0, width="100%", height=_PHASE_ROW_HEIGHT, class_=tone)]
    if width * _DESKTOP_WIDTH / 100 >= label_width:
        inside.append(svg.element("text", span.phase, x=6, y=16, class_=f"phase-label{fits}"))
    return svg.element("svg", *inside, x=svg.percent(x), y=0, width=svg.percent(width), height=_PHASE_ROW_HEIGHT)


def _draw_fault_lane(window: FaultWindow, *, axis: TimeAxis, y: float, role: str) -> list[Markup]:
    """Draw one fault as a horizontal SVG bar in a run's timeline, with its name.

    The bar is solid while the fault was active, hatched during its injection and revert, and open-ended if it was never
    reverted.
    """
    injected = window.injected if window.injected is not None else window.intended
    revert_start = window.revert_intended if window.revert_intended is not None else window.reverted
    end = window.reverted if window.reverted is not None else axis.end
    solid_end = revert_start if revert_start is not None else end
    parts = [
        _draw_fault_segment(axis, window.intended, injected, y=y, class_="fault moving", title="being injected"),
        _draw_fault_segment(axis, injected, solid_end, y=y, class_="fault", title="active"),
        _draw_fault_segment(axis, solid_end, end, y=y, class_="fault moving", title="being reverted"),
    ]
    name = f"{window.fault} {format_members(window.members)}" + (f" ({role})" if role else "")
    if window.failed:
        name += ", injection failed"
    if window.outstanding:
        name += ", never reverted →"
    x = axis.at(window.intended)
    place, anchor = (x, "start") if x < 60 else (axis.at(end), "end")
    parts.append(svg.text(name, x=place, y=y + 13, anchor=anchor, class_="fault-label"))
    return parts


def describe_operation(operation: WitnessOperation, zero: int) -> str:
    """Describe a workload's operation with its times, relative to ``zero``. The order of a proof can depend on milliseconds."""
    times = (f"{(time - zero) / 1e9:+.4f} s".replace("-", "−") for time in (operation.start, operation.end) if time is not None)
    return one_line(f"{operation.description}, from {' to '.join(times)}")


def _draw_operation(operation: WitnessOperation, *, axis: TimeAxis, y: float) -> list[Markup]:
    """Draw an operation as a bar from its invocation to its completion. Most take milliseconds, so it has a minimum width."""
    x = min(axis.at(operation.start), 99.6)
    end = max(x + 0.4, axis.at(axis.end if operation.end is None else operation.end))
    text = describe_operation(operation, axis.zero)
    place, anchor = (x, "start") if x < 50 else (end, "end")
    return [
        svg.rect(
            x, end - x, y=y + 19, height=12, class_="mark fail block" if operation.wrong else "mark context block", title=text
        ),
        svg.text(text, x=place, y=y + 13, anchor=anchor, class_="fault-label"),
    ]


def _draw_fault_segment(axis: TimeAxis, start: int, end: int, *, y: float, class_: str, title: str) -> Markup:
    """Draw one part of a fault's bar in a run's timeline as an SVG rectangle, with its times in a tooltip."""
    tip = f"{title} from {format_offset(start, axis.zero)} to {format_offset(end, axis.zero)}"
    return draw_period(axis, start, end, y=y + 19, height=12, class_=class_, title=tip)


def draw_interval_bar(measured: Sequence[tuple[Measurement, VerdictName]]) -> Markup:
    """Draw an objective's measured time in each run as an SVG bar against its limit.

    The limit is at three quarters of the width, unless longer times need more space.
    """
    due = max((m.limit for m, _ in measured), default=0)
    reach = max((m.lo if m.hi is None else m.hi for m, _ in measured), default=0)
    full = max(due * 4 / 3, reach * 1.08, 1.0)
    blocks = []
    for measurement, verdict in measured:
        lo = 100 * measurement.lo / full
        hi = 100.0 if measurement.hi is None else 100 * measurement.hi / full
        blocks.append(svg.rect(lo, max(hi - lo, 1.5), y=4, height=10, class_=f"mark {verdict} block"))
    x = 100 * due / full
    words = "; ".join(
        f"{format_measurement(measurement)} against a limit of {format_limit(measurement)}: {verdict}"
        for measurement, verdict in measured
    )
    return svg.drawing(
        svg.horizontal_line(0, 100, y=9, class_="rail"),
        svg.rect(x, 100 - x, y=1, height=16, class_="beyond"),
        *blocks,
        svg.vertical_line(x, top=0, bottom=18, class_="due"),
        height=18,
        label=words or "not measured",
        class_="interval-bar",
    )
