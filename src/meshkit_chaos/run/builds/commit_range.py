"""The commits between a good and a bad build, and their ancestry.

A commit is identified by its position: the oldest commit is 0, and parents come before their children. A
set of commits is an integer with one bit for each position, because a search intersects thousands of sets for every run.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct

type CommitSet = int
OLDEST: Final = 0


class Commit(Struct, frozen=True, kw_only=True):
    """A git commit. ``reverts`` is the id of the commit that it reverts according to its message, or empty."""

    id: str
    parents: tuple[str, ...] = ()
    author: str = ""
    subject: str = ""
    reverts: str = ""

    @property
    def short(self) -> str:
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
    """The graph of the commits between a good and a bad commit, indexed by position.

    The ``ancestors`` and ``descendants`` of a commit include the commit itself. The oldest commit represents everything older.
    ``behind`` holds the commits on branches that forked before the oldest commit and have not merged it.
    The oldest commit is the good one, unless the search is for a fix.
    """

    def __init__(self, commits: Sequence[Commit], *, seeks_fix: bool = False) -> None:
        self.commits = tuple(commits)
        self.position = {commit.id: position for position, commit in enumerate(commits)}
        self.seeks_fix, self.newest = seeks_fix, len(commits) - 1
        self.good, self.bad = (self.newest, OLDEST) if seeks_fix else (OLDEST, self.newest)
        self.all = to_commit_set(range(len(commits)))
        self.parents = [
            [],
            *([self.position.get(parent, OLDEST) for parent in commit.parents] or [OLDEST] for commit in commits[1:]),
        ]
        self.ancestors = [1 << position for position in range(len(commits))]
        self.descendants = self.ancestors.copy()
        edges = [(parent, child) for child, parents in enumerate(self.parents) for parent in parents]
        for parent, child in edges:
            self.ancestors[child] |= self.ancestors[parent]
        for parent, child in reversed(edges):
            self.descendants[parent] |= self.descendants[child]
        with_oldest = {commits[OLDEST].id}
        for commit in commits[1:]:
            if with_oldest.intersection(commit.parents):
                with_oldest.add(commit.id)
        self.behind = self.all & ~to_commit_set(self.position[name] for name in with_oldest)
        self.reverted_by = {
            self.position[commit.reverts]: position
            for position, commit in enumerate(commits)
            if self.position.get(commit.reverts, OLDEST) != OLDEST
        }

    def failing_if(self, answer: int) -> CommitSet:
        """Return the commits that have the failure if ``answer`` is the commit that the search is for."""
        return self.all & ~self.descendants[answer] if self.seeks_fix else self.descendants[answer]

    def answers_that_fail(self, commit: int) -> CommitSet:
        """Return the possible answers of the search under which a commit has the failure."""
        return self.all & ~self.ancestors[commit] if self.seeks_fix else self.ancestors[commit]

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

        That is the history of the range's newest commit. Return None if the commit was made directly on it.
        """
        mainline = self.newest
        while self.contains(self.parents[mainline][0], commit):
            mainline = self.parents[mainline][0]
        return None if mainline == commit else mainline
