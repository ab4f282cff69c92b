"""Analysis of a failure cause across results: when it started, how often it occurred, and whether it is gone.

The input is an invocation's results and a history. Results that users invalidated are ignored. The only I/O is a few queries to
the history.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import takewhile
from typing import Final

from msgspec import structs

from meshkit_chaos.deliver.branches import SHARED, is_default, is_release, tracked_branch
from meshkit_chaos.deliver.cause import UNPROVEN, Cause, CauseKind
from meshkit_chaos.gate.subject import same_commit
from meshkit_chaos.history.besides import besides
from meshkit_chaos.history.clusters import cluster_of, is_throwaway
from meshkit_chaos.history.model import Ask, HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.slo import Duration

LINE_RESULTS: Final = 40
"""The number of newest results to read for a scenario on one branch."""
ALL_RESULTS: Final = 60
"""The number of newest results to read for a scenario across all branches."""
GONE: Final = Duration.parse("7d")
"""The time without a run after which a pull request counts as merged or abandoned, and a cluster as retired."""


@dataclass(frozen=True, slots=True)
class Occurrence:
    """An occurrence of a failure cause in one result.

    ``streak``: the number of consecutive results, up to this one, that were neither a pass nor a fail.
    """

    cause: Cause
    result: PastScenario
    row: int = 1

    def quiet(self, unproven_after: int) -> bool:
        """Return whether the occurrence proves nothing and has repeated too few times to get its own message."""
        return self.cause.kind in UNPROVEN and self.row < unproven_after


@dataclass(frozen=True, slots=True, kw_only=True)
class CauseHistory:
    """The results of one invocation, together with earlier and later results of the same scenarios.

    ``branch_results`` and ``all_results`` are keyed by scenario and environment class, newest first. ``nightly_branches``: the
    branches that have nightly runs. ``renames``: the current id for each former scenario id; results are stored under the
    current id. ``cluster``: the cluster that the results come from; empty if they come from all clusters.
    """

    invocation: PastInvocation
    results: tuple[PastScenario, ...]
    nightly: dict[str, str]
    kept: frozenset[str]
    former: dict[str, str]
    line: dict[tuple[str, str], tuple[PastScenario, ...]]
    every: dict[tuple[str, str], tuple[PastScenario, ...]]
    cluster: str = ""

    @property
    def branch(self) -> str:
        """The branch under which the failure causes of this invocation are reported."""
        if _is_of_tag(self.invocation):
            return SHARED
        return tracked_branch(self.invocation.subject.get("branch", ""), nightly=self.nightly, kept=self.kept)

    def evidence(self, cause: Cause, branch: str) -> tuple[PastScenario, ...]:
        """Return the results of a cause's scenario on this branch, or on all branches for ``OTHER_BRANCHES``."""
        return self.of(cause, line=branch != SHARED)

    def of(self, cause: Cause, *, line: bool = True) -> tuple[PastScenario, ...]:
        """Return the results of a cause's scenario and environment class, by default only on this invocation's branch."""
        return (self.line if line else self.every).get((cause.scenario, cause.environment_class), ())

    def before(self, cause: Cause) -> tuple[PastScenario, ...]:
        """Return the results to compare a failure with, which are normally those of this branch.

        For a new branch, return earlier nightly results, or any earlier results if no labels identify nightly runs.
        """
        line = self.of(cause)
        if {one.invocation for one in line} - {self.invocation.invocation}:
            return line
        others = [one for one in self.of(cause, line=False) if self.nightly.items() <= one.subject.items()]
        return tuple(one for one in merged(line, others) if one.at <= self.invocation.at)


def cause_history(
    invocation: PastInvocation, results: Sequence[PastScenario], history: HistoryReader, *, nightly: dict[str, str]
) -> CauseHistory:
    """Query the history for other results of an invocation's scenarios.

    ``results`` replaces what the history holds for this invocation. ``nightly``: the subject labels that identify a nightly
    run; empty if there are none. If the invocation ran in a cluster, only that cluster's results are read, unless the cluster
    was created for this run.
    """
    found = _read(invocation, results, history, nightly=nightly, former=former_ids(results, history))
    if forgotten := _forgotten_renames(found, history):
        return _read(invocation, results, history, nightly=nightly, former=former_ids([*results, *forgotten], history))
    return found


