"""Finds and describes the lasting changes of a scenario: what changed, when, and which builds are suspects.

The input is the scenario's runs, oldest first. Changes are detected in the times of each objective and in the failure rate. A
run that never converged counts as a failure, but has no time. Runs that were marked invalid or have no evidence are ignored.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from math import ceil, comb, log
from statistics import median_low
from typing import Final, Literal, NamedTuple

from msgspec import Struct

from meshkit_chaos.dashboard.changes.change_points import (
    FALSE_ALARMS,
    LEAST_SIDE,
    ChangePoint,
    changes_of_failures,
    changes_of_times,
)
from meshkit_chaos.dashboard.shared.branches import branch_of, branch_words
from meshkit_chaos.dashboard.shared.wording import build_name, compare_link, day, median_time, minute
from meshkit_chaos.gate.exact_tests import Span, median
from meshkit_chaos.history.besides import besides
from meshkit_chaos.history.model import PastRun, PastScenario
from meshkit_chaos.history.striking import CHOSEN, window_of
from meshkit_chaos.judge.phrases import counted, listed, say, say_share

_BAD: Final = 0.25
"""The share of injection offsets at which the example failure occurs."""
_ENOUGH: Final = 0.95

_NEWS: Final = 0.05
"""The smallest relative change of the median that is shown."""
_CREEP: Final = 3
"""The number of changes in the same direction from which they are shown as one gradual drift."""


class RunOfResult(NamedTuple):
    """A run together with the scenario result that it belongs to."""

    result: PastScenario
    run: PastRun


class LastingChange(Struct, frozen=True, kw_only=True):
    """A lasting change or gradual drift in a scenario's times or failure rate on one branch.

    ``objective`` names the objective whose times changed, and is empty for a change in the failure rate. ``marks`` holds the
    first run after each step, with a label, and ``since`` is the day of the first step.

    ``last`` and ``first`` describe the builds just before and just after the change, and ``between`` holds their invocations.
    ``builds`` lists the suspects in order, and ``compare`` links to a comparison of the commits. ``besides`` describes what
    else changed at the same time, in which case no build is a suspect.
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


def runs_in_order(results: Sequence[PastScenario]) -> tuple[RunOfResult, ...]:
    """Return the runs of the results, oldest first. ``results`` must be sorted newest first."""
    return tuple(RunOfResult(result, run) for result in reversed(results) for run in result.runs)


def lasting_changes(runs: Sequence[RunOfResult], *, compare: str = "") -> LastingChanges:
    """Find the lasting changes in a scenario's recovery times and failure rate.

    ``compare`` is a URL template with ``{last}`` and ``{first}`` for two commits, or empty for no link.

    Each branch is a separate series, because mixing runs could imitate or hide a change. Runs with another injection window are
    also a separate series, because they may hit offsets that were never tried before.
    """
    judged = [one for one in runs if one.run.verdict in ("pass", "fail") and not one.run.invalidated]
    held: dict[tuple[str, int], list[RunOfResult]] = {}
    for one in judged:
        held.setdefault((branch_of(one.result.subject), window_of(one.run)), []).append(one)
    several = len({branch for branch, _ in held}) > 1
    series = [(branch_words(ones[0].result.subject) if several else "", ones) for ones in held.values()]
    names = [_timed_objectives(ones) for _, ones in series]
    level = FALSE_ALARMS / max(1, sum(len(several) + 1 for several in names))
    found: list[LastingChange] = []
    for (branch, ones), objectives in zip(series, names, strict=True):
        for name in objectives:
            found += _of_times(ones, name, branch=branch, level=level, compare=compare)
        found += _of_failures(ones, branch=branch, level=level, compare=compare)
    leading = _leading(series)
    return LastingChanges(
        shifts=tuple(sorted(found, key=lambda one: (one.since, one.objective), reverse=True)),
        quiet=_quiet(*leading, level),
        unseen=missed_moments((one.result.invocation, one.run) for one in leading[1]),
    )


