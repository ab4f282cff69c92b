"""Analysis of a failure cause across results: when it started, how often it occurred, and whether it is gone.

The input is an invocation's results and a history. Results that users invalidated are ignored. The only I/O is a few queries to
the history.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import filterfalse, takewhile
from typing import Final

from msgspec import structs

from meshkit_chaos.history.model import HistoryReader, PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.timeline import (
    AncestryCheck,
    branch_of,
    find_previous,
    find_streak,
    is_same_build,
    precedes,
    short_branch,
    unknown_ancestry,
    without_older_builds,
)
from meshkit_chaos.history.views.clusters import cluster_of, is_throwaway_cluster
from meshkit_chaos.history.views.setting_changes import describe_other_changes
from meshkit_chaos.notify.decisions.branches import OTHER_BRANCHES, is_default_branch, is_release_branch, tracked_branch
from meshkit_chaos.notify.decisions.causes import UNPROVEN_KINDS, Cause, CauseKind
from meshkit_chaos.notify.decisions.jobs import NO_JOBS, ProjectJobs
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.failure_causes import is_cause

BRANCH_RESULT_LIMIT: Final = 40
"""The number of newest results to read for a scenario on one branch."""
TOTAL_RESULT_LIMIT: Final = 60
"""The number of newest results to read for a scenario across all branches."""
INACTIVE_AFTER: Final = Duration.parse("7d")
"""The time without a run after which a pull request counts as merged or abandoned, and a cluster as retired."""
_HALF_A_DAY_NS: Final = 12 * 3600 * 10**9


@dataclass(frozen=True, slots=True)
class Occurrence:
    """One occurrence of a recurring failure (``cause``) in a scenario result.

    ``streak``: the number of consecutive results, up to this one, that were neither a pass nor a fail.
    """

    cause: Cause
    result: PastScenario
    streak: int = 1

    def quiet(self, unproven_after: int) -> bool:
        """Return whether this occurrence gets no notification of its own yet.

        That is the case for a result that is neither a pass nor a fail, until ``unproven_after`` such results occur in a row.
        """
        return self.cause.kind in UNPROVEN_KINDS and self.streak < unproven_after


@dataclass(frozen=True, slots=True, kw_only=True)
class CauseHistory:
    """The results of one invocation, together with earlier and later results of the same scenarios.

    ``line`` holds the results on the invocation's branch, and ``every`` those on all branches. Both are keyed by scenario and
    environment class, newest first. ``kept``: the branches that have nightly runs. ``renames``: the current id for each former
    scenario id; results are stored under the current id. ``cluster``: the cluster that the results come from; empty if they
    come from all clusters. ``same_commit``: the failures of the invocation's commit on its branch, in any cluster.
    ``is_ancestor`` orders commits. ``environment``: where the invocation ran. If that is one of several environments in
    ``jobs``, all results come from there.
    """

    invocation: PastInvocation
    results: tuple[PastScenario, ...]
    nightly: dict[str, str]
    kept: frozenset[str]
    renames: dict[str, str]
    line: dict[tuple[str, str], tuple[PastScenario, ...]]
    every: dict[tuple[str, str], tuple[PastScenario, ...]]
    cluster: str = ""
    same_commit: tuple[PastScenario, ...] = ()
    is_ancestor: AncestryCheck = unknown_ancestry
    jobs: ProjectJobs = NO_JOBS
    environment: str = ""

    @property
    def scope(self) -> tuple[str, ...]:
        """The invocation's environment, then the project's others. Empty unless it is one of several listed ones."""
        return self.jobs.scope_of(self.environment)

    @property
    def environment_suffix(self) -> str:
        """The environment as a title names it, or "" if that is not needed."""
        return f" in {self.environment}" if self.scope else ""

    @property
    def branch(self) -> str:
        """The git branch under which this invocation's failures are reported, or ``OTHER_BRANCHES`` if it shares reports."""
        if _is_tag_build(self.invocation):
            return OTHER_BRANCHES
        return tracked_branch(self.invocation.subject.get("branch", ""), nightly=self.nightly, nightly_branches=self.kept)

    def evidence(self, cause: Cause, branch: str) -> tuple[PastScenario, ...]:
        """Return the results of a failing scenario that show whether the failure continues, newest first.

        These are the results on this invocation's branch, or on all branches if ``branch`` is the placeholder
        ``OTHER_BRANCHES``.
        """
        return self.results_for(cause, branch_only=branch != OTHER_BRANCHES)

    def results_for(self, cause: Cause, *, branch_only: bool = True) -> tuple[PastScenario, ...]:
        """Return the results of a cause's scenario and environment class, by default only on this invocation's branch."""
        return (self.line if branch_only else self.every).get((cause.scenario, cause.environment_class), ())

    def before(self, cause: Cause) -> tuple[PastScenario, ...]:
        """Return the results of a failing scenario that its trend shows, newest first.

        These are normally the results on this invocation's branch. For a new branch, they are earlier nightly results, or any
        earlier results if no labels identify nightly runs.
        """
        results = self.results_for(cause)
        if {one.invocation for one in results} - {self.invocation.invocation}:
            return results
        others = [one for one in self.results_for(cause, branch_only=False) if has_labels(one, self.nightly)]
        return tuple(one for one in merge_results(results, others) if one.at <= self.invocation.at)


