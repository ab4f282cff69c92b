"""Determines which builds are suspects for a failure, so that every page names the same ones.

A lasting change takes precedence, because a single pass between two failures may be luck. Without one, the explanation is
whatever changed between the last pass and the first failure after it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_series, deciding_result
from meshkit_chaos.history.setting_changes_between_results import describe_other_changes
from meshkit_chaos.history.timeline import AncestryCheck, branch_of, find_previous, find_streak, unknown_ancestry
from meshkit_chaos.trends.display_formats import format_day
from meshkit_chaos.trends.lasting_change_summaries import (
    LastingChange,
    describe_no_suspect,
    describe_suspects,
    find_lasting_changes,
    runs_oldest_first,
)

SCENARIO_RESULTS: Final = 90
"""The number of newest results per scenario that pages read.

All pages share it, so that they name the same suspects.
"""


class FailureExplanation(Struct, frozen=True, kw_only=True):
    """The likely origin of a scenario's failure, as text for the dashboard.

    ``suspicion`` names the builds that may have introduced it, ``change`` describes what changed and when, and ``compare``
    links to the commits.
    """

    suspicion: str
    change: str
    compare: str


def explain_failure(
    results: Sequence[PastScenario], *, branch: str, compare: str = "", is_ancestor: AncestryCheck = unknown_ancestry
) -> FailureExplanation | None:
    """Return the likely cause of a scenario's failure on a branch, or None if nothing explains it.

    ``results`` belong to one scenario and are sorted newest first.
    """
    on_branch = [one for one in results if one.counts and branch_of(one) == branch]
    failed = deciding_result(on_branch)
    if failed is None or failed.verdict != "fail":
        return None
    change = find_explaining_change(find_lasting_changes(runs_oldest_first(results), compare=compare).shifts, failed)
    if change is not None:
        return FailureExplanation(suspicion=describe_suspects(change), change=change.sentence, compare=change.compare)
    return _explain_by_setting(failed, cluster_series(failed, results), is_ancestor)


def _explain_by_setting(
    failed: PastScenario, results: Sequence[PastScenario], is_ancestor: AncestryCheck
) -> FailureExplanation | None:
    """Attribute a failure to something other than the build that changed since the last pass, if anything did.

    A single failure cannot show a lasting change, but a changed setting is a known fact.
    """
    streak = find_streak(failed, results, is_ancestor)
    bad, good = streak.first_bad, streak.last_good
    if good is None:
        return None
    changed = describe_other_changes(good, bad, earlier=find_previous(good, results))
    period = f"last passed on {format_day(good.at)}, first failed on {format_day(bad.at)}"
    return FailureExplanation(suspicion=describe_no_suspect(changed), change=period, compare="") if changed else None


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
