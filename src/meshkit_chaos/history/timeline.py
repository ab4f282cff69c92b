"""The order of results, and what "the same build", "first bad" and "last good" mean.

The gate, the notifications, the dashboard and ``bisect`` all ask here, so that they name the same commits.
"""

import re
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.history.model import PastInvocation, PastScenario, ResultCell, RunContext
from meshkit_chaos.history.views.clusters import HistoryEntry, cluster_of
from meshkit_chaos.verdict.model import VerdictName
from meshkit_chaos.verdict.tested_files import Sameness, compare_lists

MIN_HASH_LENGTH: Final = 7
"""The shortest abbreviated hash that identifies a commit, which is git's default length."""
AncestryCheck = Callable[[str, str], bool]
"""A function that returns whether the first commit hash is known to be a proper ancestor of the second."""
TRUNK_NAMES: Final = ("main", "master", "trunk")
"""The usual names of a default branch."""
_BRANCH_PREFIXES: Final = ("refs/heads/", "refs/remotes/origin/", "origin/", "")
_HASH: Final = re.compile(r"[0-9a-f]+")


def unknown_ancestry(commit: str, other: str) -> bool:
    """Return False for any two commits. This is the default without a git repository."""
    del commit, other
    return False


def is_same_commit(commit: str, other: str) -> bool:
    """Return whether two strings name the same commit, ignoring case and allowing an abbreviated hash."""
    short, long = sorted((commit.strip().lower(), other.strip().lower()), key=len)
    return bool(short) and (
        short == long or (len(short) >= MIN_HASH_LENGTH and bool(_HASH.fullmatch(long)) and long.startswith(short))
    )


def commit_hash_of(result: PastScenario | PastInvocation) -> str:
    """Return a result's ``commit`` label in lower case, or an empty string if the label is not a commit hash."""
    commit = result.subject.get("commit", "").strip().lower()
    return commit if len(commit) >= MIN_HASH_LENGTH and _HASH.fullmatch(commit) else ""


def short_branch(label: str) -> str:
    """Return a branch's name without the prefix that Jenkins (``origin/main``) or Azure (``refs/heads/main``) adds."""
    return next(label.removeprefix(prefix) for prefix in _BRANCH_PREFIXES if label.startswith(prefix))


def branch_of(entry: HistoryEntry) -> str:
    """Return the short name of the branch that a result or invocation tested, or "" if it is unknown."""
    return short_branch(entry.subject.get("branch", ""))


def precedes(result: PastScenario, other: PastScenario, is_ancestor: AncestryCheck) -> bool:
    """Return whether git shows that a result tested a proper ancestor of the commit that another result tested."""
    commits = commit_hash_of(result), commit_hash_of(other)
    return all(commits) and not is_same_commit(*commits) and is_ancestor(*commits)


def branch_spellings(name: str) -> tuple[str, ...]:
    """Return the labels under which CI services may record a branch."""
    return tuple(prefix + name for prefix in _BRANCH_PREFIXES)


def compare_builds(first: PastScenario, second: PastScenario, *, by_digest: bool = False) -> Sameness:
    """Return whether two results tested the same system, whatever their commits are.

    With equal settings, equal files are the same system even if a rebuild gave other digests. With ``by_digest``, so are equal
    ``binaries`` and ``inputs``. Results without lists are compared by their binaries and their commit's tree.
    """
    one, other = first.context.system, second.context.system
    if not one or not other:
        programs = [{binary.digest for run in result.runs for binary in run.executables} for result in (first, second)]
        running = [{digest for run in result.runs for digest in run.binaries.values()} for result in (first, second)]
        if (programs[0] and programs[0] == programs[1] and running[0] == running[1]) or _have_same_tree(first, second):
            return "same"
        return "different"
    by_files, by_programs = (
        compare_lists({key: one[key] for key in keys}, {key: other[key] for key in keys})
        for keys in (("settings", "files"), ("settings", "inputs", "programs"))
    )
    return "same" if by_digest and by_programs == "same" else by_files


def is_same_build(first: PastScenario, second: PastScenario) -> bool:
    """Return whether a failure in one result stays with the other's build: they share the commit, or maybe the system."""
    return _have_same_commit(first, second) or compare_builds(first, second) != "different"


