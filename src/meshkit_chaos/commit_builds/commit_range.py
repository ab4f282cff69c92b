"""The commits between a good and a bad build, and their ancestry.

A commit is identified by its position: the good commit is 0, parents come before their children, and the bad commit is last. A
set of commits is an integer with one bit for each position, because a search intersects thousands of sets for every run.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, TypeAlias

from msgspec import Struct

CommitSet: TypeAlias = int
GOOD: Final = 0


class Commit(Struct, frozen=True, kw_only=True):
    """A git commit. ``reverts`` is the id of the commit that it reverts according to its message, or empty."""

    id: str
    parents: tuple[str, ...] = ()
    author: str = ""
    subject: str = ""
    reverts: str = ""

    @property
    def short(self) -> str:
        """The first ten characters of the commit id."""
        return self.id[:10]

    def __str__(self) -> str:
        return f"{self.short} “{self.subject}” by {self.author}"


def to_commit_set(indexes: Iterable[int]) -> CommitSet:
    """Convert the positions of commits in a bisect range into a bit set, an integer with one bit per commit."""
    return sum(1 << position for position in set(indexes))


def iter_positions(commits: CommitSet) -> Iterator[int]:
    """Yield the positions of the commits in a bit set, oldest first."""
    while commits:
        lowest = commits & -commits
        yield lowest.bit_length() - 1
        commits ^= lowest


class CommitRange:
    """The graph of the commits from a good to a bad commit, indexed by position.

    The ``ancestors`` and ``descendants`` of a commit include the commit itself. The good commit represents everything older.
    ``behind`` holds the commits on branches that forked before the good commit and have not merged it.
    """

    def __init__(self, commits: Sequence[Commit]) -> None:
        self.commits = tuple(commits)
        self.position = {commit.id: position for position, commit in enumerate(commits)}
        self.bad = len(commits) - 1
        self.all = to_commit_set(range(len(commits)))
        self.parents = [[], *([self.position.get(one, GOOD) for one in commit.parents] or [GOOD] for commit in commits[1:])]
        self.ancestors = [1 << position for position in range(len(commits))]
        self.descendants = self.ancestors.copy()
        edges = [(parent, child) for child, parents in enumerate(self.parents) for parent in parents]
        for parent, child in edges:
            self.ancestors[child] |= self.ancestors[parent]
        for parent, child in reversed(edges):
            self.descendants[parent] |= self.descendants[child]
        with_good = {commits[GOOD].id}
        for commit in commits[1:]:
            if with_good.intersection(commit.parents):
                with_good.add(commit.id)
        self.behind = self.all & ~to_commit_set(self.position[name] for name in with_good)
        self.reverted_by = {
            self.position[commit.reverts]: position
            for position, commit in enumerate(commits)
            if self.position.get(commit.reverts, GOOD) != GOOD
        }

    def contains(self, commit: int, ancestor: int) -> bool:
        """Return whether one commit contains another: it is that ``ancestor`` or descends from it.

        Both commits are given by their position in the range.
        """
        return bool(self.ancestors[commit] >> ancestor & 1)

    def parent_outside_range(self, commit: int) -> str:
        """Return the id of a commit's first parent if that parent is older than the bisected range, or else "".

        Such a parent is never tested. ``commit`` is a position in the range.
        """
        return next((name for name in self.commits[commit].parents[:1] if name not in self.position), "")

    def find_merge_commit(self, commit: int) -> int | None:
        """Return the position of the merge commit that brought a commit from a branch into the first-parent history.

        That is the history of the range's newest (bad) commit. Return None if the commit was made directly on it.
        """
        mainline = self.bad
        while self.contains(self.parents[mainline][0], commit):
            mainline = self.parents[mainline][0]
        return None if mainline == commit else mainline