def load_cause_history(
    invocation: PastInvocation,
    results: Sequence[PastScenario],
    history: HistoryReader,
    *,
    nightly: dict[str, str],
    is_ancestor: AncestryCheck = unknown_ancestry,
    jobs: ProjectJobs = NO_JOBS,
    reported: Iterable[str] = (),
) -> CauseHistory:
    """Query the history for other results of an invocation's scenarios.

    ``results`` replaces what the history holds for this invocation. ``nightly``: the subject labels that identify a nightly
    run; empty if there are none. If the invocation ran in a cluster, only that cluster's results are read, unless the cluster
    was created for this run. ``reported``: the scenario ids in earlier notifications.
    """
    causes = _query_history(invocation, results, history, nightly=nightly, jobs=jobs, renames=find_renames(results, history))
    if forgotten := _find_forgotten_renames(causes, history) + _find_reverted_renames(causes, history, reported):
        causes = _query_history(
            invocation, results, history, nightly=nightly, jobs=jobs, renames=find_renames([*results, *forgotten], history)
        )
    return replace(causes, is_ancestor=is_ancestor)


def load_active_causes(
    past: CauseHistory, causes: Sequence[Cause], history: HistoryReader, *, branch: str
) -> tuple[CauseHistory, tuple[Cause, ...]]:
    """Return the results that show whether a group of failures has recovered, and the failures that must recover.

    The invocation may lack some of the group's scenarios. Those that other jobs run still count, and those that have had no
    run for ``INACTIVE_AFTER`` count as deleted.
    """
    absent = {one.scenario for one in causes} - {one.scenario for one in past.results}
    if not absent:
        return past, tuple(causes)
    wider = _query_history(
        past.invocation, past.results, history, nightly=past.nightly, jobs=past.jobs, renames=past.renames, others=absent
    )
    past = replace(wider, is_ancestor=past.is_ancestor)
    since = past.invocation.at - INACTIVE_AFTER.ns
    retired = {one for one in causes if (results := past.evidence(one, branch)) and results[0].at < since}
    return past, tuple(one for one in causes if one not in retired)


def _find_forgotten_renames(past: CauseHistory, history: HistoryReader) -> list[PastScenario]:
    """Return earlier results that record a rename of a scenario which the scenario file no longer mentions.

    A result records the scenario's former id in ``was``. It is skipped if that id is in use again.
    """
    known = {*past.renames, *(one.scenario for one in past.results), ""}
    newest = {one.was: one for one in reversed(merge_results(*past.line.values())) if one.was not in known}
    if not newest:
        return []
    branch = past.invocation.subject.get("branch", "")
    later = history.results(
        ResultQuery(scenarios=tuple(sorted(newest)), subject={"branch": branch} if branch else {}, newest=1)
    )
    reused = {one.scenario for one in later if one.at > newest[one.scenario].at}
    return [one for former_id, one in newest.items() if former_id not in reused]