def expand_cell(cell: ResultCell, subject: dict[str, str]) -> PastScenario:
    """Return an overview's cell as a result without runs, so that it can be placed on the timeline."""
    return PastScenario(
        invocation=cell.invocation,
        scenario=cell.scenario,
        title="",
        verdict=cell.verdict,
        sentence="",
        at=cell.at,
        subject=subject,
        environment=cell.environment,
        environment_class=cell.environment_class,
        context=RunContext(system=cell.system, tree=cell.tree),
    )


def _have_same_tree(first: PastScenario, second: PastScenario) -> bool:
    is_committed = first.context.has_committed_system and second.context.has_committed_system
    return is_committed and bool(first.context.tree) and first.context.tree == second.context.tree


class Streak(Struct, frozen=True):
    """The ``length`` bad results of a scenario since its last pass. ``last_good`` is None if no pass is known."""

    first_bad: PastScenario
    last_good: PastScenario | None
    length: int


def find_streak(
    result: PastScenario, results: Sequence[PastScenario], is_ancestor: AncestryCheck, *, objective: str = ""
) -> Streak:
    """Return the streak that a result belongs to. ``results`` are those of its scenario and place, on any branch.

    If ``result`` is a failure, only failures are bad, and with ``objective`` only those that missed it. Invalidated results and
    experiments show nothing about their commits.
    """
    usable = [one for one in results if one.invocation != result.invocation and one.counts and not one.context.is_experiment]
    usable = sorted((result, *usable), key=lambda one: (one.at, one.invocation), reverse=True)
    failed = [one for one in usable if _verdict_of(one, objective) == "fail"]
    longest = Streak(result, None, 1)
    for line in _list_lines(result, usable, is_ancestor):
        ordered = in_commit_order(line, is_ancestor, line_of=lambda _: "")
        bad = [result]
        for earlier in ordered[ordered.index(result) + 1 :]:
            verdict = _verdict_of(earlier, objective)
            if verdict == "pass" and not _is_luck(earlier, failed):
                # An undecided run of the good commit may only have been interrupted.
                bad = [one for one in bad if one is result or not _have_same_commit(one, earlier)]
                return Streak(bad[-1], earlier, len(bad))
            if verdict == "fail" or (verdict != "pass" and result.verdict != "fail"):
                bad.append(earlier)
        longest = max(longest, Streak(bad[-1], None, len(bad)), key=lambda streak: streak.length)
    return longest


def find_last_good(results: Sequence[PastScenario]) -> PastScenario | None:
    """Return the newest pass that was not luck. ``results`` are sorted newest first."""
    failed = [one for one in results if one.verdict == "fail" and not one.context.is_experiment]
    passes = (one for one in results if one.verdict == "pass" and not one.context.is_experiment)
    return next((one for one in passes if not _is_luck(one, failed)), None)


def oldest_streak(streaks: Iterable[Streak]) -> Streak:
    """Return the streak that began first, out of those of one failure in several clusters."""
    return min(streaks, key=lambda streak: (streak.first_bad.at, streak.first_bad.invocation))


def _list_lines(
    result: PastScenario, results: Sequence[PastScenario], is_ancestor: AncestryCheck
) -> Iterator[list[PastScenario]]:
    """Yield the selections of results in which to look for the last pass, best first. Each contains ``result``.

    They are the ancestors on the result's branch, and then on any branch. Git may lack commits, so the rest of the branch
    follows, and then the default branch.
    """
    branch = branch_of(result)
    ancestors = [
        one for one in results if one is result or _have_same_commit(one, result) or precedes(one, result, is_ancestor)
    ]
    if any(precedes(one, result, is_ancestor) for one in ancestors):
        yield [one for one in ancestors if branch_of(one) == branch]
        yield ancestors
    known = {one.invocation for one in ancestors}
    rest = [one for one in results if one.invocation in known or not precedes(result, one, is_ancestor)]
    yield _by_first_result([one for one in rest if branch_of(one) == branch])
    yield _by_first_result([one for one in rest if branch_of(one) in (branch, "", *TRUNK_NAMES)])


