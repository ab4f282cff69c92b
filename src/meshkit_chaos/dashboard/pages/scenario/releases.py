"""The times of an objective in each release: a strip chart, the median, the worst time and the failure rate.

All charts have the same scale. Failed runs have their own lane at the bottom, so that colour is not the only cue. A time
without an upper bound extends to the right edge.
"""

from collections.abc import Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.base.formatting import format_duration, format_measured_time
from meshkit_chaos.dashboard.pages.scenario.trend_chart import TimedRun
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.trends.changes import RunWithResult
from meshkit_chaos.history.trends.formats import format_day, format_failure_rate, format_median_time
from meshkit_chaos.history.trends.statistics import TimeInterval, interval_median
from meshkit_chaos.report.charts import svg
from meshkit_chaos.report.charts.axes import ValueAxis, fit_value_axis, nice_step, nice_ticks, tick_label

DEFAULT_RELEASE_KEYS: Final = ("version", "branch")
MAX_RELEASES: Final = 6
"""The number of newest releases that are shown."""
_MAX_DRAWN_RUNS: Final = 120
"""The number of newest runs in a release's chart. The statistics cover all runs."""
_HEIGHT: Final = 34.0
_LANES, _LANE, _FAILED = 4, 5.0, 24.0
_SECOND: Final = 1e9


class ReleaseTimes(Struct, frozen=True, kw_only=True):
    """The recovery time statistics and the strip chart of one release.

    ``runs`` is the number of runs that passed or failed. ``median`` and ``worst`` cover the runs with a measured time.
    """

    release: str
    when: str
    runs: int
    median: str
    worst: str
    failing: str
    drawing: Markup


def choose_release_key(results: Sequence[PastScenario], policy: Policy | None) -> str:
    """Return the build label that identifies releases: the one that the policy names, or else ``version`` or ``branch``.

    Only a label that some result has is chosen. Return an empty string if there is none.
    """
    wanted = policy.regression.baseline.releases_by if policy is not None and policy.regression is not None else ""
    return next((key for key in (wanted, *DEFAULT_RELEASE_KEYS) if key and any(key in one.subject for one in results)), "")


def releases_by_invocation(runs: Sequence[RunWithResult], key: str) -> dict[str, str]:
    """Map each invocation to the name of its release, which is the value of its build label ``key``, if it has one."""
    return {result.invocation: result.subject[key] for result, _ in runs if key in result.subject}


def summarize_release_times(times: Sequence[TimedRun], *, scale_times: Sequence[TimedRun] = ()) -> tuple[ReleaseTimes, ...]:
    """Summarize the times of each release, newest release first. ``times`` must be sorted oldest first.

    ``scale_times`` holds all times that share the scale of the charts.
    """
    grouped: dict[str, list[TimedRun]] = {}
    for run in reversed(times):
        if run.counts and run.release:
            grouped.setdefault(run.release, []).append(run)
    axis = _build_axis(scale_times or times)
    return tuple(_summarize_release(name, runs, axis) for name, runs in list(grouped.items())[:MAX_RELEASES])


def draw_time_scale(times: Sequence[TimedRun]) -> Markup:
    """Draw the labelled time axis that appears below the strip charts."""
    axis = _build_axis(times)
    step = nice_step(axis.high, max_parts=5)
    ticks = [
        svg.text(
            f"{tick_label(value, step)} s",
            x=axis.at(value),
            y=12,
            anchor="start" if value == 0 else "middle",
            class_="tick" if index % 2 == 0 else "tick minor",
        )
        for index, value in enumerate(nice_ticks(0, axis.high * 0.97, max_parts=5))
    ]
    return svg.drawing(*ticks, height=16.0, label="seconds", class_="strip")


def _build_axis(times: Sequence[TimedRun]) -> ValueAxis:
    """Build the horizontal axis that the strip charts share, which maps seconds to a percentage of the width."""
    ends = [end / _SECOND for one in times for end in (one.lo, one.hi, one.limit) if end is not None]
    return ValueAxis(low=0.0, high=fit_value_axis((0.0, *ends), top=0, bottom=1).high, top=100.0, bottom=0.0)


def _summarize_release(name: str, runs: Sequence[TimedRun], axis: ValueAxis) -> ReleaseTimes:
    """Compute the median, worst time and failure rate of one release, and draw its strip chart."""
    decided = [one.verdict for one in runs if one.verdict in ("pass", "fail")]
    spans = [TimeInterval(one.lo, one.hi) for one in runs if one.lo is not None]
    failed = decided.count("fail")
    first, last = format_day(runs[-1].at), format_day(runs[0].at)
    return ReleaseTimes(
        release=name,
        when=first if first == last else f"{first} to {last}",
        runs=len(decided),
        median=_format_median(spans),
        worst=_format_worst(spans),
        failing=format_failure_rate(failed, len(decided)) if decided else "no run passed or failed",
        drawing=_draw_strip_chart(name, runs, spans, axis),
    )


def _median_bounds(spans: Sequence[TimeInterval]) -> tuple[float, float]:
    """Return the lower and the upper bound of the median of the time intervals."""
    return interval_median(spans, upper=False), interval_median(spans, upper=True)


def _format_median(spans: Sequence[TimeInterval]) -> str:
    """Format the median of the recovery times, or return "none measured" if there are none."""
    if not spans:
        return "none measured"
    return format_median_time(spans)


def _format_worst(spans: Sequence[TimeInterval]) -> str:
    """Format the slowest of the time intervals, or return "none measured" if there are none."""
    if not spans:
        return "none measured"
    slowest = max(spans, key=lambda one: (one.hi is None, one.lo if one.hi is None else one.hi))
    return format_measured_time(slowest.lo, slowest.hi)


def _draw_strip_chart(name: str, runs: Sequence[TimedRun], spans: Sequence[TimeInterval], axis: ValueAxis) -> Markup:
    """Draw the times of one release's runs as an SVG strip chart, with the limit and the median."""
    parts = [svg.horizontal_line(0, 100, y=_HEIGHT - 1, class_="grid")]
    for index, run in enumerate(runs[:_MAX_DRAWN_RUNS]):
        if run.lo is None:
            continue
        start = axis.at(run.lo / _SECOND)
        end = 100.0 if run.hi is None else axis.at(run.hi / _SECOND)
        y = _FAILED if run.verdict == "fail" else 2 + (index % _LANES) * _LANE
        css_class = f"mark {run.verdict} block thin"
        parts.append(svg.rect(start, max(end - start, 0.4), y=y, height=_LANE - 1, class_=css_class, title=run.words))
    limit = runs[0].limit
    if limit is not None:
        parts.append(svg.vertical_line(axis.at(limit / _SECOND), top=0, bottom=_HEIGHT, class_="due"))
    if spans:
        start, end = (axis.at(min(run / _SECOND, axis.high)) for run in _median_bounds(spans))
        parts.append(svg.rect(start, end - start, y=0, height=_HEIGHT - 1, class_="median"))
    label = f"{name}: median {_format_median(spans)}, worst {_format_worst(spans)}" + (
        f", limit {format_duration(limit)}" if limit is not None else ""
    )
    return svg.drawing(*parts, height=_HEIGHT, label=label, class_="strip")