def _find_reverted_renames(past: CauseHistory, history: HistoryReader, reported: Iterable[str]) -> list[PastScenario]:
    """Return a result that records the rename back, for each ``reported`` scenario that has its former id again.

    The former id must have run twice since. After one run, it may be a new scenario whose shard reported first.
    """
    current, branch = {one.scenario: one for one in past.results}, past.invocation.subject.get("branch", "")
    absent = tuple(sorted({*reported} - current.keys() - past.renames.keys()))
    query = ResultQuery(scenarios=absent, subject={"branch": branch} if branch else {}, newest=1)
    line = merge_results(*past.line.values())
    return [
        structs.replace(current[last.was], was=last.scenario)
        for last in (history.results(query) if absent else ())
        if last.was in current and sum(one.scenario == last.was and one.at > last.at for one in line) > 1
    ]


def _query_history(
    invocation: PastInvocation,
    results: Sequence[PastScenario],
    history: HistoryReader,
    *,
    nightly: dict[str, str],
    renames: dict[str, str],
    jobs: ProjectJobs,
    others: Iterable[str] = (),
) -> CauseHistory:
    """Build a ``CauseHistory`` from the stored results of these scenarios and ``others``, under current and former ids."""
    branch = short_branch(label := invocation.subject.get("branch", ""))
    names = tuple(sorted({*(one.scenario for one in results), *renames, *others}))
    cluster = cluster_of(invocation)
    if (
        cluster
        and cluster not in jobs.clusters
        and names
        and is_throwaway_cluster(invocation, history, ResultQuery(scenarios=names, newest=BRANCH_RESULT_LIMIT))
    ):
        cluster = ""
    cluster_filter = {"cluster": cluster} if cluster else {}
    environment = jobs.job_of(results[0]).environment if results else ""
    scope = jobs.scope_of(environment)

    def query_results(count: int, **subject: str) -> list[PastScenario]:
        """Return the newest ``count`` results of each scenario that have these subject labels."""
        query = ResultQuery(scenarios=names, subject=cluster_filter | subject, newest=count * max(len(scope), 1))
        found = filterfalse(jobs.is_misplaced_pass, history.results(query) if names else ())
        found = filterfalse(lambda one: one.is_experimental_pass, found)
        return apply_renames((one for one in found if not scope or jobs.job_of(one).environment == environment), renames)

    every = query_results(TOTAL_RESULT_LIMIT)
    nights = query_results(BRANCH_RESULT_LIMIT, **nightly) if nightly else []
    labels = sorted({label, *(one.subject.get("branch", "") for one in (*every, *nights) if branch_of(one) == branch)} - {""})
    on_branch = [one for name in labels for one in query_results(BRANCH_RESULT_LIMIT, branch=name)] if branch else every
    branch_nightly = query_results(BRANCH_RESULT_LIMIT, **{**nightly, "branch": label}) if nightly and branch else []
    counting = tuple(one for one in results if one.counts and not one.is_experimental_pass)
    known = {branch_of(one) for one in (*every, *nights, *branch_nightly) if _is_nightly(one, nightly)}
    same_commit: Sequence[PastScenario] = ()
    if cluster and (commit := invocation.subject.get("commit")) and any(one.verdict == "fail" for one in counting):
        query = ResultQuery(scenarios=names, subject={"commit": commit}, verdicts=("fail",), newest=BRANCH_RESULT_LIMIT)
        same_commit = apply_renames(history.results(query), renames)
    return CauseHistory(
        invocation=invocation,
        results=counting,
        nightly=nightly,
        kept=frozenset(known | ({branch} if _is_nightly(invocation, nightly) else set())),
        renames=renames,
        cluster=cluster,
        jobs=jobs,
        environment=environment,
        same_commit=tuple(one for one in same_commit if branch_of(one) == branch),
        line=_group_by_scenario(
            (one for one in (*on_branch, *branch_nightly) if branch_of(one) == branch), invocation, counting
        ),
        every=_group_by_scenario((*every, *nights), invocation, counting),
    )


def apply_renames(results: Iterable[PastScenario], renames: dict[str, str]) -> list[PastScenario]:
    """Return the results with each former scenario id replaced by the current one."""
    return [structs.replace(one, scenario=renames[one.scenario]) if one.scenario in renames else one for one in results]


def find_renames(results: Sequence[PastScenario], history: HistoryReader) -> dict[str, str]:
    """Map each former id of these results' scenarios to the current id, following renames through the history."""
    present = {one.scenario for one in results}
    found: dict[str, str] = {}
    new = {one.was: one.scenario for one in results if one.was}
    while new := {was: now for was, now in new.items() if was not in found and was not in present}:
        found |= new
        older = history.results(ResultQuery(scenarios=tuple(sorted(new)), newest=1, invalidated=True))
        new = {one.was: found[one.scenario] for one in older if one.was}
    return found