def _by_first_result(results: Sequence[PastScenario]) -> list[PastScenario]:
    """Order the commits by their first results, so that a rerun does not make a commit newer. Both lists are newest first."""
    first = {one.subject["commit"]: one.at for one in results if one.subject.get("commit")}
    return sorted(results, key=lambda one: first.get(one.subject.get("commit", ""), one.at), reverse=True)


def _verdict_of(result: PastScenario, objective: str) -> VerdictName:
    """Return a result's verdict. A failure takes the verdict of the objective, if one is named."""
    if result.verdict != "fail" or not objective:
        return result.verdict
    return result.objectives.get(objective, "inconclusive")


def _is_luck(passed: PastScenario, failed: Sequence[PastScenario]) -> bool:
    """Return whether a pass ends no streak, because its commit failed at any time or its system had failed before."""
    return any(is_same_build(one, passed) if one.at < passed.at else _have_same_commit(one, passed) for one in failed)


def find_previous(result: PastScenario, results: Sequence[PastScenario]) -> PastScenario | None:
    """Return the result that came before another on its branch. ``results`` are sorted newest first."""
    return next((one for one in results if one.at < result.at and branch_of(one) == branch_of(result)), None)


def without_older_builds(
    results: Sequence[PastScenario], failure: PastScenario, known: Sequence[PastScenario], is_ancestor: AncestryCheck
) -> list[PastScenario]:
    """Remove the results that came after a failure but tested older commits, as a bisection does. They have no fix.

    If git does not show the order of two commits, the one that was tested first in ``known`` counts as older.
    """
    commit = failure.subject.get("commit")
    first = min(one.at for one in (failure, *known) if one.subject.get("commit") == commit)
    tested_before = {one.subject.get("commit") for one in known if commit and one.at < first} - {None}

    def is_older(one: PastScenario) -> bool:
        was_tested_first = one.subject.get("commit") in tested_before
        return precedes(one, failure, is_ancestor) or (was_tested_first and not precedes(failure, one, is_ancestor))

    return [one for one in results if not (one.at > failure.at and is_older(one))]


def committed_results(results: Sequence[PastScenario], is_ancestor: AncestryCheck) -> list[PastScenario]:
    """Return a scenario's valid results without experiments, newest commit first."""
    return in_commit_order([one for one in results if one.counts and not one.context.is_experiment], is_ancestor)


def _have_same_commit(first: PastScenario, second: PastScenario) -> bool:
    return is_same_commit(first.subject.get("commit", ""), second.subject.get("commit", ""))


def _line_of(entry: HistoryEntry) -> Hashable:
    return branch_of(entry), cluster_of(entry)


def split_off_late_runs[Entry: (PastInvocation, PastScenario)](
    entries: Sequence[Entry], is_ancestor: AncestryCheck, *, line_of: Callable[[HistoryEntry], Hashable] = _line_of
) -> tuple[list[Entry], list[Entry]]:
    """Split entries into the usual ones, and those that ran after a later commit of the same branch and cluster.

    All three lists are sorted newest first.
    """
    tips: dict[Hashable, str] = {}
    usual: list[Entry] = []
    late: list[Entry] = []
    for entry in reversed(entries):
        line, commit = line_of(entry), commit_hash_of(entry)
        if commit and line in tips and is_ancestor(commit, tips[line]):
            late.append(entry)
            continue
        usual.append(entry)
        if commit:
            tips[line] = commit
    return usual[::-1], late[::-1]


def in_commit_order[Entry: (PastInvocation, PastScenario)](
    entries: Sequence[Entry], is_ancestor: AncestryCheck, *, line_of: Callable[[HistoryEntry], Hashable] = _line_of
) -> list[Entry]:
    """Move each late run of an older commit behind the runs of that commit's descendants. Both lists have the newest first."""
    ordered, late = split_off_late_runs(entries, is_ancestor, line_of=line_of)
    for entry in reversed(late):
        place = 0
        for number, other in enumerate(ordered):
            if line_of(other) != line_of(entry) or not commit_hash_of(other):
                continue
            if is_ancestor(commit_hash_of(entry), commit_hash_of(other)):
                place = number + 1
            elif place:
                break
        ordered.insert(place, entry)
    return ordered
