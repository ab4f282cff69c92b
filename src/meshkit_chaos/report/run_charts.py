"""The charts of one run for the HTML report, on a shared time axis: its timeline, and a plot of each indicator."""

from __future__ import annotations

from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.judge.recovery_start_points import final_read_end, find_origins
from meshkit_chaos.judge.verdict_and_finding_types import Finding, Measurement
from meshkit_chaos.report.chart_axes import TimeAxis
from meshkit_chaos.report.event_descriptions import describe_targets
from meshkit_chaos.report.host_load_plots import machine_plots
from meshkit_chaos.report.indicator_plot import PlotMark, draw_indicator
from meshkit_chaos.report.report_data import Plot, RunReport
from meshkit_chaos.report.shared_labels_and_formats import format_limit, format_measurement, format_span
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.report.timeline_svg_charts import draw_timeline
from meshkit_chaos.report.zoom_ranges import ZoomRange, find_zoom_ranges
from meshkit_chaos.run_journal.completed_run_data import Record, fault_windows, phase_spans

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
            _build_plot_view(plot, run=run, axis=axis, windows=active) for plot in (*run.plots, *machine_plots(record))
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