def _is_nightly(record: PastScenario | PastInvocation, nightly: dict[str, str]) -> bool:
    """Return whether a result or invocation has the labels of a nightly run. False if no labels are configured."""
    return bool(nightly) and has_labels(record, nightly)


def has_labels(record: PastScenario | PastInvocation, labels: dict[str, str]) -> bool:
    """Return whether a result or invocation has all these subject labels. The branch may be spelled differently."""
    return all(
        branch_of(record) == short_branch(value) if key == "branch" else record.subject.get(key) == value
        for key, value in labels.items()
    )


def _group_by_scenario(
    stored: Iterable[PastScenario], invocation: PastInvocation, current: Sequence[PastScenario]
) -> dict[tuple[str, str], tuple[PastScenario, ...]]:
    """Group results by scenario and environment class, newest first.

    ``current`` holds the results of ``invocation``, and replaces any ``stored`` results of that invocation.
    """
    unique = {(result.invocation, result.scenario): result for result in stored if result.invocation != invocation.invocation}
    unique |= {(result.invocation, result.scenario): result for result in current}
    groups: dict[tuple[str, str], list[PastScenario]] = {}
    for result in sorted(unique.values(), key=lambda result: (result.at, result.invocation), reverse=True):
        groups.setdefault((result.scenario, result.environment_class), []).append(result)
    return {key: tuple(group) for key, group in groups.items()}


def causes_of(result: PastScenario) -> tuple[Cause, ...]:
    """Return the signatures (causes) of the failures in a scenario result.

    A pass has none, a fail has one per missed objective, and any other verdict has one.
    """
    if result.verdict == "pass":
        return ()
    if result.verdict != "fail":
        return (_build_cause(result, _classify_unproven(result)),)
    missed = [name for name, verdict in result.objectives.items() if verdict == "fail"]
    return tuple(_build_cause(result, "missed", objective=name) for name in sorted(missed) or [""])


def _build_cause(result: PastScenario, kind: CauseKind, *, objective: str = "") -> Cause:
    """Build the signature (cause) of a failure of this kind in a result's scenario and environment class."""
    return Cause(kind=kind, environment_class=result.environment_class, scenario=result.scenario, objective=objective)


def _classify_unproven(result: PastScenario) -> CauseKind:
    """Classify why a result is neither a pass nor a fail: not run, missing, cut short, invalid, or without evidence."""
    if result.verdict == "not-run":
        return "not-run"
    if not result.runs:
        return "missing"
    if all(run.outcome in ("aborted", "crashed") for run in result.runs):
        return "cut-short"
    return "invalid" if result.verdict == "invalid" else "no-evidence"


def find_occurrences(past: CauseHistory) -> tuple[Occurrence, ...]:
    """Return the failures in an invocation's results, except those that other results on the branch show to be fixed."""
    found: list[Occurrence] = []
    for result in sorted(past.results, key=lambda one: one.scenario):
        for cause in causes_of(result):
            series = _filter_same_file(past.results_for(cause), result)
            may_fix = [one for one in series if not precedes(one, result, past.is_ancestor)]
            if any(clears_cause(one, cause) for one in may_fix if _is_newer(one, result) and not is_retry(one, result)):
                continue
            if _is_already_fixed(
                merge_results(may_fix, [one for one in past.same_commit if has_cause(one, cause)]), result, cause
            ):
                continue
            found.append(Occurrence(cause, result, _count_unproven_streak(series, result)))
    return tuple(found)


def is_retry(later: PastScenario, result: PastScenario) -> bool:
    """Return whether a later result only ran a failed build again in the same night, which fixes nothing."""
    return result.verdict == "fail" and later.at - result.at < _HALF_A_DAY_NS and _is_rerun(later, result)


