"""Groups failures that share a cause, and tracks in which clusters the cause still occurs.

A cause in many clusters is reported once. Passes in other clusters prove nothing about a cluster that fails. The only I/O is
queries to the history.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Final

from msgspec import structs

from meshkit_chaos.history.model import HistoryReader, PastScenario, ResultQuery
from meshkit_chaos.history.timeline import branch_of, branch_spellings
from meshkit_chaos.history.views.clusters import (
    cluster_of,
    group_by_cluster,
    is_same_fanout,
    is_single_fanout,
    restrict_to_cluster,
)
from meshkit_chaos.notify.decisions.branches import OTHER_BRANCHES
from meshkit_chaos.notify.decisions.causes import UNPROVEN_KINDS, Cause
from meshkit_chaos.notify.decisions.recurrence import (
    BRANCH_RESULT_LIMIT,
    INACTIVE_AFTER,
    TOTAL_RESULT_LIMIT,
    CauseHistory,
    Occurrence,
    apply_renames,
    clears_cause,
    count_clean_streak,
    has_cause,
    is_retry,
    merge_results,
)
from meshkit_chaos.verdict.failure_causes import is_cause
from meshkit_chaos.verdict.model import VerdictName

_FAILURE_LIMITS: Final = (10, 5000)
"""How many failures to read, first and at most. A cluster that still fails is nearly always among the newest few."""


def are_other_clusters_clean(
    history: HistoryReader, cause_history: CauseHistory, causes: Sequence[Cause], *, branch: str, streak: int
) -> bool:
    """Return whether recurring failures have also stopped in every other cluster in which they occurred.

    A cluster qualifies if its newest ``streak`` results on ``branch`` are free of ``causes``, or if it no longer runs the
    scenario.
    """
    for cause in causes:
        queries = _build_queries(cause_history, cause, branch)
        for cluster in (one for query in queries for one in _find_affected_clusters(history, cause_history, cause, query)):
            found = merge_results(*(history.results(restrict_to_cluster(cluster, query)) for query in queries))
            series = tuple(
                one
                for one in apply_renames(found, cause_history.renames)
                if one.environment_class == cause.environment_class and not cause_history.jobs.is_misplaced_pass(one)
            )
            if not series or _is_gone(cluster, series, cause_history):
                continue
            by_scenario = {(cause.scenario, cause.environment_class): series}
            if count_clean_streak(replace(cause_history, line=by_scenario, every=by_scenario), [cause], branch) < streak:
                return False
    return True


def _is_gone(cluster: str, series: Sequence[PastScenario], past: CauseHistory) -> bool:
    """Return whether a cluster that the project does not list has stopped running, or was created for a single run."""
    is_inactive = series[0].at < past.invocation.at - INACTIVE_AFTER.ns
    return cluster not in past.jobs.clusters and (is_inactive or (not past.cluster and is_single_fanout(series)))


def are_other_environments_clean(
    history: HistoryReader, past: CauseHistory, causes: Sequence[Cause], *, branch: str, streak: int, since: int
) -> bool:
    """Return whether failures that share a thread have stopped in every listed environment in which they occurred.

    ``since`` is the time of the thread's first failure, in wall-clock ns.
    """
    others = set(past.jobs.environments) - {past.environment}
    for cause in causes if others else ():
        queries = (
            structs.replace(one, environment_class=cause.environment_class, newest=_FAILURE_LIMITS[-1])
            for one in _build_queries(past, cause, branch)
        )
        found = apply_renames(merge_results(*map(history.results, queries)), past.renames)
        failures = (one for one in found if one.at >= since and has_cause(one, cause))
        for environment in others & {past.jobs.job_of(one).environment for one in failures}:
            series = tuple(one for one in found if past.jobs.job_of(one).environment == environment)
            by_scenario = {(cause.scenario, cause.environment_class): series}
            if count_clean_streak(replace(past, line=by_scenario, every=by_scenario), [cause], branch) < streak:
                return False
    return True


def _build_queries(past: CauseHistory, cause: Cause, branch: str) -> list[ResultQuery]:
    """Return the queries for a failing scenario's newest results, one for each spelling of the branch."""
    labels = branch_spellings(branch) if branch not in ("", OTHER_BRANCHES) else ()
    subjects = [{"branch": label} for label in labels] or [{}]
    names = (cause.scenario, *(was for was, now in past.renames.items() if now == cause.scenario))
    return [ResultQuery(scenarios=names, subject=subject, newest=BRANCH_RESULT_LIMIT) for subject in subjects]


def _find_affected_clusters(
    history: HistoryReader, cause_history: CauseHistory, cause: Cause, query: ResultQuery
) -> Iterator[str]:
    """Yield the clusters, other than the current invocation's, in which a recurring failure occurred, newest first."""
    verdicts: tuple[VerdictName, ...] = ("inconclusive", "invalid", "not-run") if cause.kind in UNPROVEN_KINDS else ("fail",)
    seen = {"", cluster_of(cause_history.invocation)}
    for newest in _FAILURE_LIMITS:
        failures = history.results(
            structs.replace(query, environment_class=cause.environment_class, verdicts=verdicts, newest=newest)
        )
        for result in apply_renames(failures, cause_history.renames):
            if cause_history.jobs.job_of(result).environment in cause_history.scope[1:]:
                continue
            if cluster_of(result) not in seen and has_cause(result, cause):
                seen.add(cluster_of(result))
                yield cluster_of(result)
        if len(failures) < newest or not any(map(cluster_of, failures)):
            return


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


# Grouping of failures that share a cause into storms, each of which is reported in a single message and ticket.
#
# Missed objectives share a cause if the same indicator measured them. Results without a verdict do if they are of the same
# kind, because they usually come from the environment. A module is only a label, so it groups nothing.


@dataclass(frozen=True, slots=True)
class Storm:
    """A group of related failures that is reported in one message. ``cause`` stands for all ``occurrences``."""

    cause: Cause
    occurrences: tuple[Occurrence, ...]


def group_into_storms(occurrences: Sequence[Occurrence], *, storm_at: int) -> tuple[tuple[Storm, ...], tuple[Occurrence, ...]]:
    """Return the groups of at least ``storm_at`` failures that share a cause, and the failures that are reported alone."""
    groups: dict[Cause, list[Occurrence]] = {}
    for occurrence in sorted(occurrences, key=lambda one: one.cause.words):
        groups.setdefault(_shared_cause(occurrence), []).append(occurrence)
    storms = {cause: Storm(cause, tuple(group)) for cause, group in groups.items() if cause.storm and len(group) >= storm_at}
    return tuple(storms.values()), tuple(one for cause, group in groups.items() if cause not in storms for one in group)


def belongs_to_storm(occurrence: Occurrence, storm: Cause) -> bool:
    """Return whether a failure has the cause that an existing group of failures shares."""
    return _shared_cause(occurrence) == storm


def _shared_cause(occurrence: Occurrence) -> Cause:
    """Return the cause of the storm that a failure would belong to. Its ``shared`` is empty if there can be none."""
    cause = occurrence.cause
    if cause.kind in UNPROVEN_KINDS:
        shared = f"environment {cause.environment_class}".rstrip()
    elif is_cause(cause.objective):
        shared = f"cause {cause.objective}"
    else:
        measured = (one for run in occurrence.result.runs for one in run.objectives if one.name == cause.objective)
        shared = next((f"indicator {one.indicator}" for one in measured if one.indicator), "")
    return Cause(kind=cause.kind, environment_class=cause.environment_class, shared=shared)
