"""The search for a scenario's first bad result and last good result, going back from the build under test."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from operator import itemgetter

from meshkit_chaos.gate.decision_data_model import ItemCode, Sighting
from meshkit_chaos.gate.required_scenario_pass_rules import RequiredScenario, passed_without_override
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of, cluster_series


def find_streak_bounds(case: RequiredScenario, code: ItemCode) -> tuple[Sighting | None, Sighting | None]:
    """Return the result with which a scenario's current streak of bad results began, and the good result before it.

    Only results of the same environment and cluster count. The branch of the newest result is searched first, and all
    branches only if the scenario never passed there, so that runs of an old release neither end nor precede a streak. If a pass
    followed the failure, the streak that it ended is used. A regression or a weakened scenario has neither bound, because its
    runs passed. Commits that git shows not to be ancestors of the build are ignored.
    """
    if code in ("regression", "no-objective"):
        return None, None
    branch = case.newest.subject.get("branch") if case.newest is not None else case.branch
    failed = next((one for one in (*case.own, *case.trail) if one.verdict == "fail"), None)
    if code == "failed" and failed is not None and failed not in case.own and failed.context.is_experiment:
        return None, None  # uncommitted changes may be the cause, so no commit's streak explains the failure
    series = cluster_series(failed, (*case.later_runs, *case.trail)) if failed is not None and code == "failed" else case.trail
    if failed is not None and code == "failed" and not cluster_of(failed):
        others = {*map(case.environment_of, case.own), *(one.path for one in case.listed)} - {case.environment_of(failed)}
        series = tuple(one for one in series if case.environment_of(one) not in others)
    if code == "failed":
        series = tuple(one for one in series if one.verdict != "pass" or not one.context.is_experiment)
    trail = _order_by_commit(case, [one for one in series if one in case.own or _tested_ancestor(case, one)])
    own = _scan_streak(case, code, [one for one in trail if one.subject.get("branch") == branch])
    return own if branch and own[1] is not None else _scan_streak(case, code, trail)


def _tested_ancestor(case: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result may show how an earlier commit behaves. One that ran other code than its label does not."""
    if case.misplaced and case.subject.tested_by(result, "commit") and result.verdict == "pass":
        return False
    return not (result.context.edited_files or result.context.is_experiment) and case.subject.may_descend_from(result)


def _order_by_commit(case: RequiredScenario, results: Sequence[PastScenario]) -> list[PastScenario]:
    """Sort results by their commits, newest first, so that a late run of an old commit cannot interrupt a streak.

    Unless git has placed all commits, they are taken to be in the order of their first results.
    """
    distances = [0 if one in case.own else case.subject.distance(one) for one in results]
    if None not in distances:
        return [one for _, one in sorted(zip(distances, results, strict=True), key=itemgetter(0))]
    first_test = {one.subject.get("commit") or one.invocation: one.at for one in results}
    return sorted(results, key=lambda one: first_test[one.subject.get("commit") or one.invocation], reverse=True)


def _scan_streak(
    case: RequiredScenario, code: ItemCode, results: Iterable[PastScenario]
) -> tuple[Sighting | None, Sighting | None]:
    """Find where a scenario's streak of bad results began, in ``results`` that are ordered newest first.

    Returns the oldest bad result of the streak, and the good result before it. An undecided run of the good commit, such as an
    interrupted one, does not begin the streak of a later commit.
    """
    bad: list[PastScenario] = []
    for result in results:
        if not passed_without_override(case, result):
            bad += [result] if _has_failed(result) or code != "failed" else []
        elif bad or (code != "failed" and not (code == "missing" and result in case.own)):
            commit = result.subject.get("commit")
            bad = [one for one in bad if _has_failed(one) or one.subject.get("commit") != commit] or bad
            return _to_sighting(bad[-1]) if bad else None, _to_sighting(result)
    return _to_sighting(bad[-1]) if bad else None, None


def _has_failed(result: PastScenario) -> bool:
    return "fail" in (result.verdict, *result.objectives.values())


def _to_sighting(result: PastScenario) -> Sighting:
    """Return a short reference to a result: its invocation, time, verdict and subject."""
    return Sighting(invocation=result.invocation, at=result.at, verdict=result.verdict, subject=result.subject)