def _is_already_fixed(series: Sequence[PastScenario], result: PastScenario, cause: Cause) -> bool:
    """Return whether a result only repeats a known failure of an older commit, which the newest commit has fixed.

    The order of the tests is only a guess at the order of the commits. A commit that keeps failing on later days is probably
    the branch's tip, so it is reported again.
    """
    if cause.kind in UNPROVEN_KINDS or not (commit := result.subject.get("commit")):
        return False
    earlier = [one for one in series if _is_newer(result, one)]
    commits = list(dict.fromkeys(one.subject.get("commit") for one in reversed(earlier)))  # ordered by first test
    if not any(one.subject.get("commit") == commit and has_cause(one, cause) for one in earlier) or commits[-1] == commit:
        return False
    fix = next(one for one in earlier if one.subject.get("commit") == commits[-1])
    repeated = (one for one in earlier if one.subject.get("commit") == commit and has_cause(one, cause))
    return clears_cause(fix, cause) and not any(fix.at < one.at < result.at - _HALF_A_DAY_NS for one in repeated)


def _is_newer(result: PastScenario, other: PastScenario) -> bool:
    """Return whether a result is newer than another. The invocation id breaks ties."""
    return (result.at, result.invocation) > (other.at, other.invocation)


def _count_unproven_streak(series: Sequence[PastScenario], result: PastScenario) -> int:
    """Count the consecutive results, ending with ``result``, that are neither a pass nor a fail (at least 1)."""
    streak = 0
    for earlier in series:
        if _is_newer(earlier, result):
            continue
        if earlier.verdict in ("pass", "fail"):
            break
        streak += 1
    return max(streak, 1)


def clears_cause(result: PastScenario, cause: Cause) -> bool:
    """Return whether a scenario result is evidence that a recurring failure (``cause``) is gone.

    The failure's objective must have passed, or the whole scenario if the result lacks that objective. If the problem was a
    result that was neither a pass nor a fail, a fail also clears it, because a fail is a different problem.
    """
    if cause.kind in UNPROVEN_KINDS:
        return result.verdict in ("pass", "fail")
    if result.flaky and any(
        (one.name, one.verdict) == (cause.objective, "fail") for run in result.runs for one in run.objectives
    ):
        return False  # retries hid the failure
    if cause.objective in result.objectives:
        return result.objectives[cause.objective] == "pass"
    if is_cause(cause.objective) and result.verdict == "fail":  # a result lists a crash or the like only if it occurred
        return any(run.details and run.details.checks == "pass" for run in result.runs)
    return result.verdict == "pass"


def has_cause(result: PastScenario, cause: Cause) -> bool:
    """Return whether a scenario result has the recurring failure ``cause``.

    All kinds of result that are neither a pass nor a fail, such as inconclusive and invalid, count as the same failure.
    """
    causes = causes_of(result)
    return cause in causes or (cause.kind in UNPROVEN_KINDS and any(one.kind in UNPROVEN_KINDS for one in causes))


def count_clean_streak(past: CauseHistory, causes: Sequence[Cause], branch: str, *, failed_at: int = 0) -> int:
    """Count the consecutive results without a failure since it last occurred, and return the minimum over all ``causes``.

    Only results of ``branch`` count, because a pass on another branch proves nothing about it. If the branch has nightly runs,
    only those count. Branches that are reported together are evaluated by the nightly runs of the default branch or, if it has
    none, by those of other branches that are not release branches. A result that is neither a pass nor a fail ends the streak,
    as a failure does. ``failed_at`` bounds the streak if the failure is not among the results, which may be one cluster's.
    """
    return min((_count_clean_streak_of(past, cause, branch, failed_at) for cause in causes), default=0)


