"""The charts of one run on a shared time axis: its timeline, its indicators and the host's load, with their zoom ranges."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.report.charts.axes import TimeAxis
from meshkit_chaos.report.charts.indicator import PlotMark, draw_indicator
from meshkit_chaos.report.charts.proxies import proxy_plots
from meshkit_chaos.report.charts.request_load import load_plots
from meshkit_chaos.report.charts.timeline import draw_timeline
from meshkit_chaos.report.data import Plot, RunReport
from meshkit_chaos.report.events import describe_targets
from meshkit_chaos.report.labels import format_limit, format_measurement, format_span
from meshkit_chaos.slo import Band
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.journal.record import FaultWindow, Record, fault_windows, phase_spans
from meshkit_chaos.verdict.model import Finding, Measurement
from meshkit_chaos.verdict.objectives.origins import final_read_end, find_origins
from meshkit_chaos.verdict.validity.machine_load import (
    OTHERS_CPU_THRESHOLD,
    PRESSURE_THRESHOLDS,
    MachineUsage,
    Resource,
    find_shortages,
    machine_usage,
)

_MIN_WAIT_SHARE: Final = 0.01
"""The share of time spent waiting below which a resource gets no plot."""


def machine_plots(record: Record) -> tuple[Plot, ...]:
    """Return plots of the host's CPU load during a run, and of memory and disk pressure if there was any.

    The result is empty if the record has no samples of the host.
    """
    samples = tuple(machine_usage(record))
    return tuple(_build_plots(record, samples)) if samples else ()


def _build_plots(record: Record, samples: tuple[MachineUsage, ...]) -> Iterator[Plot]:
    """Yield the host's CPU plot, and a plot each for memory and disk if processes waited for them."""
    yield Plot(
        indicator="machine: CPU",
        query="percentage of CPU time used by other processes or taken by the host",
        band=Band("<", 100 * OTHERS_CPU_THRESHOLD),
        points=_build_points(record, samples, "processor", lambda sample: sample.others + sample.stolen),
        description="bad while this left too little for the members",
    )
    resource: Resource
    for resource in ("memory", "disk"):
        if any(sample.waiting.get(resource, 0.0) >= _MIN_WAIT_SHARE for sample in samples):
            yield Plot(
                indicator=f"machine: {resource}",
                query=f"percentage of time in which a process waited for {resource}",
                band=Band("<", 100 * PRESSURE_THRESHOLDS[resource]),
                points=_build_points(record, samples, resource, lambda sample, name=resource: sample.waiting.get(name, 0.0)),  # type: ignore[misc]  # bind the loop variable
                description="bad while other processes caused the waiting",
            )


def _build_points(
    record: Record, samples: tuple[MachineUsage, ...], resource: Resource, share: Callable[[MachineUsage], float]
) -> tuple[IndicatorPoint, ...]:
    """Convert samples of the host's load to plot points in percent, which are bad while ``resource`` was in short supply.

    ``share`` extracts the fraction to plot from a sample.
    """
    periods = [one for one in find_shortages(record) if one.resource == resource]
    return tuple(
        IndicatorPoint(
            tick=sample.start,
            start=sample.start,
            end=sample.end,
            value=round(100 * share(sample), 1),
            state="bad" if any(period.start < sample.end and sample.start < period.end for period in periods) else "good",
        )
        for sample in samples
    )


_MAX_RANGES: Final = 5
_MARGIN_SHARE: Final = 0.15
_AROUND_INJECTION_NS: Final = 5 * 10**9


class ZoomRange(Struct, frozen=True, kw_only=True):
    """A named time range to zoom to. ``start`` and ``end`` are seconds from the first injection, as text."""

    name: str
    start: str
    end: str


