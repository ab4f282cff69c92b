"""Finds the runs that show nothing about a branch's current state: experiments, and late runs of older commits."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeVar

from meshkit_chaos.history.data_model import PastInvocation, PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.history.timeline import commit_hash_of
from meshkit_chaos.trends.results_by_branch import branch_of

AncestryCheck = Callable[[str, str], bool]
"""A function that returns whether the first commit hash is known to be a proper ancestor of the second."""
EXPERIMENT: Final = "a newer run with uncommitted changes or another commit's files does not count"
OLDER_COMMIT: Final = "a newer run of an older commit does not count"
_Entry = TypeVar("_Entry", PastInvocation, PastScenario)


def unknown_ancestry(commit: str, other: str) -> bool:
    """Return False for any two commits. This is the default without a git repository."""
    del commit, other
    return False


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


def committed_results(results: Sequence[PastScenario], is_ancestor: AncestryCheck) -> list[PastScenario]:
    """Return a scenario's valid results without experiments, newest commit first."""
    return in_commit_order([one for one in results if one.counts and not one.context.is_experiment], is_ancestor)


def _line_of(entry: PastInvocation | PastScenario) -> tuple[str, str]:
    return branch_of(entry.subject), cluster_of(entry)