def _forgotten_renames(around: CauseHistory, history: HistoryReader) -> list[PastScenario]:
    """Return earlier results whose ``was`` has since been removed from the file, unless the old id is in use again."""
    known = {*around.former, *(one.scenario for one in around.results), ""}
    newest = {one.was: one for one in reversed(merged(*around.line.values())) if one.was not in known}
    if not newest:
        return []
    branch = around.invocation.subject.get("branch", "")
    later = history.results(Ask(scenarios=tuple(sorted(newest)), subject={"branch": branch} if branch else {}, newest=1))
    reused = {one.scenario for one in later if one.at > newest[one.scenario].at}
    return [one for was, one in newest.items() if was not in reused]


def _read(
    invocation: PastInvocation,
    results: Sequence[PastScenario],
    history: HistoryReader,
    *,
    nightly: dict[str, str],
    former: dict[str, str],
) -> CauseHistory:
    """Build a ``CauseHistory`` from the stored results of these scenarios, under their current and former ids."""
    branch = invocation.subject.get("branch", "")
    names = tuple(sorted({one.scenario for one in results} | former.keys()))
    cluster = cluster_of(invocation)
    if cluster and names and is_throwaway(invocation, history, Ask(scenarios=names, newest=LINE_RESULTS)):
        cluster = ""
    here = {"cluster": cluster} if cluster else {}

    def asked(count: int, **subject: str) -> list[PastScenario]:
        """Return the newest ``count`` results of each scenario that have these subject labels."""
        found = history.results(Ask(scenarios=names, subject=here | subject, newest=count)) if names else ()
        return renamed(found, former)

    every = asked(ALL_RESULTS)
    nights = asked(LINE_RESULTS, **nightly) if nightly else []
    line = asked(LINE_RESULTS, branch=branch) if branch else every
    own = asked(LINE_RESULTS, **{**nightly, "branch": branch}) if nightly and branch else []
    counting = tuple(one for one in results if one.counts)
    known = {branch_of(one) for one in (*every, *nights, *own) if _is_nightly(one, nightly)}
    return CauseHistory(
        invocation=invocation,
        results=counting,
        nightly=nightly,
        kept=frozenset(known | ({branch} if _is_nightly(invocation, nightly) else set())),
        former=former,
        cluster=cluster,
        line=_grouped((one for one in (*line, *own) if branch_of(one) == branch), invocation, counting),
        every=_grouped((*every, *nights), invocation, counting),
    )


def renamed(results: Iterable[PastScenario], former: dict[str, str]) -> list[PastScenario]:
    """Return the results with each former scenario id replaced by the current one."""
    return [structs.replace(one, scenario=former[one.scenario]) if one.scenario in former else one for one in results]


def former_ids(results: Sequence[PastScenario], history: HistoryReader) -> dict[str, str]:
    """Map each former id of these results' scenarios to the current id, following renames through the history."""
    present = {one.scenario for one in results}
    found: dict[str, str] = {}
    new = {one.was: one.scenario for one in results if one.was}
    while new := {was: now for was, now in new.items() if was not in found and was not in present}:
        found |= new
        older = history.results(Ask(scenarios=tuple(sorted(new)), newest=1, invalidated=True))
        new = {one.was: found[one.scenario] for one in older if one.was}
    return found


def _is_nightly(one: PastScenario | PastInvocation, nightly: dict[str, str]) -> bool:
    """Return whether a result or invocation has the labels of a nightly run. False if no labels are configured."""
    return bool(nightly) and nightly.items() <= one.subject.items()


def branch_of(result: PastScenario) -> str:
    """Return the git branch that a result tested, or "" if it is unknown."""
    return result.subject.get("branch", "")


def _grouped(
    found: Iterable[PastScenario], invocation: PastInvocation, own: Sequence[PastScenario]
) -> dict[tuple[str, str], tuple[PastScenario, ...]]:
    """Group results by scenario and environment class, newest first. ``own`` replaces the invocation's stored ones."""
    held = {(one.invocation, one.scenario): one for one in found if one.invocation != invocation.invocation}
    held |= {(one.invocation, one.scenario): one for one in own}
    groups: dict[tuple[str, str], list[PastScenario]] = {}
    for one in sorted(held.values(), key=lambda one: (one.at, one.invocation), reverse=True):
        groups.setdefault((one.scenario, one.environment_class), []).append(one)
    return {key: tuple(ones) for key, ones in groups.items()}