def find_zoom_ranges(windows: Sequence[FaultWindow], marks: Sequence[PlotMark], *, axis: TimeAxis) -> tuple[ZoomRange, ...]:
    """Return the time ranges that the zoom buttons of a run's charts offer, clamped to the axis.

    They cover the first few periods with an active fault (``windows``), the first few measured recoveries (``marks``), and ±5 s
    around the first injection.
    """
    faults = [(window.intended, axis.end if window.reverted is None else window.reverted) for window in windows]
    named = [
        ("fault" if len(faults) == 1 else f"fault {number}", *span) for number, span in enumerate(faults[:_MAX_RANGES], start=1)
    ]
    recoveries = {(mark.acted[0], mark.hi): mark.name for mark in marks if mark.hi is not None and mark.hi > mark.acted[1]}
    one = len(recoveries) == 1
    named += [
        ("convergence" if one else name, start, end)
        for (start, end), name in list(recoveries.items())[:_MAX_RANGES]
        if end is not None
    ]
    found = [
        _clamp_range(name, start - _margin(start, end), end + _margin(start, end), axis=axis) for name, start, end in named
    ]
    if faults:
        found.append(_clamp_range("±5 s", faults[0][0] - _AROUND_INJECTION_NS, faults[0][0] + _AROUND_INJECTION_NS, axis=axis))
    return tuple(part for part in found if part is not None)


def _margin(start: int, end: int) -> int:
    """Return the padding in ns to add to each side of a zoom range."""
    return round(max(end - start, 10**8) * _MARGIN_SHARE)


def _clamp_range(name: str, start: int, end: int, *, axis: TimeAxis) -> ZoomRange | None:
    """Return a zoom range clamped to the axis, or None if it would be empty or cover the whole axis."""
    start, end = max(start, axis.start), min(end, axis.end)
    if end <= start or (start, end) == (axis.start, axis.end):
        return None
    return ZoomRange(name=name, start=f"{(start - axis.zero) / 1e9:.3f}", end=f"{(end - axis.zero) / 1e9:.3f}")


_CLOSE_UP_SHARE: Final = 0.05  # of the axis; shorter recoveries get a close-up


class PlotView(Struct, frozen=True, kw_only=True):
    """An indicator's chart for the HTML report, with its labels and close-ups of short recoveries."""

    name: str
    query: str
    band: str
    description: str
    drawing: Markup
    close_ups: tuple[tuple[str, Markup], ...]


class RunCharts(Struct, frozen=True, kw_only=True):
    """The timeline and indicator charts of one run, on one time axis in seconds from ``zero``.

    ``parts``: the time ranges that the zoom buttons offer.
    """

    start: str
    end: str
    zero: str
    time_line: Markup
    plots: tuple[PlotView, ...]
    phases: tuple[tuple[str, str], ...]
    parts: tuple[ZoomRange, ...]


def build_time_axis(record: Record) -> TimeAxis:
    """Return the time axis for a run's charts, from the baseline to the last observed phase or the workloads' final read.

    Deployment and teardown are excluded, because they would compress the interesting part.
    """
    if not record.entries:
        return TimeAxis(start=0, end=1, zero=0)
    spans = [span for span in phase_spans(record) if span.phase not in ("deploy", "prerequisites", "teardown")]
    first, last = record.entries[0].t, record.entries[-1].t
    windows = fault_windows(record)
    start = min((span.start for span in spans), default=first)
    end = max(final_read_end(record), max((span.end for span in spans), default=last))
    return TimeAxis(start=start, end=end, zero=windows[0].intended if windows else start)


def draw_run_charts(run: RunReport, *, axis: TimeAxis) -> RunCharts:
    """Draw a run's timeline, its indicator charts and its host load charts on one time axis."""
    record = run.record
    windows = fault_windows(record)
    spans = phase_spans(record)
    active = tuple((w.intended, w.reverted if w.reverted is not None else axis.end) for w in windows)
    return RunCharts(
        start=f"{(axis.start - axis.zero) / 1e9:.4f}",
        end=f"{(axis.end - axis.zero) / 1e9:.4f}",
        zero="the first injection" if windows else "the start of the chart",
        time_line=draw_timeline(
            spans,
            windows=windows,
            axis=axis,
            roles_by_node=describe_targets(record.started.plan) if record.started else {},
            witness=[one for finding in run.verdict.findings if finding.history for one in finding.history.witness],
        ),
        plots=tuple(
            _build_plot_view(plot, run=run, axis=axis, windows=active)
            for plot in (*load_plots(record), *proxy_plots(record), *run.plots, *machine_plots(record))
        ),
        phases=tuple((span.phase, format_span(span.end - span.start)) for span in spans),
        parts=find_zoom_ranges(windows, _build_marks(run), axis=axis),
    )


