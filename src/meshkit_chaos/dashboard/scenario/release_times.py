"""The times of an objective in each release: a strip chart, the median, the worst time and the failure rate.

All charts have the same scale. Failed runs have their own lane at the bottom, so that colour is not the only cue. A time
without an upper bound extends to the right edge.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.dashboard.changes.lasting_changes import RunOfResult
from meshkit_chaos.dashboard.scenario.trend import TimedRun
from meshkit_chaos.dashboard.shared.wording import day, failure_rate, median_time
from meshkit_chaos.gate.exact_tests import Span, median
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.judge.phrases import say, say_time
from meshkit_chaos.report import svg
from meshkit_chaos.report.axis import ValueAxis, nice_step, nice_ticks, tick_label, value_axis

KEYS: Final = ("version", "branch")
MAX_RELEASES: Final = 6
"""The number of newest releases that are shown."""
_DRAWN: Final = 120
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


def key_of_releases(results: Sequence[PastScenario], policy: Policy | None) -> str:
    """Return the subject key that identifies releases: the policy's key, or else ``version`` or ``branch``.

    Only a key that some result has is chosen. Return an empty string if there is none.
    """
    wanted = policy.regression.baseline.releases_by if policy is not None and policy.regression is not None else ""
    return next((key for key in (wanted, *KEYS) if key and any(key in one.subject for one in results)), "")


def release_names(runs: Sequence[RunOfResult], key: str) -> dict[str, str]:
    """Map each invocation whose subject contains ``key`` to the name of its release."""
    return {result.invocation: result.subject[key] for result, _ in runs if key in result.subject}


def release_times(times: Sequence[TimedRun], *, along: Sequence[TimedRun] = ()) -> tuple[ReleaseTimes, ...]:
    """Summarize the times of each release, newest release first. ``times`` must be sorted oldest first.

    ``scale_times`` holds all times that share the scale of the charts.
    """
    grouped: dict[str, list[TimedRun]] = {}
    for one in reversed(times):
        if one.counts and one.release:
            grouped.setdefault(one.release, []).append(one)
    axis = _axis(along or times)
    return tuple(_strip(name, ones, axis) for name, ones in list(grouped.items())[:MAX_RELEASES])


def scale(times: Sequence[TimedRun]) -> Markup:
    """Draw the labelled time axis that appears below the strip charts."""
    axis = _axis(times)
    step = nice_step(axis.high, wanted=5)
    ticks = [
        svg.text(
            f"{tick_label(value, step)} s",
            x=axis.at(value),
            y=12,
            anchor="start" if value == 0 else "middle",
            class_="tick" if index % 2 == 0 else "tick minor",
        )
        for index, value in enumerate(nice_ticks(0, axis.high * 0.97, wanted=5))
    ]
    return svg.drawing(*ticks, height=16.0, label="seconds", class_="strip")


def _axis(times: Sequence[TimedRun]) -> ValueAxis:
    """Build the horizontal axis that the strip charts share, which maps seconds to a percentage of the width."""
    ends = [end / _SECOND for one in times for end in (one.lo, one.hi, one.limit) if end is not None]
    return ValueAxis(low=0.0, high=value_axis((0.0, *ends), top=0, bottom=1).high, top=100.0, bottom=0.0)


def _strip(name: str, ones: Sequence[TimedRun], axis: ValueAxis) -> ReleaseTimes:
    """Compute the median, worst time and failure rate of one release, and draw its strip chart."""
    decided = [one.verdict for one in ones if one.verdict in ("pass", "fail")]
    spans = [Span(one.lo, one.hi) for one in ones if one.lo is not None]
    failed = decided.count("fail")
    first, last = day(ones[-1].at), day(ones[0].at)
    return ReleaseTimes(
        release=name,
        when=first if first == last else f"{first} to {last}",
        runs=len(decided),
        median=_median(spans),
        worst=_worst(spans),
        failing=failure_rate(failed, len(decided)) if decided else "no run passed or failed",
        drawing=_drawing(name, ones, spans, axis),
    )


def _middle(spans: Sequence[Span]) -> tuple[float, float]:
    """Return the lower and the upper bound of the median of the time intervals."""
    return median(spans, upper=False), median(spans, upper=True)


def _median(spans: Sequence[Span]) -> str:
    if not spans:
        return "none measured"
    return median_time(spans)


def _worst(spans: Sequence[Span]) -> str:
    """Format the slowest of the time intervals, or return "none measured" if there are none."""
    if not spans:
        return "none measured"
    slowest = max(spans, key=lambda one: (one.hi is None, one.lo if one.hi is None else one.hi))
    return say_time(slowest.lo, slowest.hi)


def _drawing(name: str, ones: Sequence[TimedRun], spans: Sequence[Span], axis: ValueAxis) -> Markup:
    """Draw the times of one release's runs as an SVG strip chart, with the limit and the median."""
    parts = [svg.horizontal(0, 100, y=_HEIGHT - 1, class_="grid")]
    for index, one in enumerate(ones[:_DRAWN]):
        if one.lo is None:
            continue
        start = axis.at(one.lo / _SECOND)
        end = 100.0 if one.hi is None else axis.at(one.hi / _SECOND)
        y = _FAILED if one.verdict == "fail" else 2 + (index % _LANES) * _LANE
        shown = f"mark {one.verdict} block thin"
        parts.append(svg.rect(start, max(end - start, 0.4), y=y, height=_LANE - 1, class_=shown, title=one.words))
    limit = ones[0].limit
    if limit is not None:
        parts.append(svg.vertical(axis.at(limit / _SECOND), top=0, bottom=_HEIGHT, class_="due"))
    if spans:
        start, end = (axis.at(min(one / _SECOND, axis.high)) for one in _middle(spans))
        parts.append(svg.rect(start, end - start, y=0, height=_HEIGHT - 1, class_="median"))
    label = f"{name}: median {_median(spans)}, worst {_worst(spans)}" + (f", limit {say(limit)}" if limit is not None else "")
    return svg.drawing(*parts, height=_HEIGHT, label=label, class_="strip")
