"""Describes the lasting changes in a scenario's times and failure rate, and the builds that may have caused them.

The input is the scenario's runs, oldest first. Changes are detected in the times of each objective and in the failure rate. A
run that never converged counts as a failure, but has no time. Runs that were marked invalid or have no evidence are ignored.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from math import ceil, comb, log
from statistics import median_low
from typing import Final, Literal, NamedTuple

from msgspec import Struct

from meshkit_chaos.base.formatting import format_count, format_duration, format_list, format_share
from meshkit_chaos.history.model import PastRun, PastScenario
from meshkit_chaos.history.timeline import branch_of
from meshkit_chaos.history.trends.change_points import (
    FALSE_ALARM_RATE,
    MIN_SEGMENT_RUNS,
    ChangePoint,
    find_failure_rate_changes,
    find_time_changes,
)
from meshkit_chaos.history.trends.formats import (
    build_compare_url,
    format_branch_name,
    format_build_name,
    format_day,
    format_median_time,
    format_minute,
)
from meshkit_chaos.history.trends.statistics import TimeInterval, interval_median
from meshkit_chaos.history.views.injection_windows import FIXED_OFFSET, injection_window
from meshkit_chaos.history.views.setting_changes import describe_other_changes

_EXAMPLE_FAILURE_SHARE: Final = 0.25
"""The share of injection offsets at which the example failure occurs."""
_TARGET_DETECTION_RATE: Final = 0.95

_MIN_MEDIAN_CHANGE: Final = 0.05
"""The smallest relative change of the median that is shown."""
_MIN_DRIFT_STEPS: Final = 3
"""The number of changes in the same direction from which they are shown as one gradual drift."""


class RunWithResult(NamedTuple):
    """A run together with the scenario result that it belongs to."""

    result: PastScenario
    run: PastRun


class LastingChange(Struct, frozen=True, kw_only=True):
    """A lasting change or gradual drift in a scenario's recovery times or failure rate on one branch.

    ``objective`` names the objective whose times changed, and is empty for a change in the failure rate. ``marks`` holds the
    first run after each step, with a label for the chart, and ``since`` is the day of the first step.

    ``last`` and ``first`` describe the builds just before and just after the change, and ``between`` holds their invocations.
    ``builds`` lists, in order, the builds that may have introduced the change, and ``compare`` links to a comparison of the
    commits. ``besides`` describes what else changed at the same time, in which case no build is blamed.
    """

    objective: str
    branch: str
    up: bool
    sentence: str
    where: str
    last: str
    first: str
    builds: tuple[str, ...]
    compare: str
    since: str
    marks: tuple[tuple[str, str], ...]
    besides: tuple[str, ...] = ()
    between: tuple[str, str] = ("", "")

    @property
    def is_drift(self) -> bool:
        return len(self.marks) > 1

    @property
    def kind(self) -> Literal["time", "failures"]:
        """Whether the change is in a recovery time or in the failure rate."""
        return "time" if self.objective else "failures"


class LastingChanges(Struct, frozen=True, kw_only=True):
    """All lasting changes of a scenario, newest first.

    ``quiet`` is the text to show if there are none, and ``unseen`` describes the failures that may have gone undetected.
    """

    shifts: tuple[LastingChange, ...]
    quiet: str
    unseen: str


def runs_oldest_first(results: Sequence[PastScenario]) -> tuple[RunWithResult, ...]:
    """Return the runs of the results, oldest first. ``results`` must be sorted newest first."""
    return tuple(RunWithResult(result, run) for result in reversed(results) for run in result.runs)


def find_lasting_changes(runs: Sequence[RunWithResult], *, compare: str = "") -> LastingChanges:
    """Find the lasting changes in a scenario's recovery times and failure rate.

    ``compare`` is a URL template with ``{last}`` and ``{first}`` for two commits, or empty for no link.

    Each branch is a separate series, because mixing runs could imitate or hide a change. Runs with another injection window are
    also a separate series, because they may hit offsets that were never tried before.
    """
    decided = [entry for entry in runs if entry.run.verdict in ("pass", "fail") and not entry.run.invalidated]
    decided = [entry for entry in decided if not entry.result.context.is_experiment]
    grouped: dict[tuple[str, int], list[RunWithResult]] = {}
    for entry in decided:
        grouped.setdefault((branch_of(entry.result), injection_window(entry.run)), []).append(entry)
    several = len({branch for branch, _ in grouped}) > 1
    series = [(format_branch_name(group[0].result.subject) if several else "", group) for group in grouped.values()]
    names = [_timed_objectives(group) for _, group in series]
    level = FALSE_ALARM_RATE / max(1, sum(len(several) + 1 for several in names))
    found: list[LastingChange] = []
    for (branch, group), objectives in zip(series, names, strict=True):
        times = [
            change
            for name in objectives
            for change in _recovery_time_changes(group, name, branch=branch, level=level, compare=compare)
        ]
        rates = _failure_rate_changes(group, branch=branch, level=level, compare=compare)
        found += (*times, *(change for change in rates if not _follows_from_drift(change, times, group)))
    leading = _main_series(series)
    return LastingChanges(
        shifts=tuple(sorted(found, key=lambda entry: (entry.since, entry.objective), reverse=True)),
        quiet=_describe_no_change(*leading, level),
        unseen=describe_untested_offsets((entry.result.invocation, entry.run) for entry in leading[1]),
    )


def _follows_from_drift(change: LastingChange, times: Iterable[LastingChange], runs: Sequence[RunWithResult]) -> bool:
    """Return whether more runs fail only because a time has drifted up to its limit. That build is no suspect."""
    drifting = {drift.objective for drift in times if drift.is_drift and drift.up and drift.since < change.since}
    since = (entry.run for entry in runs if format_day(entry.result.at) >= change.since)
    missed = {objective.name for run in since for objective in run.objectives if objective.verdict == "fail"}
    return change.up and bool(missed) and missed <= drifting


def _main_series(series: Sequence[tuple[str, list[RunWithResult]]]) -> tuple[str, list[RunWithResult]]:
    """Choose which series of a scenario's runs the dashboard describes when it reports that nothing changed.

    There is one series for each branch and injection window (the range of possible injection times). The choice is the newest
    series of the branch with the most runs.
    """
    runs = Counter[str]()
    for branch, group in series:
        runs[branch] += len(group)

    def priority(candidate: tuple[str, list[RunWithResult]]) -> tuple[int, bool, int]:
        """Return a sort key for a series of runs: most runs on its branch, then no fixed injection time, then newest."""
        newest = candidate[1][-1]
        return runs[candidate[0]], injection_window(newest.run) != FIXED_OFFSET, newest.result.at

    return max(series, key=priority, default=("", []))


def _timed_objectives(runs: Sequence[RunWithResult]) -> tuple[str, ...]:
    """Return the names of the objectives that have at least one measured time."""
    return tuple(dict.fromkeys(objective.name for one in runs for objective in one.run.objectives if objective.lo is not None))


def _describe_no_change(branch: str, series: Sequence[RunWithResult], level: float) -> str:
    """Describe a series without a detected change, noting if it has too few runs to detect one."""
    window_note = (
        f" with an injection window of {format_duration(window)}"
        if series and (window := injection_window(series[0].run)) > 0
        else ""
    )
    runs = f"{format_count(len(series), 'run')}{f' on {branch}' if branch else ''}"
    positions = max(1, len(series) - 2 * MIN_SEGMENT_RUNS + 1)
    if len(series) < 2 * MIN_SEGMENT_RUNS or 2 * positions / comb(len(series), len(series) // 2) > level / 2:
        return f"{runs} with measurements{window_note}: too few to detect a change"
    return f"no lasting change in recovery time or failure rate in {runs}{window_note}"


def _recovery_time_changes(
    series: Sequence[RunWithResult], name: str, *, branch: str, level: float, compare: str
) -> Iterator[LastingChange]:
    """Yield the lasting changes in the times of the objective ``name``, merging repeated steps into one drift."""
    timed = [
        (one, TimeInterval(objective.lo, objective.hi))
        for one in series
        for objective in one.run.objectives
        if objective.name == name and objective.lo is not None and objective.hi is not None
    ]
    runs, spans = [one for one, _ in timed], [span for _, span in timed]
    found = [
        change
        for change in find_time_changes(spans, positions=_invocation_boundaries(runs), level=level)
        if _is_notable_change(spans[change.start : change.at], spans[change.at : change.end])
    ]
    for _, group in groupby(found, key=lambda change: change.up):
        points = list(group)
        for steps in [points] if len(points) >= _MIN_DRIFT_STEPS else [[one] for one in points]:
            first, last = steps[0], steps[-1]
            before, after = format_median_time(spans[first.start : first.at]), format_median_time(spans[last.at : last.end])
            since = format_day(runs[first.at].result.at)
            if len(steps) > 1:
                description = f"has drifted from {before} to {after}, starting on {since} or earlier"
            else:
                description = f"has taken {after} since {since}, previously {before}"
            marks = tuple((runs[one.at].run.run, format_median_time(spans[one.at : one.end])) for one in steps)
            yield _build_lasting_change(
                steps,
                runs,
                objective=name,
                sentence=f"{name} {description}{_branch_suffix(branch)}",
                marks=marks,
                compare=compare,
            )


def _failure_rate_changes(
    series: Sequence[RunWithResult], *, branch: str, level: float, compare: str
) -> Iterator[LastingChange]:
    """Yield the lasting changes in the failure rate of a series of runs."""
    failed = [one.run.verdict == "fail" for one in series]
    exact = any(injection_window(one.run) > 0 for one in series)  # the exact test applies only to runs with an injection window
    for change in find_failure_rate_changes(failed, positions=_invocation_boundaries(series), level=level, exact=exact):
        before, after = failed[change.start : change.at], failed[change.at : change.end]
        description = (
            f"has failed {_format_failure_count(after)} runs since {format_day(series[change.at].result.at)}, previously "
            f"{_format_failure_count(before)}{_branch_suffix(branch)}"
        )
        marks = ((series[change.at].run.run, f"fails {_format_failure_count(after)}"),)
        yield _build_lasting_change([change], series, objective="", sentence=description, marks=marks, compare=compare)


def _branch_suffix(branch: str) -> str:
    """Return the sentence ending ", on BRANCH", or an empty string if ``branch`` is empty."""
    return f", on {branch}" if branch else ""


def _invocation_boundaries(runs: Sequence[RunWithResult]) -> list[int]:
    """Return the indexes at which a new invocation starts, which are the only positions where a change may occur.

    The runs of one invocation test the same build.
    """
    return [index for index in range(1, len(runs)) if runs[index].result.invocation != runs[index - 1].result.invocation]


def _is_notable_change(before: Sequence[TimeInterval], after: Sequence[TimeInterval]) -> bool:
    """Return whether the median time changed enough to be shown."""
    old, new = _median_midpoint(before), _median_midpoint(after)
    return abs(new - old) >= _MIN_MEDIAN_CHANGE * old


def _median_midpoint(spans: Sequence[TimeInterval]) -> float:
    """Return the midpoint between the lower and the upper bound of the median time."""
    return (interval_median(spans, upper=False) + interval_median(spans, upper=True)) / 2


def _format_failure_count(failed: Sequence[bool]) -> str:
    """Format the number of failed runs as "3 in 10"."""
    return f"{sum(failed)} in {len(failed)}"


def _build_lasting_change(
    points: Sequence[ChangePoint],
    runs: Sequence[RunWithResult],
    *,
    objective: str,
    sentence: str,
    marks: tuple[tuple[str, str], ...],
    compare: str,
) -> LastingChange:
    """Build the description of a lasting change in a scenario's results, with the builds that may have introduced it.

    ``points`` holds one change point, or the steps of a gradual drift. ``compare`` is a URL template for comparing two commits.
    """
    first, last = points[0], points[-1]
    after = runs[last.latest].result
    before = runs[first.earliest - 1].result
    is_drift = len(points) > 1
    earlier = runs[first.earliest - 2].result if first.earliest > 1 else None
    changed = () if is_drift else describe_other_changes(before, after, earlier=earlier)
    suspected = (
        () if is_drift else tuple(dict.fromkeys(_describe_build(one) for one in runs[first.earliest : first.latest + 1]))
    )
    return LastingChange(
        objective=objective,
        branch=branch_of(after),
        up=first.up,
        sentence=sentence,
        where=f"{len(points)} steps, the first by {_format_time_and_build(runs[first.latest].result)}"
        if is_drift
        else f"last run before: {_format_time_and_build(before)}; first run after: {_format_time_and_build(after)}",
        last=_format_time_and_build(before),
        first=_format_time_and_build(after),
        builds=suspected,
        compare=""
        if changed or is_drift
        else build_compare_url(compare, before.subject.get("commit", ""), after.subject.get("commit", "")),
        since=format_day(runs[first.at].result.at),
        marks=marks,
        besides=changed,
        between=(before.invocation, after.invocation),
    )


def _describe_build(entry: RunWithResult) -> str:
    """Return the name of the build that a run tested, or a description by date if it has no name."""
    return format_build_name(entry.result.subject) or f"the build of {format_day(entry.result.at)}"


def _format_time_and_build(result: PastScenario) -> str:
    """Format the start time of a result, followed by its build name if it has one."""
    name = format_build_name(result.subject)
    return f"{format_minute(result.at)}" + (f" ({name})" if name else "")


def describe_no_suspect(changed: Sequence[str]) -> str:
    """Return a sentence that blames no build for a change in results, because the listed settings changed at the same time."""
    return f"no suspect build: {format_list(changed)} changed at the same time"


def describe_suspects(change: LastingChange) -> str:
    """Return a sentence that names the builds that may have introduced a lasting change. A gradual drift has none."""
    if change.besides:
        return describe_no_suspect(change.besides)
    if not change.builds:
        return "a slow drift: no single build is to blame"
    if len(change.builds) == 1:
        return f"suspect: the changes in {change.builds[0]}"
    return f"suspect: one of {format_count(len(change.builds), 'build')} ({format_list(change.builds)})"


def describe_untested_offsets(runs: Iterable[tuple[str, PastRun]]) -> str:
    """Return a warning if the runs inject faults at too few different times to catch timing-dependent failures.

    ``runs`` holds pairs of an invocation id and a run. The result is empty if nightly runs try enough injection times.
    """
    injected = [(invocation, run) for invocation, run in runs if run.faults]
    if not injected:
        return ""
    if injection_window(injected[-1][1]) <= 0:
        return (
            "All these runs injected right after the baseline, so at nearly the same point in the system's periodic cycles. "
            "Set `spread` to test other injection offsets too"
        )
    per_night = median_low(Counter(invocation for invocation, _ in injected).values())
    detection_rate = 1 - (1 - _EXAMPLE_FAILURE_SHARE) ** per_night
    if detection_rate >= _TARGET_DETECTION_RATE:
        return ""
    needed = ceil(log(1 - _TARGET_DETECTION_RATE) / log(1 - _EXAMPLE_FAILURE_SHARE))
    return (
        f"With {format_count(per_night, 'injection')} per nightly run, a failure that occurs at one in four offsets is "
        "caught in only "
        f"{format_share(detection_rate)} of nightly runs. With {needed} injections, it would be caught in "
        f"{format_share(_TARGET_DETECTION_RATE)}"
    )


SCENARIO_RESULTS: Final = 90
"""The number of newest results per scenario that pages read.

All pages share it, so that they name the same suspects.
"""


def find_explaining_change(changes: Sequence[LastingChange], failed: PastScenario) -> LastingChange | None:
    """Return the lasting change for the worse that explains a failure, or None.

    A change in the failure rate takes precedence over a change in the time of a failed objective.
    """
    on_branch = [one for one in changes if one.branch == branch_of(failed)]
    missed = {objective.name for run in failed.runs for objective in run.objectives if objective.verdict == "fail"}
    for objective in ("", *sorted(missed)):
        newest = next((one for one in on_branch if one.objective == objective), None)
        if newest is not None and newest.up:
            return newest
    return None
