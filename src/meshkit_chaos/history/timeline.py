"""The order of results, and what "the same build", "first bad" and "last good" mean.

The gate, the notifications, the dashboard and ``bisect`` all ask here, so that they name the same commits.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final, TypeVar

from msgspec import Struct

from meshkit_chaos.history.data_model import PastInvocation, PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.tested_files.lists import Sameness, compare_lists

MIN_HASH_LENGTH: Final = 7
"""The shortest abbreviated hash that identifies a commit, which is git's default length."""
AncestryCheck = Callable[[str, str], bool]
"""A function that returns whether the first commit hash is known to be a proper ancestor of the second."""
_BRANCH_PREFIXES: Final = ("refs/heads/", "refs/remotes/origin/", "origin/", "")
_HASH: Final = re.compile(r"[0-9a-f]+")
_Entry = TypeVar("_Entry", PastInvocation, PastScenario)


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


def branch_spellings(name: str) -> tuple[str, ...]:
    """Return the labels under which CI services may record a branch."""
    return tuple(prefix + name for prefix in _BRANCH_PREFIXES)


def compare_builds(first: PastScenario, second: PastScenario) -> Sameness:
    """Return whether two results tested the same system, whatever their commits are.

    With equal settings, equal files are the same system even if a rebuild gave other digests. So are equal ``binaries`` and
    ``inputs``, whatever else changed. Results without lists are compared by their binaries and their commit's tree.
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
    return "same" if by_programs == "same" else by_files


def _have_same_tree(first: PastScenario, second: PastScenario) -> bool:
    is_committed = not any(one.context.edited_files or one.context.checkout for one in (first, second))
    return is_committed and bool(first.context.tree) and first.context.tree == second.context.tree


class Streak(Struct, frozen=True):
    """The bad results of a scenario since its last pass. ``last_good`` is None if it never passed."""

    first_bad: PastScenario
    last_good: PastScenario | None
    length: int


def find_streak(result: PastScenario, results: Sequence[PastScenario], is_ancestor: AncestryCheck) -> Streak:
    """Return the streak that a result belongs to. ``results`` are those of its scenario, place and branch, newest first.

    If ``result`` is a failure, only failures are bad. A pass of a failing build was luck, and ends no streak. Invalidated
    results and experiments show nothing about their commits.
    """
    usable = [one for one in results if one != result and one.counts and not one.context.is_experiment]
    ordered = in_commit_order(sorted((result, *usable), key=lambda one: one.at, reverse=True), is_ancestor)
    failed = [one for one in ordered if one.verdict == "fail"]
    bad = [result]
    for earlier in ordered[ordered.index(result) + 1 :]:
        if earlier.verdict == "pass" and not any(_have_same_commit(earlier, one) for one in failed):
            return Streak(bad[-1], earlier, len(bad))
        if earlier.verdict == "fail" or (earlier.verdict != "pass" and result.verdict != "fail"):
            bad.append(earlier)
    return Streak(bad[-1], None, len(bad))


def _have_same_commit(first: PastScenario, second: PastScenario) -> bool:
    return is_same_commit(first.subject.get("commit", ""), second.subject.get("commit", ""))


def split_off_late_runs(entries: Sequence[_Entry], is_ancestor: AncestryCheck) -> tuple[list[_Entry], list[_Entry]]:
    """Split entries into the usual ones, and those that ran after a later commit of the same branch and cluster.

    All three lists are sorted newest first.
    """
    tips: dict[tuple[str, str], str] = {}
    usual: list[_Entry] = []
    late: list[_Entry] = []
    for entry in reversed(entries):
        line, commit = _line_of(entry), commit_hash_of(entry)
        if commit and line in tips and is_ancestor(commit, tips[line]):
            late.append(entry)
            continue
        usual.append(entry)
        if commit:
            tips[line] = commit
    return usual[::-1], late[::-1]


def in_commit_order(entries: Sequence[_Entry], is_ancestor: AncestryCheck) -> list[_Entry]:
    """Move each late run of an older commit behind the runs of that commit's descendants. Both lists have the newest first."""
    ordered, late = split_off_late_runs(entries, is_ancestor)
    for entry in reversed(late):
        place = 0
        for number, other in enumerate(ordered):
            if _line_of(other) != _line_of(entry) or not commit_hash_of(other):
                continue
            if is_ancestor(commit_hash_of(entry), commit_hash_of(other)):
                place = number + 1
            elif place:
                break
        ordered.insert(place, entry)
    return ordered


def _line_of(entry: PastInvocation | PastScenario) -> tuple[str, str]:
    return short_branch(entry.subject.get("branch", "")), cluster_of(entry)