def _count_clean_streak_of(past: CauseHistory, cause: Cause, branch: str, failed_at: int) -> int:
    """Count the consecutive results on a branch that are free of one recurring failure since it last occurred."""
    results = past.evidence(cause, branch)
    if branch == OTHER_BRANCHES:
        results = _without_older_builds_by_branch(past, results, cause)
        if _fails_only_on_tag_or_pr(past, results, cause) or _fails_on_tracked_branch(past, results, cause):
            return 0
    if branch == OTHER_BRANCHES and not past.nightly:
        results = _filter_affected_branches(past, results, cause)
    last = next((one for one in results if has_cause(one, cause)), None)
    nights = [one for one in results if _is_nightly(one, past.nightly)]
    strict = branch == OTHER_BRANCHES and past.nightly
    if not branch and not nights and any(_is_nightly(one, past.nightly) for one in past.results_for(cause, branch_only=False)):
        return 0  # a run without a `branch` label stands for the default branch, whose nightly runs have that label
    if strict:  # a passing release branch may lack the faulty change
        nights = [one for one in nights if not is_release_branch(branch_of(one), past.nightly)]
        nights = [one for one in nights if is_default_branch(branch_of(one), past.nightly)] or nights
    counting = nights if nights or strict else results
    if last is None:
        counting = [one for one in counting if one.at > failed_at]
    elif branch != OTHER_BRANCHES:
        counting = without_older_builds(counting, last, results, past.is_ancestor)
    showing = {
        _scenario_file(one): one for one in results if has_cause(one, cause) and one.at > past.invocation.at - INACTIVE_AFTER.ns
    }
    series_list = [_filter_same_file(counting, one) for one in showing.values()] or [counting]
    return min(len(_take_clean_prefix(series, cause, after=last)) for series in series_list)


def _fails_only_on_tag_or_pr(past: CauseHistory, results: Sequence[PastScenario], cause: Cause) -> bool:
    """Return whether the newest git tag or an active pull request has a failure that it did not inherit.

    A failure is inherited if a branch with its own reports, such as the default branch, had it at the time. Passes on other
    branches do not resolve a failure that was not inherited.
    """
    newest: dict[str, PastScenario] = {}
    recovered: dict[str, int] = {}
    for result in results:
        if _is_tag_build(result):
            newest.setdefault("", result)
        elif is_release_branch(branch_of(result), past.nightly):
            continue  # pull requests do not inherit release failures
        elif tracked_branch(branch_of(result), nightly=past.nightly, nightly_branches=past.kept) != OTHER_BRANCHES:
            if has_cause(result, cause):  # this branch does not explain failures after its recovery
                since = recovered.get(branch_of(result))
                return since is not None and any(has_cause(other, cause) and other.at > since for other in newest.values())
            if clears_cause(result, cause):
                recovered[branch_of(result)] = result.at
        elif result.at > past.invocation.at - INACTIVE_AFTER.ns:
            newest.setdefault(branch_of(result), result)
    return any(has_cause(result, cause) for result in newest.values())


def _fails_on_tracked_branch(past: CauseHistory, results: Sequence[PastScenario], cause: Cause) -> bool:
    """Return whether an active branch with its own reports, such as main, had this failure and has not passed since.

    The faulty change may have been merged into that branch.
    """
    newest: dict[str, PastScenario] = {}
    for result in results:
        tracked = tracked_branch(
            branch_of(result), nightly=past.nightly, nightly_branches=past.kept
        ) != OTHER_BRANCHES and not _is_tag_build(result)
        if (
            tracked
            and result.at > past.invocation.at - INACTIVE_AFTER.ns
            and (has_cause(result, cause) or clears_cause(result, cause))
        ):
            newest.setdefault(branch_of(result), result)
    return any(has_cause(result, cause) for result in newest.values())


def _is_tag_build(record: PastScenario | PastInvocation) -> bool:
    """Return whether a result or invocation tested a git tag rather than a branch."""
    return "tag" in record.subject and not record.subject.get("branch")


def _without_older_builds_by_branch(
    past: CauseHistory, results: Sequence[PastScenario], cause: Cause
) -> tuple[PastScenario, ...]:
    """Remove each branch's later results of commits that are older than its last commit with this failure."""
    by_branch: dict[str, list[PastScenario]] = {}
    for result in results:
        by_branch.setdefault(branch_of(result), []).append(result)
    kept: set[str] = set()
    for own in by_branch.values():
        last = next((one for one in own if has_cause(one, cause)), None)
        kept |= {one.invocation for one in (without_older_builds(own, last, own, past.is_ancestor) if last else own)}
    return tuple(one for one in results if one.invocation in kept)


def count_passes_before(past: CauseHistory, occurrence: Occurrence) -> int:
    """Count the consecutive passes on the branch directly before an occurrence of a failure."""
    series = _filter_same_file(past.results_for(occurrence.cause), occurrence.result)
    earlier = (one for one in series if _is_newer(occurrence.result, one))
    return sum(1 for _ in takewhile(lambda one: one.verdict == "pass", earlier))