def causes_of(result: PastScenario) -> tuple[Cause, ...]:
    """Return a result's failure causes: none for a pass, one per missed objective for a fail, and otherwise one."""
    if result.verdict == "pass":
        return ()
    if result.verdict != "fail":
        return (_cause(result, _unproven(result)),)
    missed = [name for name, verdict in result.objectives.items() if verdict == "fail"]
    return tuple(_cause(result, "missed", objective=name) for name in sorted(missed) or [""])


def _cause(result: PastScenario, kind: CauseKind, *, objective: str = "") -> Cause:
    """Build a failure cause for a result's scenario and environment class."""
    return Cause(kind=kind, environment_class=result.environment_class, scenario=result.scenario, objective=objective)


def _unproven(result: PastScenario) -> CauseKind:
    """Return the kind of cause for a result that is neither a pass nor a fail."""
    if result.verdict == "not-run":
        return "not-run"
    if not result.runs:
        return "missing"
    if all(run.outcome in ("aborted", "crashed") for run in result.runs):
        return "cut-short"
    return "invalid" if result.verdict == "invalid" else "no-evidence"


def occurrences(around: CauseHistory) -> tuple[Occurrence, ...]:
    """Return the failure causes in an invocation's results, except those that newer results of the branch refute."""
    found: list[Occurrence] = []
    for result in sorted(around.results, key=lambda one: one.scenario):
        for cause in causes_of(result):
            line = _same_file(around.of(cause), result)
            if any(clean(one, cause) for one in line if _newer(one, result)) or _fixed_since(line, result, cause):
                continue
            found.append(Occurrence(cause, result, _row(line, result)))
    return tuple(found)


def _fixed_since(line: Sequence[PastScenario], result: PastScenario, cause: Cause) -> bool:
    """Return whether a result only repeats a known failure of an older commit, which the newest commit has fixed."""
    if cause.kind in UNPROVEN or not (commit := result.subject.get("commit")):
        return False
    earlier = [one for one in line if _newer(result, one)]
    commits = list(dict.fromkeys(one.subject.get("commit") for one in reversed(earlier)))  # ordered by first test
    if not any(one.subject.get("commit") == commit and shows(one, cause) for one in earlier) or commits[-1] == commit:
        return False
    return clean(next(one for one in earlier if one.subject.get("commit") == commits[-1]), cause)


def _newer(one: PastScenario, than: PastScenario) -> bool:
    """Return whether a result is newer than another. The invocation id breaks ties."""
    return (one.at, one.invocation) > (than.at, than.invocation)


def _row(line: Sequence[PastScenario], result: PastScenario) -> int:
    """Count the consecutive results, ending with ``result``, that are neither a pass nor a fail (at least 1)."""
    row = 0
    for one in line:
        if _newer(one, result):
            continue
        if one.verdict in ("pass", "fail"):
            break
        row += 1
    return max(row, 1)


def clean(result: PastScenario, cause: Cause) -> bool:
    """Return whether a result is evidence that a failure cause is gone.

    The cause's objective must have passed, or the scenario if the result lacks that objective. A cause that proved nothing is
    also cleared by a fail, because a fail is a different cause.
    """
    if cause.kind in UNPROVEN:
        return result.verdict in ("pass", "fail")
    if cause.objective in result.objectives:
        return result.objectives[cause.objective] == "pass"
    return result.verdict == "pass"


def shows(result: PastScenario, cause: Cause) -> bool:
    """Return whether a result exhibits a failure cause. All causes that prove nothing count as the same one."""
    shown = causes_of(result)
    return cause in shown or (cause.kind in UNPROVEN and any(one.kind in UNPROVEN for one in shown))


def clean_row(around: CauseHistory, members: Sequence[Cause], branch: str) -> int:
    """Count the consecutive clean results since a cause last occurred, and return the minimum over all causes.

    Only results of ``branch`` count, because a pass on another branch proves nothing about it. If the branch has nightly runs,
    only those count. Branches that are reported together are evaluated by the nightly runs of the default branch or, if it has
    none, by those of other branches that are not release branches. A result that proves nothing ends the streak, as a failure
    does.
    """
    return min((_clean_row_of(around, member, branch) for member in members), default=0)


