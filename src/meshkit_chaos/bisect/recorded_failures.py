"""Finds the inputs for a bisect search in the history: the good and bad commits, and the injection points.

The range runs from the last good to the first bad commit. If a lasting change explains the failure, the range is that of the
change, as the suspects on the scenario's page are.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.bisect.trials import InjectionPoint
from meshkit_chaos.history.model import HistoryReader, PastScenario, ResultQuery
from meshkit_chaos.history.timeline import MIN_HASH_LENGTH, branch_of, find_streak, in_commit_order, precedes
from meshkit_chaos.history.trends.changes import (
    SCENARIO_RESULTS,
    find_explaining_change,
    find_lasting_changes,
    runs_oldest_first,
)
from meshkit_chaos.history.views.clusters import cluster_of, is_single_fanout, restrict_to_cluster
from meshkit_chaos.history.views.setting_changes import describe_other_changes

AncestorLookup = Callable[[str], Sequence[str]]
"""A function that returns the hashes of a commit and its ancestors, nearest first, or nothing if git does not know it."""
_MAX_INJECTION_POINTS: Final = 3
_SEVERITIES: Final = ("low", "medium", "high", "critical")


class RecordedFailure(Struct, frozen=True, kw_only=True):
    """A scenario's newest failure in the history, with the inputs for a bisect search for its cause.

    ``failed`` is the failed result. ``good`` and ``bad`` are commits, and are empty if the history has none. ``aims`` holds the
    seeds and injection times of failed runs, and ``window`` is the range of possible injection times in nanoseconds.
    ``current`` is true if no later pass has resolved the failure, and ``first`` if the failure is the newest
    result and directly followed a pass. ``besides`` lists what else changed.
    """

    failed: PastScenario
    good: str
    bad: str
    objective: str
    aims: tuple[InjectionPoint, ...]
    window: int
    current: bool
    first: bool
    besides: tuple[str, ...]


def find_recorded_failures(
    reader: HistoryReader,
    *,
    scenarios: Sequence[str],
    environment_class: str,
    branch: str | None,
    list_ancestors: AncestorLookup = lambda _: (),
) -> list[RecordedFailure]:
    """Return the newest failure of each scenario that has failed: those in the checkout's history first, then by severity.

    If ``branch`` is None, each scenario uses the branch of its newest failure.
    """
    subject = {"branch": branch} if branch else {}
    query = ResultQuery(environment_class=environment_class, subject=subject, newest=SCENARIO_RESULTS)
    found = [
        failure
        for name in scenarios
        if (failure := _analyze_failure(_load_results(reader, structs.replace(query, scenarios=(name,))), list_ancestors))
    ]
    places = _place_among_ancestors([failure.failed for failure in found], "HEAD", list_ancestors)
    return sorted(found, key=lambda one: (one.failed.subject["commit"] not in places, -_SEVERITIES.index(one.failed.severity)))


def _load_results(reader: HistoryReader, query: ResultQuery) -> list[PastScenario]:
    """Load the passed and failed results from the history that tested a commit, as input for a bisect search.

    If the cluster that failed last has earlier results, only that cluster's results are used.
    """
    failed = [
        result for result in reader.results(structs.replace(query, verdicts=("fail",))) if not result.context.is_experiment
    ]
    in_cluster = reader.results(restrict_to_cluster(cluster_of(failed[0]), query)) if failed and cluster_of(failed[0]) else ()
    results = reader.results(query) if is_single_fanout(in_cluster) else in_cluster
    decided = (result for result in results if result.verdict in ("pass", "fail"))
    return [result for result in decided if result.subject.get("commit") and not result.context.is_experiment]


def _analyze_failure(results: Sequence[PastScenario], list_ancestors: AncestorLookup) -> RecordedFailure | None:
    """Derive the inputs for a bisect search from the newest failure among a scenario's results (newest first).

    The inputs include the good and the bad commit. Return None if no result failed.
    """
    failed = next((result for result in results if result.verdict == "fail"), None)
    if failed is None:
        return None
    failed = _prefer_checked_out_failure(failed, results, list_ancestors)
    on_branch = [result for result in results if branch_of(result) == branch_of(failed)]
    unresolved = _find_unresolved_failure(on_branch, list_ancestors)
    failed = unresolved or failed
    good, bad = _find_range(failed, results, list_ancestors)
    since = [*(result for result in on_branch if result.at > bad.at), bad]
    runs = [run for result in since for run in result.runs if run.verdict == "fail"][::-1]
    missed = Counter(
        objective.name
        for run in bad.runs
        for objective in run.objectives
        if objective.verdict == "fail" and not objective.informational
    )
    return RecordedFailure(
        failed=failed,
        good=good.subject["commit"] if good else "",
        bad=bad.subject["commit"],
        objective=max(missed, key=missed.__getitem__, default=""),
        aims=tuple(dict.fromkeys(InjectionPoint(seed=run.seed, moment=run.moment or 0) for run in runs))[
            :_MAX_INJECTION_POINTS
        ],
        window=max((run.spread or 0 for run in runs), default=0),
        current=unresolved is not None,
        first=[result.verdict for result in on_branch[:2]] == ["fail", "pass"],
        besides=describe_other_changes(good, bad) if good else (),
    )


def _prefer_checked_out_failure(
    newest: PastScenario, results: Sequence[PastScenario], list_ancestors: AncestorLookup
) -> PastScenario:
    """Return the newest failure, unless the checkout contains a later commit whose failure on another branch is unresolved."""
    places = _place_among_ancestors(results, "HEAD", list_ancestors)
    failures = (result for result in results if result.verdict == "fail" and result.subject["commit"] in places)
    for branch in dict.fromkeys(branch_of(result) for result in failures):
        found = _find_unresolved_failure([result for result in results if branch_of(result) == branch], list_ancestors)
        if found and found.subject["commit"] in places and _is_older(newest, found.subject["commit"], list_ancestors):
            newest = found
    return newest


def _find_unresolved_failure(results: Sequence[PastScenario], list_ancestors: AncestorLookup) -> PastScenario | None:
    """Return the failure of the newest commit among those that no later pass has resolved, or None."""
    found = None
    for number, result in enumerate(results):
        later_passes = (past for past in results[:number] if past.verdict == "pass")
        if result.verdict != "fail" or any(_resolves(past, result, list_ancestors) for past in later_passes):
            continue
        if found is None or _is_older(found, result.subject["commit"], list_ancestors):
            found = result
    return found


def _resolves(passed: PastScenario, failed: PastScenario, list_ancestors: AncestorLookup) -> bool:
    """Return whether a later pass shows that a failure is over.

    A pass of an older commit does not. Nor does a pass on another line of commits, while the checkout has the failed commit.
    Otherwise that line may have replaced the failed one, as after a rebase.
    """
    commit = passed.subject["commit"]
    if _place_among_ancestors([failed], commit, list_ancestors) or not list_ancestors(commit):
        return True
    is_checked_out = _place_among_ancestors([failed], "HEAD", list_ancestors)
    return not (is_checked_out or _is_older(passed, failed.subject["commit"], list_ancestors))


def _is_older(result: PastScenario, commit: str, list_ancestors: AncestorLookup) -> bool:
    """Return whether git shows that a result tested a proper ancestor of a commit."""
    return any(_place_among_ancestors([result], commit, list_ancestors).values())


def _place_among_ancestors(results: Sequence[PastScenario], of: str, list_ancestors: AncestorLookup) -> dict[str, int]:
    """Return the place of each commit label that names the commit ``of``, which is 0, or one of its ancestors."""
    labels = {result.subject["commit"] for result in results}
    lengths = {len(label) for label in labels if len(label) >= MIN_HASH_LENGTH}
    ancestors = enumerate(list_ancestors(of))
    return {commit[:length]: place for place, commit in ancestors for length in lengths if commit[:length] in labels}


def _find_range(
    failed: PastScenario, results: Sequence[PastScenario], list_ancestors: AncestorLookup
) -> tuple[PastScenario | None, PastScenario]:
    """Return the last good result, if there is one, and the first bad one."""

    def is_ancestor(commit: str, other: str) -> bool:
        return any(ancestor.startswith(commit) for ancestor in list_ancestors(other)[1:])

    line = [
        result for result in results if branch_of(result) == branch_of(failed) and not precedes(failed, result, is_ancestor)
    ]
    line = in_commit_order(line, is_ancestor)
    change = find_explaining_change(find_lasting_changes(runs_oldest_first(line)).shifts, failed)
    if change is not None:
        # A rare failure has lucky passes after its cause. Times may change before the first failure, but a search needs one.
        invocations = [result.invocation for result in line]
        before, after = map(invocations.index, change.between)
        failed = next((result for result in line[after::-1] if result.verdict == "fail"), failed)
        results = [result for result in results if result.verdict == "fail" or result.invocation not in invocations[:before]]
    streak = find_streak(failed, results, is_ancestor)
    return streak.last_good, streak.first_bad