def _build_marks(run: RunReport, indicator: str = "") -> tuple[PlotMark, ...]:
    """Return the measured recoveries of a run's objectives to draw on its charts, optionally only for one indicator."""
    return tuple(
        _build_mark(finding, finding.measured, trigger=find_trigger_times(run.record, finding))
        for finding in run.verdict.findings
        if finding.measured is not None and indicator in ("", finding.indicator)
    )


def _build_plot_view(plot: Plot, *, run: RunReport, axis: TimeAxis, windows: tuple[tuple[int, int], ...]) -> PlotView:
    """Draw one indicator's chart, with close-ups of short recoveries. ``windows``: when a fault was active."""
    marks = _build_marks(run, plot.indicator)
    return PlotView(
        name=one_line(plot.indicator),
        query=one_line(plot.query),
        band=str(plot.band),
        description=one_line(plot.description),
        drawing=draw_indicator(plot, axis=axis, marks=marks, windows=windows),
        close_ups=tuple(
            (mark.name, draw_indicator(plot, axis=zoomed, marks=(mark,), windows=windows, class_="plot close-up"))
            for mark in marks
            if (zoomed := _close_up_axis(axis, mark))
        ),
    )


def _close_up_axis(axis: TimeAxis, mark: PlotMark) -> TimeAxis | None:
    """Return a time axis zoomed in on one recovery, or None unless the recovery is too short to see on the full axis."""
    start = mark.acted[0]
    took = max((mark.hi if mark.hi is not None else mark.lo) - start, 10**6)
    nothing_to_see = mark.hi is not None and mark.hi <= mark.acted[1]
    if nothing_to_see or took > _CLOSE_UP_SHARE * (axis.end - axis.start):
        return None
    due = mark.acted[1] + mark.limit_ns - start
    reach = max(took * 2, due) if due < took * 4 else took * 2
    return TimeAxis(start=start - round(reach * 0.5), end=start + round(reach * 1.15), zero=axis.zero)


def find_trigger_times(record: Record, finding: Finding) -> tuple[int, int]:
    """Return when the fault injection or revert from which an objective's time counts started and was acknowledged.

    ``finding`` is the objective's result. If there is no such action, both times are the start of the measured period.
    """
    objectives = record.started.plan.scenario.objectives if record.started else ()
    origins = next((find_origins(record, objective, objectives) for objective in objectives if objective.id == finding.id), ())
    known = [origin for origin in origins if not isinstance(origin, str)]
    if known:
        origin = next((one for one in known if one.seqs == finding.evidence), known[0])
        return origin.begun, origin.acknowledged
    opened = finding.measured.window[0] if finding.measured else 0
    return opened, opened


def _build_mark(finding: Finding, measured: Measurement, *, trigger: tuple[int, int]) -> PlotMark:
    """Convert an objective's measured recovery time to absolute times, for drawing it on an indicator's chart.

    ``trigger`` holds when the fault's injection or revert started and was acknowledged. The recovery is never drawn before it
    started.
    """
    hi = None if measured.hi is None else trigger[0] + measured.hi
    lo, hi = measured.recovered if measured.recovered and hi is not None else (trigger[1] + measured.lo, hi)
    lo = max(lo, trigger[0])
    return PlotMark(
        name=one_line(finding.id),
        verdict=finding.verdict,
        acted=trigger,
        lo=lo,
        hi=None if hi is None else max(hi, lo),
        limit_ns=measured.limit,
        text=format_measurement(measured),
        limit=format_limit(measured),
    )