def _clean_row_of(around: CauseHistory, member: Cause, branch: str) -> int:
    """Count the consecutive results on a branch that are clean of one failure cause since it last occurred."""
    known = around.evidence(member, branch)
    if branch == SHARED and (_fails_only_there(around, known, member) or _fails_where_merged(around, known, member)):
        return 0
    if branch == SHARED and not around.nightly:
        known = _where_seen(around, known, member)
    last = next((one for one in known if shows(one, member)), None)
    nights = [one for one in known if _is_nightly(one, around.nightly)]
    strict = branch == SHARED and around.nightly
    if strict:  # a passing release branch may lack the faulty change
        nights = [one for one in nights if not is_release(branch_of(one), around.nightly)]
        nights = [one for one in nights if is_default(branch_of(one), around.nightly)] or nights
    counting = _without_older_builds(nights if nights or strict else known, last if branch != SHARED else None, known)
    showing = {_file_of(one): one for one in known if shows(one, member) and one.at > around.invocation.at - GONE.ns}
    lines = [_same_file(counting, one) for one in showing.values()] or [counting]
    return min(len(_leading_clean(line, member, after=last)) for line in lines)


def _fails_only_there(around: CauseHistory, known: Sequence[PastScenario], member: Cause) -> bool:
    """Return whether the newest tag or an active pull request has a cause that no tracked branch explains.

    In that case, passes on other branches do not resolve the cause.
    """
    newest: dict[str, PastScenario] = {}
    recovered: dict[str, int] = {}
    for one in known:
        if _is_of_tag(one):
            newest.setdefault("", one)
        elif is_release(branch_of(one), around.nightly):
            continue  # pull requests do not inherit release failures
        elif tracked_branch(branch_of(one), nightly=around.nightly, kept=around.kept) != SHARED:
            if shows(one, member):  # this branch does not explain failures after its recovery
                since = recovered.get(branch_of(one))
                return since is not None and any(shows(other, member) and other.at > since for other in newest.values())
            if clean(one, member):
                recovered[branch_of(one)] = one.at
        elif one.at > around.invocation.at - GONE.ns:
            newest.setdefault(branch_of(one), one)
    return any(shows(one, member) for one in newest.values())


def _fails_where_merged(around: CauseHistory, known: Sequence[PastScenario], member: Cause) -> bool:
    """Return whether an active, separately tracked branch has not passed since it exhibited the cause.

    The faulty change may have been merged into that branch.
    """
    newest: dict[str, PastScenario] = {}
    for one in known:
        own = tracked_branch(branch_of(one), nightly=around.nightly, kept=around.kept) != SHARED and not _is_of_tag(one)
        if own and one.at > around.invocation.at - GONE.ns and (shows(one, member) or clean(one, member)):
            newest.setdefault(branch_of(one), one)
    return any(shows(one, member) for one in newest.values())


def _is_of_tag(one: PastScenario | PastInvocation) -> bool:
    """Return whether a result or invocation tested a git tag rather than a branch."""
    return "tag" in one.subject and not one.subject.get("branch")


def _without_older_builds(
    results: Sequence[PastScenario], failure: PastScenario | None, known: Sequence[PastScenario]
) -> Sequence[PastScenario]:
    """Remove later results of commits that were tested before the failing commit first was.

    Such commits, which a bisection tests again, cannot contain the fix.
    """
    if failure is None or not (commit := failure.subject.get("commit")):
        return results
    first = min(one.at for one in known if one.subject.get("commit") == commit)
    older = {one.subject.get("commit") for one in known if one.at < first} - {None}
    return [one for one in results if one.subject.get("commit") not in older or not _newer(one, failure)]


def passes_before(around: CauseHistory, occurrence: Occurrence) -> int:
    """Count the consecutive passes on the branch directly before an occurrence of a failure."""
    line = _same_file(around.of(occurrence.cause), occurrence.result)
    earlier = (one for one in line if _newer(occurrence.result, one))
    return sum(1 for _ in takewhile(lambda one: one.verdict == "pass", earlier))


def _same_file(results: Sequence[PastScenario], result: PastScenario) -> Sequence[PastScenario]:
    """Remove the results of other scenario files that use the same id as ``result`` at the same commit.

    The results of a file that was moved are kept.
    """
    own = {one.subject.get("commit") for one in (result, *results) if _file_of(one) == _file_of(result)} - {None}
    others = {_file_of(one) for one in results if one.subject.get("commit") in own} - {_file_of(result), ""}
    return [one for one in results if _file_of(one) not in others] if _file_of(result) else results


