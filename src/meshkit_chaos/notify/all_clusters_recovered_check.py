"""The check that a failure cause has recovered in every cluster and environment in which it occurred.

A cause in many clusters is reported once. Passes in other clusters prove nothing about a cluster that fails. The only I/O is
queries to the history.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.history.data_model import HistoryReader, PastScenario, ResultQuery
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of, is_single_fanout, restrict_to_cluster
from meshkit_chaos.history.timeline import branch_spellings
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.notify.failure_branch_grouping import OTHER_BRANCHES
from meshkit_chaos.notify.failure_signature import UNPROVEN_KINDS, Cause
from meshkit_chaos.notify.recurring_failure_history import (
    BRANCH_RESULT_LIMIT,
    INACTIVE_AFTER,
    CauseHistory,
    apply_renames,
    count_clean_streak,
    has_cause,
    merge_results,
)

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