def _filter_same_file(results: Sequence[PastScenario], result: PastScenario) -> Sequence[PastScenario]:
    """Remove the results that belong to a different scenario with the same id as ``result``, defined in another file.

    Two files define different scenarios if both ran at the same commit, so the results of a file that was moved are kept.
    """
    commits = {one.subject.get("commit") for one in (result, *results) if _scenario_file(one) == _scenario_file(result)} - {
        None
    }
    others = {_scenario_file(one) for one in results if one.subject.get("commit") in commits} - {_scenario_file(result), ""}
    return [one for one in results if _scenario_file(one) not in others] if _scenario_file(result) else results


def _scenario_file(result: PastScenario) -> str:
    """Return the path of a result's scenario file, or "" if an earlier version indexed the result."""
    return result.context.file.removeprefix("./") if result.context.settings else ""


def _filter_affected_branches(past: CauseHistory, results: Sequence[PastScenario], cause: Cause) -> tuple[PastScenario, ...]:
    """Return the results of the pull request branches (those that share one report) on which a failure occurred.

    If some of them still have the failure, return only their newest results. Branches without a recent run are ignored, and if
    no affected branch is left, all results are returned.
    """
    newest: dict[str, PastScenario] = {}
    seen: set[str] = set()
    for result in results:
        name = branch_of(result)
        if tracked_branch(name, nightly=past.nightly, nightly_branches=past.kept) == OTHER_BRANCHES:
            newest.setdefault(name, result)
            seen |= {name} if has_cause(result, cause) else set()
    active = {name for name in seen if newest[name].at > past.invocation.at - INACTIVE_AFTER.ns}
    broken = tuple(newest[name] for name in active if not clears_cause(newest[name], cause))
    return broken or tuple(result for result in results if branch_of(result) in active or not active)


def _is_rerun(first: PastScenario, second: PastScenario) -> bool:
    """Return whether two results tested the same build with the same settings, so that nothing was fixed between them."""
    settings = {one.context.comparable_settings for one in (first, second)} - {""}
    return len(settings) < 2 and first.context.edited_files == second.context.edited_files and is_same_build(first, second)


def find_later_pass(result: PastScenario, later: Iterable[PastScenario]) -> PastScenario | None:
    """Return the first later pass of the same build in the same cluster, which shows that a failure is flaky."""
    same_cluster = (one for one in later if cluster_of(one) == cluster_of(result) and not one.is_experimental_pass)
    passes = [
        one
        for one in same_cluster
        if one.verdict == "pass" and one.counts and _is_newer(one, result) and _is_rerun(one, result)
    ]
    return min(passes, key=lambda one: (one.at, one.invocation), default=None)


def _take_clean_prefix(results: Iterable[PastScenario], cause: Cause, *, after: PastScenario | None) -> list[PastScenario]:
    """Return the results from the start of the list for as long as they are free of a failure and newer than ``after``."""
    found: list[PastScenario] = []
    for result in results:
        if not clears_cause(result, cause) or (after is not None and not _is_newer(result, after)):
            break
        found.append(result)
    return found


def merge_results(*lists: Sequence[PastScenario]) -> list[PastScenario]:
    """Merge lists of results into one list without duplicates, newest first."""
    unique = {(one.invocation, one.scenario): one for results in lists for one in results}
    return sorted(unique.values(), key=lambda one: (one.at, one.invocation), reverse=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class FailureOnset:
    """When a failure started. ``total`` is the number of results that have had it since.

    ``last_good``: the newest clean result before the failure, or None if none is known. ``other_changes``: what changed between
    that result and the first bad one, apart from the commit.
    """

    first_bad: PastScenario
    last_good: PastScenario | None
    total: int
    other_changes: tuple[str, ...] = ()


def find_onset(past: CauseHistory, result: PastScenario, cause: Cause, series: Sequence[PastScenario] = ()) -> FailureOnset:
    """Find when a failure started, in ``series`` or else in the invocation's own cluster."""
    series = series or merge_results(past.results_for(cause), past.results_for(cause, branch_only=False))
    streak = find_streak(result, series, past.is_ancestor, objective=cause.objective)
    bad, good = streak.first_bad, streak.last_good
    changed = describe_other_changes(good, bad, earlier=find_previous(good, series)) if good else ()
    return FailureOnset(first_bad=bad, last_good=good, total=streak.length, other_changes=changed)
