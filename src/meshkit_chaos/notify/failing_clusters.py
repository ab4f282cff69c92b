"""The clusters in which a failure cause currently occurs, which every message about the cause counts and names."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import takewhile
from typing import Final

from meshkit_chaos.history.data_model import HistoryReader, PastScenario, ResultQuery
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of, group_by_cluster, is_same_fanout, restrict_to_cluster
from meshkit_chaos.history.timeline import branch_of
from meshkit_chaos.notify.failure_signature import Cause
from meshkit_chaos.notify.recurring_failure_history import (
    INACTIVE_AFTER,
    TOTAL_RESULT_LIMIT,
    CauseHistory,
    apply_renames,
    clears_cause,
    has_cause,
    is_retry,
)

_DAY_NS: Final = 24 * 3600 * 10**9


def find_cluster_failures(history: HistoryReader, past: CauseHistory, causes: Iterable[Cause]) -> list[PastScenario]:
    """Return each cluster's newest failure of each cause on the invocation's branch, unless a later run has cleared it.

    A cluster that has not reported yet in this nightly run keeps its last result, so the first job knows the failure's size.
    """
    found: list[PastScenario] = []
    for cause in dict.fromkeys(causes):
        for series in group_by_cluster(_load_recent_results(history, past, cause)).values():
            failure = next((one for one in series if one.verdict != "pass" and has_cause(one, cause)), None)
            if failure is not None and not _is_cleared(failure, series, cause):
                found.append(failure)
    return found


def load_earliest_cluster(history: HistoryReader, past: CauseHistory, cause: Cause) -> list[PastScenario]:
    """Return the results of the cluster that has been failing for longest, newest first, unless that is the invocation's."""
    by_cluster = group_by_cluster(_load_recent_results(history, past, cause)) if past.cluster else {}
    failing = {name: list(takewhile(lambda one: has_cause(one, cause), series)) for name, series in by_cluster.items()}
    name = min((name for name in failing if failing[name]), key=lambda name: failing[name][-1].at, default=past.cluster)
    if name == past.cluster:
        return []
    query = ResultQuery(scenarios=_build_query(past, {cause.scenario}).scenarios, newest=TOTAL_RESULT_LIMIT)
    results = apply_renames(history.results(restrict_to_cluster(name, query)), past.renames)
    return [failing[name][0], *(one for one in results if one.at < failing[name][0].at)]


def have_all_clusters_reported(history: HistoryReader, past: CauseHistory, causes: Iterable[Cause]) -> bool:
    """Return whether the project lists its clusters, and each has run these causes' scenarios in the invocation's pipeline."""
    query = _build_query(past, {cause.scenario for cause in causes})
    results = (one for one in history.results(query) if is_same_fanout(one, past.invocation))
    reported = {cluster_of(one) for one in results if branch_of(one) == branch_of(past.invocation)}
    return bool(past.jobs.clusters) and reported.issuperset(past.jobs.clusters)


def _is_cleared(failure: PastScenario, series: Sequence[PastScenario], cause: Cause) -> bool:
    later = takewhile(lambda one: one is not failure, series)
    return any(clears_cause(one, cause) and not is_retry(one, failure) for one in later)


def _load_recent_results(history: HistoryReader, past: CauseHistory, cause: Cause) -> list[PastScenario]:
    """Return the active clusters' results that would share a thread with the invocation's, newest first."""
    if not cluster_of(own := past.invocation):
        return []
    branch, tag = branch_of(own), own.subject.get("tag")
    return [
        one
        for one in apply_renames(history.results(_build_query(past, {cause.scenario})), past.renames)
        if cluster_of(one)
        and one.environment_class == cause.environment_class
        and branch_of(one) == branch
        and (branch or one.subject.get("tag") == tag)
        and (past.cluster or is_same_fanout(one, own))  # clusters that were created for an earlier run are gone
        and (not past.scope or past.jobs.job_of(one).environment == past.environment)
        and not one.is_experimental_pass
    ]


def _build_query(past: CauseHistory, scenarios: set[str]) -> ResultQuery:
    """Return the query for recent results. It starts at midnight, so that the jobs of one night can share its answer."""
    names = scenarios | {was for was, now in past.renames.items() if now in scenarios}
    return ResultQuery(scenarios=tuple(sorted(names)), since=(past.invocation.at - INACTIVE_AFTER.ns) // _DAY_NS * _DAY_NS)