def _file_of(result: PastScenario) -> str:
    """Return the path of a result's scenario file, or "" if an earlier version indexed the result."""
    return result.context.file.removeprefix("./") if result.context.settings else ""


def _where_seen(around: CauseHistory, known: Sequence[PastScenario], member: Cause) -> tuple[PastScenario, ...]:
    """Among branches that are reported together, return the results of those that exhibited the cause.

    If some of them still exhibit it, return only their newest results. Branches without a recent run are ignored, and if no
    affected branch is left, all results are returned.
    """
    newest: dict[str, PastScenario] = {}
    seen: set[str] = set()
    for one in known:
        name = branch_of(one)
        if tracked_branch(name, nightly=around.nightly, kept=around.kept) == SHARED:
            newest.setdefault(name, one)
            seen |= {name} if shows(one, member) else set()
    there = {name for name in seen if newest[name].at > around.invocation.at - GONE.ns}
    broken = tuple(newest[name] for name in there if not clean(newest[name], member))
    return broken or tuple(one for one in known if branch_of(one) in there or not there)


def same_build(one: PastScenario, other: PastScenario) -> bool:
    """Return whether two results tested the same binaries with the same settings.

    Different commits are one build only if the environment declares the binaries, because an interpreter or a third-party
    server stays the same while a commit fixes its script or its configuration.
    """
    if one.context.settings and other.context.settings and one.context.settings != other.context.settings:
        return False
    bytes_of = [
        {digest for run in result.runs if not run.simulated for digest in run.binaries.values()} for result in (one, other)
    ]
    commits = [result.subject.get("commit", "") for result in (one, other)]
    if not all(bytes_of):
        return same_commit(*commits)
    declared = all(any(run.executables for run in result.runs) for result in (one, other))
    return bytes_of[0] == bytes_of[1] and (declared or not all(commits) or same_commit(*commits))


def passed_since(result: PastScenario, later: Iterable[PastScenario]) -> PastScenario | None:
    """Return the first later pass of the same build in the same cluster, which shows that a failure is flaky."""
    there = (one for one in later if cluster_of(one) == cluster_of(result))
    passes = [one for one in there if one.verdict == "pass" and one.counts and _newer(one, result) and same_build(one, result)]
    return min(passes, key=lambda one: (one.at, one.invocation), default=None)


def _leading_clean(results: Iterable[PastScenario], cause: Cause, *, after: PastScenario | None) -> list[PastScenario]:
    """Return the leading results that are clean of a cause and newer than ``after``."""
    found: list[PastScenario] = []
    for one in results:
        if not clean(one, cause) or (after is not None and not _newer(one, after)):
            break
        found.append(one)
    return found


def merged(*several: Sequence[PastScenario]) -> list[PastScenario]:
    """Merge lists of results into one list without duplicates, newest first."""
    once = {(one.invocation, one.scenario): one for results in several for one in results}
    return sorted(once.values(), key=lambda one: (one.at, one.invocation), reverse=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Since:
    """When a failure started on a branch, and how often it has occurred: in ``bad`` of ``total`` results.

    ``last_good``: the newest clean result before the failure, or None if none is known. ``other_changes``: what changed between
    that result and the first bad one, apart from the commit.
    """

    first_bad: PastScenario
    last_good: PastScenario | None
    bad: int
    looked: int
    besides: tuple[str, ...] = ()


def since(line: Sequence[PastScenario], result: PastScenario, cause: Cause) -> Since:
    """Walk back from a failing result to the last clean one, to find when a cause started. ``series`` is newest first."""
    first_bad, bad, looked = result, 0, 0
    for place, one in enumerate(line):
        if _newer(one, result):
            continue
        if clean(one, cause):
            changed = besides(one, first_bad, earlier=next(iter(line[place + 1 :]), None))
            return Since(first_bad=first_bad, last_good=one, bad=bad, looked=looked, besides=changed)
        looked += 1
        if shows(one, cause):
            first_bad, bad = one, bad + 1
    return Since(first_bad=first_bad, last_good=None, bad=max(bad, 1), looked=max(looked, 1))
