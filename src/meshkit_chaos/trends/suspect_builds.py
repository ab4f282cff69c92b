"""Determines which builds are suspects for a failure, so that every page names the same ones.

A lasting change takes precedence, because a single pass between two failures may be luck. Without one, the explanation is
whatever changed between the last pass and the first failure after it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol, TypeVar

from msgspec import Struct

from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_series, deciding_result
from meshkit_chaos.history.setting_changes_between_results import describe_other_changes
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.trends.display_formats import format_day
from meshkit_chaos.trends.lasting_change_summaries import (
    LastingChange,
    describe_no_suspect,
    describe_suspects,
    find_lasting_changes,
    runs_oldest_first,
)
from meshkit_chaos.trends.results_by_branch import branch_of


class HasVerdict(Protocol):
    """Any object that has a verdict."""

    @property
    def verdict(self) -> VerdictName: ...


SCENARIO_RESULTS: Final = 90
"""The number of newest results per scenario that pages read.

All pages share it, so that they name the same suspects.
"""
Result = TypeVar("Result", bound=HasVerdict)


class FailureExplanation(Struct, frozen=True, kw_only=True):
    """The likely origin of a scenario's failure, as text for the dashboard.

    ``suspicion`` names the builds that may have introduced it, ``change`` describes what changed and when, and ``compare``
    links to the commits.
    """

    suspicion: str
    change: str
    compare: str


def find_failure_streak(result: Result, results: Sequence[Result]) -> tuple[Result, Result | None, int]:
    """Return the first bad result since the last pass, that pass, and the number of bad results since it.

    ``results`` is sorted newest first and contains ``result``, the one to explain. If ``result`` is a failure, only failures
    count as bad.
    """
    bad, count = result, 0
    for earlier in results[results.index(result) :]:
        if earlier.verdict == "pass":
            return bad, earlier, count
        if result.verdict != "fail" or earlier.verdict == "fail":
            bad, count = earlier, count + 1
    return bad, None, count


def find_suspect_range(result: PastScenario, results: Sequence[PastScenario]) -> tuple[PastScenario, PastScenario | None]:
    """Return the first bad and the last good result. An earlier run of uncommitted work shows nothing about its commit."""
    bad, good, _ = find_failure_streak(result, [one for one in results if one == result or not one.context.is_experiment])
    return bad, good


def explain_failure(results: Sequence[PastScenario], *, branch: str, compare: str = "") -> FailureExplanation | None:
    """Return the likely cause of a scenario's failure on a branch, or None if nothing explains it.

    ``results`` belong to one scenario and are sorted newest first.
    """
    on_branch = [one for one in results if one.counts and branch_of(one.subject) == branch]
    failed = deciding_result(on_branch)
    if failed is None or failed.verdict != "fail":
        return None
    change = find_explaining_change(find_lasting_changes(runs_oldest_first(results), compare=compare).shifts, failed)
    if change is not None:
        return FailureExplanation(suspicion=describe_suspects(change), change=change.sentence, compare=change.compare)
    return _explain_by_setting(failed, cluster_series(failed, on_branch))


def _explain_by_setting(failed: PastScenario, results: Sequence[PastScenario]) -> FailureExplanation | None:
    """Attribute a failure to something other than the build that changed since the last pass, if anything did.

    A single failure cannot show a lasting change, but a changed setting is a known fact.
    """
    bad, good = find_suspect_range(failed, results)
    if good is None:
        return None
    changed = describe_other_changes(good, bad, earlier=next(iter(results[results.index(good) + 1 :]), None))
    period = f"last passed on {format_day(good.at)}, first failed on {format_day(bad.at)}"
    return FailureExplanation(suspicion=describe_no_suspect(changed), change=period, compare="") if changed else None


def find_explaining_change(changes: Sequence[LastingChange], failed: PastScenario) -> LastingChange | None:
    """Return the lasting change for the worse that explains a failure, or None.

    A change in the failure rate takes precedence over a change in the time of a failed objective.
    """
    on_branch = [one for one in changes if one.branch == branch_of(failed.subject)]
    missed = {objective.name for run in failed.runs for objective in run.objectives if objective.verdict == "fail"}
    for objective in ("", *sorted(missed)):
        newest = next((one for one in on_branch if one.objective == objective), None)
        if newest is not None and newest.up:
            return newest
    return None
