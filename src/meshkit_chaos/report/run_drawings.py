"""The charts of one run for the HTML report, on a shared time axis: its timeline, and a plot of each indicator."""

from __future__ import annotations

from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.journal.record import Record, fault_windows, phase_spans
from meshkit_chaos.judge.observation import acts_of
from meshkit_chaos.judge.verdict import Finding, Measurement
from meshkit_chaos.report.axis import TimeAxis
from meshkit_chaos.report.escape import one_line
from meshkit_chaos.report.machine import machine_plots
from meshkit_chaos.report.model import Plot, RunReport
from meshkit_chaos.report.narrative import roles
from meshkit_chaos.report.plot import PlotMark, indicator_plot
from meshkit_chaos.report.timeline import time_line
from meshkit_chaos.report.wording import interval, limit, seconds
from meshkit_chaos.report.zoom_ranges import Part, parts

_SPECK: Final = 0.05  # of the axis; shorter recoveries get a close-up


class PlotView(Struct, frozen=True, kw_only=True):
    """An indicator's chart for the HTML report, with its labels and close-ups of short recoveries."""

    name: str
    query: str
    band: str
    description: str
    drawing: Markup
    close_ups: tuple[tuple[str, Markup], ...]


class CourseView(Struct, frozen=True, kw_only=True):
    """The timeline and indicator charts of one run, on one time axis in seconds from ``zero``.

    ``parts``: the time ranges that the zoom buttons offer.
    """

    start: str
    end: str
    zero: str
    time_line: Markup
    plots: tuple[PlotView, ...]
    phases: tuple[tuple[str, str], ...]
    parts: tuple[Part, ...]


def axis_of(record: Record) -> TimeAxis:
    """Return the time axis for a run's charts, from the baseline to the last observed phase.

    Deployment and teardown are excluded, because they would compress the interesting part.
    """
    if not record.entries:
        return TimeAxis(start=0, end=1, zero=0)
    spans = [span for span in phase_spans(record) if span.phase not in ("deploy", "prerequisites", "teardown")]
    first, last = record.entries[0].t, record.entries[-1].t
    windows = fault_windows(record)
    start = min((span.start for span in spans), default=first)
    end = max((span.end for span in spans), default=last)
    return TimeAxis(start=start, end=end, zero=windows[0].intended if windows else start)


def course_of(run: RunReport, *, axis: TimeAxis) -> CourseView:
    """Draw a run's timeline, its indicator charts and its host load charts on one time axis."""
    record = run.record
    windows = fault_windows(record)
    spans = phase_spans(record)
    in_force = tuple((w.intended, w.reverted if w.reverted is not None else axis.end) for w in windows)
    return CourseView(
        start=f"{(axis.start - axis.zero) / 1e9:.4f}",
        end=f"{(axis.end - axis.zero) / 1e9:.4f}",
        zero="the first injection" if windows else "the start of the chart",
        time_line=time_line(
            spans, windows=windows, axis=axis, roles_by_node=roles(record.started.plan) if record.started else {}
        ),
        plots=tuple(_plot_view(plot, run=run, axis=axis, in_force=in_force) for plot in (*run.plots, *machine_plots(record))),
        phases=tuple((span.phase, seconds(span.end - span.start)) for span in spans),
        parts=parts(windows, _marks(run), axis=axis),
    )


def _marks(run: RunReport, indicator: str = "") -> tuple[PlotMark, ...]:
    """Return a chart mark for each of a run's timed findings, optionally only for one indicator."""
    return tuple(
        _mark(finding, finding.measured, acted=acted(run.record, finding))
        for finding in run.verdict.findings
        if finding.measured is not None and indicator in ("", finding.indicator)
    )


def _plot_view(plot: Plot, *, run: RunReport, axis: TimeAxis, in_force: tuple[tuple[int, int], ...]) -> PlotView:
    """Draw one indicator's chart, with close-ups of short recoveries. ``windows``: when a fault was active."""
    marks = _marks(run, plot.indicator)
    return PlotView(
        name=one_line(plot.indicator),
        query=one_line(plot.query),
        band=str(plot.band),
        description=one_line(plot.description),
        drawing=indicator_plot(plot, axis=axis, marks=marks, windows=in_force),
        close_ups=tuple(
            (mark.name, indicator_plot(plot, axis=near, marks=(mark,), windows=in_force, class_="plot close-up"))
            for mark in marks
            if (near := _close(axis, mark))
        ),
    )


def _close(axis: TimeAxis, mark: PlotMark) -> TimeAxis | None:
    """Return a time axis zoomed in on one recovery, or None unless the recovery is too short to see on the full axis."""
    start = mark.acted[0]
    took = max((mark.hi if mark.hi is not None else mark.lo) - start, 10**6)
    nothing_to_see = mark.hi is not None and mark.hi <= mark.acted[1]
    if nothing_to_see or took > _SPECK * (axis.end - axis.start):
        return None
    due = mark.acted[1] + mark.limit_ns - start
    reach = max(took * 2, due) if due < took * 4 else took * 2
    return TimeAxis(start=start - round(reach * 0.5), end=start + round(reach * 1.15), zero=axis.zero)


def acted(record: Record, finding: Finding) -> tuple[int, int]:
    """Return when the injection or revert that a finding is measured from started and was acknowledged.

    If there is none, both times are the start of the measurement window.
    """
    objectives = record.started.plan.scenario.objectives if record.started else ()
    acts = next((acts_of(record, objective, objectives) for objective in objectives if objective.id == finding.id), ())
    known = [act for act in acts if not isinstance(act, str)]
    if known:
        act = next((one for one in known if one.seqs == finding.evidence), known[0])
        return act.begun, act.acknowledged
    opened = finding.measured.window[0] if finding.measured else 0
    return opened, opened


def _mark(finding: Finding, measured: Measurement, *, acted: tuple[int, int]) -> PlotMark:
    """Convert a finding's measurement to a chart mark in run time, starting no earlier than the injection or revert."""
    hi = None if measured.hi is None else acted[0] + measured.hi
    lo, hi = measured.recovered if measured.recovered and hi is not None else (acted[1] + measured.lo, hi)
    lo = max(lo, acted[0])
    return PlotMark(
        name=one_line(finding.id),
        verdict=finding.verdict,
        acted=acted,
        lo=lo,
        hi=None if hi is None else max(hi, lo),
        limit_ns=measured.limit,
        text=interval(measured),
        limit=limit(measured),
    )