def _leading(series: Sequence[tuple[str, list[RunOfResult]]]) -> tuple[str, list[RunOfResult]]:
    """Return the series of runs that the page mentions if nothing changed.

    This is the series of the branch with the most runs, in its newest injection window.
    """
    runs = Counter[str]()
    for branch, ones in series:
        runs[branch] += len(ones)

    def weight(one: tuple[str, list[RunOfResult]]) -> tuple[int, bool, int]:
        """Return a sort key that prefers the branch with the most runs, then unforced offsets, then newer runs."""
        newest = one[1][-1]
        return runs[one[0]], window_of(newest.run) != CHOSEN, newest.result.at

    return max(series, key=weight, default=("", []))


def _timed_objectives(ones: Sequence[RunOfResult]) -> tuple[str, ...]:
    """Return the names of the objectives that have at least one measured time."""
    return tuple(dict.fromkeys(objective.name for one in ones for objective in one.run.objectives if objective.lo is not None))


def _quiet(branch: str, series: Sequence[RunOfResult], level: float) -> str:
    """Describe a series without a detected change, noting if it has too few runs to detect one."""
    over = f" with an injection window of {say(window)}" if series and (window := window_of(series[0].run)) > 0 else ""
    runs = f"{counted(len(series), 'run')}{f' on {branch}' if branch else ''}"
    places = max(1, len(series) - 2 * LEAST_SIDE + 1)
    if len(series) < 2 * LEAST_SIDE or 2 * places / comb(len(series), len(series) // 2) > level / 2:
        return f"{runs} with measurements{over}: too few to detect a change"
    return f"no lasting change in recovery time or failure rate in {runs}{over}"


def _of_times(series: Sequence[RunOfResult], name: str, *, branch: str, level: float, compare: str) -> Iterator[LastingChange]:
    """Yield the lasting changes in the times of the objective ``name``, merging repeated steps into one drift."""
    timed = [
        (one, Span(objective.lo, objective.hi))
        for one in series
        for objective in one.run.objectives
        if objective.name == name and objective.lo is not None and objective.hi is not None
    ]
    ones, spans = [one for one, _ in timed], [span for _, span in timed]
    found = [
        change
        for change in changes_of_times(spans, places=_places(ones), level=level)
        if _is_news(spans[change.start : change.at], spans[change.at : change.end])
    ]
    for up, group in groupby(found, key=lambda change: change.up):
        row = list(group)
        for several in [row] if len(row) >= _CREEP else [[one] for one in row]:
            first, last = several[0], several[-1]
            before, after = median_time(spans[first.start : first.at]), median_time(spans[last.at : last.end])
            since = day(ones[first.at].result.at)
            if len(several) > 1:
                said = (
                    f"has {'increased' if up else 'decreased'} in {len(several)} steps since {since}, from {before} to {after}"
                )
            else:
                said = f"has taken {after} since {since}, previously {before}"
            marks = tuple((ones[one.at].run.run, median_time(spans[one.at : one.end])) for one in several)
            yield _shift(several, ones, objective=name, sentence=f"{name} {said}{_on(branch)}", marks=marks, compare=compare)


def _of_failures(series: Sequence[RunOfResult], *, branch: str, level: float, compare: str) -> Iterator[LastingChange]:
    """Yield the lasting changes in the failure rate of a series of runs."""
    failed = [one.run.verdict == "fail" for one in series]
    sharp = any(window_of(one.run) > 0 for one in series)  # the exact test applies only to runs with an injection window
    for change in changes_of_failures(failed, places=_places(series), level=level, sharp=sharp):
        before, after = failed[change.start : change.at], failed[change.at : change.end]
        said = f"has failed {_share(after)} since {day(series[change.at].result.at)}, previously {_share(before)}{_on(branch)}"
        marks = ((series[change.at].run.run, f"fails {_share(after)}"),)
        yield _shift([change], series, objective="", sentence=said, marks=marks, compare=compare)


def _on(branch: str) -> str:
    """Return the sentence ending ", on BRANCH", or an empty string if ``branch`` is empty."""
    return f", on {branch}" if branch else ""


def _places(ones: Sequence[RunOfResult]) -> list[int]:
    """Return the indexes at which a new invocation starts, which are the only positions where a change may occur.

    The runs of one invocation test the same build.
    """
    return [index for index in range(1, len(ones)) if ones[index].result.invocation != ones[index - 1].result.invocation]


def _is_news(before: Sequence[Span], after: Sequence[Span]) -> bool:
    """Return whether the median time changed enough to be shown."""
    old, new = _middle(before), _middle(after)
    return abs(new - old) >= _NEWS * old


def _middle(spans: Sequence[Span]) -> float:
    """Return the midpoint between the lower and the upper bound of the median time."""
    return (median(spans, upper=False) + median(spans, upper=True)) / 2


def _share(failed: Sequence[bool]) -> str:
    """Format the number of failed runs as "3 in 10"."""
    return f"{sum(failed)} in {len(failed)}"


def _shift(
    several: Sequence[ChangePoint],
    ones: Sequence[RunOfResult],
    *,
    objective: str,
    sentence: str,
    marks: tuple[tuple[str, str], ...],
    compare: str,
) -> LastingChange:
    """Build a lasting change, with its suspect builds, from one change point or from the steps of a drift."""
    first, last = several[0], several[-1]
    after = ones[last.latest].result
    before = ones[first.earliest - 1].result
    creeps = len(several) > 1
    earlier = ones[first.earliest - 2].result if first.earliest > 1 else None
    changed = () if creeps else besides(before, after, earlier=earlier)
    suspected = () if creeps else tuple(dict.fromkeys(_build(one) for one in ones[first.earliest : first.latest + 1]))
    return LastingChange(
        objective=objective,
        branch=branch_of(after.subject),
        up=first.up,
        sentence=sentence,
        where=f"last run before: {_place(before)}; first run after: {_place(after)}",
        last=_place(before),
        first=_place(after),
        builds=suspected,
        compare="" if changed else compare_link(compare, before.subject.get("commit", ""), after.subject.get("commit", "")),
        since=day(ones[first.at].result.at),
        marks=marks,
        besides=changed,
        between=(before.invocation, after.invocation),
    )


def _build(one: RunOfResult) -> str:
    """Return the name of the build that a run tested, or a description by date if it has no name."""
    return build_name(one.result.subject) or f"the build of {day(one.result.at)}"


def _place(result: PastScenario) -> str:
    """Format the start time of a result, followed by its build name if it has one."""
    name = build_name(result.subject)
    return f"{minute(result.at)}" + (f" ({name})" if name else "")


def no_build_suspected(changed: Sequence[str]) -> str:
    """Return a sentence that lists what changed besides the build, and states that no build is a suspect."""
    return f"no suspect build: {listed(changed)} changed at the same time"


def suspected_builds(shift: LastingChange) -> str:
    """Return a sentence that names the suspect builds of a change. A gradual drift has none."""
    if shift.besides:
        return no_build_suspected(shift.besides)
    if not shift.builds:
        return "no single suspect build: the cause is a change between those two runs"
    if len(shift.builds) == 1:
        return f"suspect: the changes in {shift.builds[0]}"
    return f"suspect: one of {counted(len(shift.builds), 'build')} ({listed(shift.builds)})"


def missed_moments(runs: Iterable[tuple[str, PastRun]]) -> str:
    """Return a warning that the runs try too few injection offsets to catch timing-dependent failures.

    ``runs`` holds pairs of an invocation id and a run. The result is empty if nightly runs inject often enough.
    """
    struck = [(invocation, run) for invocation, run in runs if run.faults]
    if not struck:
        return ""
    if window_of(struck[-1][1]) <= 0:
        return (
            "All these runs injected right after the baseline, so at nearly the same point in the system's periodic cycles. "
            "Set `spread` to test other injection offsets too"
        )
    often = median_low(Counter(invocation for invocation, _ in struck).values())
    seen = 1 - (1 - _BAD) ** often
    if seen >= _ENOUGH:
        return ""
    needed = ceil(log(1 - _ENOUGH) / log(1 - _BAD))
    return (
        f"With {counted(often, 'injection')} per nightly run, a failure that occurs at one in four offsets is caught in only "
        f"{say_share(seen)} of nightly runs. With {needed} injections, it would be caught in {say_share(_ENOUGH)}"
    )
