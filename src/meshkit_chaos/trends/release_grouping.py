"""Groups invocations into releases by one key of their subject.

The newest release of the trunk comes first, then the releases of protected branches, and then all others, such as those of pull
requests. Each group is sorted newest first.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from fnmatch import fnmatchcase
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.override_data_model import is_glob
from meshkit_chaos.gate.policy_data_model import DEFAULT_PROTECTED_BRANCHES, Policy
from meshkit_chaos.history.data_model import PastInvocation
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.history.timeline import branch_of, is_same_commit

DEFAULT_RELEASE_KEYS: Final = ("version", "branch")
"""The subject keys that usually identify a release."""
TRUNK, PROTECTED, OTHER = range(3)
MAX_BRANCH_COLUMNS: Final = 12
"""The maximum number of protected branches that get a column."""
NEWEST_PER_BRANCH: Final = 15
"""The number of newest invocations kept for each protected branch, however many other branches ran since."""

BranchRanker = Callable[[str], int]
"""A function that classifies a branch name as ``TRUNK``, ``PROTECTED`` or ``OTHER``."""


class Release(Struct, frozen=True, kw_only=True):
    """A release with the invocations that tested it, newest first.

    ``branch`` is the branch that built it last or, for the first release, the most important branch that built it.
    """

    name: str
    at: int
    invocations: tuple[PastInvocation, ...]
    branch: str = ""


def find_release_key(invocations: Iterable[PastInvocation], *, preferred: str = "") -> str:
    """Return the build label that identifies releases: ``preferred``, or else ``version`` or ``branch``, if in use.

    If the invocations have neither label, the result is ``version``.
    """
    candidates = tuple(invocations)
    return preferred or next(
        (one for one in DEFAULT_RELEASE_KEYS if any(one in past.subject for past in candidates)), DEFAULT_RELEASE_KEYS[0]
    )


def make_branch_ranker(policy: Policy | None) -> BranchRanker:
    """Return a function that classifies branches as trunk, protected or other, according to a policy.

    Protected branches that the policy names without a glob count as the trunk.
    """
    names = (policy.branches if policy is not None else ()) or DEFAULT_PROTECTED_BRANCHES
    trunks = {one for one in names if not is_glob(one)}

    def rank(branch: str) -> int:
        """Classify a branch as ``TRUNK``, ``PROTECTED`` or ``OTHER``."""
        return TRUNK if branch in trunks else PROTECTED if any(fnmatchcase(branch, one) for one in names) else OTHER

    return rank


def rank_all_equal(branch: str) -> int:
    """Return ``OTHER`` for every branch, so that no branch takes precedence."""
    del branch
    return OTHER


def find_leading_invocation(invocations: Sequence[PastInvocation], rank: BranchRanker) -> PastInvocation:
    """Return the newest invocation of the most important branch from a non-empty list, sorted newest first."""
    return min(invocations, key=lambda one: rank(branch_of(one)))


def label_of(invocation: PastInvocation, key: str) -> str:
    """Return an invocation's label ``key``, or "". A branch has one name, however the CI service spelled it."""
    return branch_of(invocation) if key == "branch" else invocation.subject.get(key, "")


def group_releases(
    invocations: Iterable[PastInvocation], *, key: str, limit: int = 5, rank: BranchRanker = rank_all_equal
) -> tuple[Release, ...]:
    """Group invocations (newest first) into releases by the build label ``key``, and return the ``limit`` most important.

    When grouping by branch, every protected branch is included, up to ``MAX_BRANCH_COLUMNS``.
    """
    keyed = [past for past in invocations if key in past.subject]
    grouped: dict[str, list[PastInvocation]] = {}
    for past in keyed:
        grouped.setdefault(label_of(past, key), []).append(past)
    lead = find_leading_invocation(keyed, rank) if keyed else None
    first = label_of(lead, key) if lead is not None else ""
    ordered = []
    for name, group in grouped.items():
        selected = _drop_unprotected(group, rank)
        branch = branch_of(lead if lead is not None and name == first else selected[0])
        ordered.append(Release(name=name, at=selected[0].at, invocations=tuple(selected), branch=branch))
    ordered.sort(key=lambda one: (one.name != first, rank(one.branch) == OTHER))
    protected_count = sum(rank(one.branch) != OTHER for one in ordered) if key == "branch" else 0
    return tuple(ordered[: max(limit, min(protected_count, MAX_BRANCH_COLUMNS))])


def with_runs_of_its_commit(
    release: Release, invocations: Iterable[PastInvocation], *, key: str, rank: BranchRanker
) -> Release:
    """Add to a release the other invocations of its newest commit that failed, or that have no ``key`` label.

    A commit is often tested before it gets its version, and a new label does not clear a failure.
    """
    commit = release.invocations[0].subject.get("commit", "")

    def belongs(one: PastInvocation) -> bool:
        is_unlabelled = key not in one.subject and (rank(branch_of(one)) != OTHER or not branch_of(one))
        return is_same_commit(one.subject.get("commit", ""), commit) and (one.verdict == "fail" or is_unlabelled)

    own = {one.invocation for one in release.invocations}
    added = [one for one in invocations if one.invocation not in own and belongs(one)]
    if not added:
        return release
    of_commit = [one for one in release.invocations if is_same_commit(one.subject.get("commit", ""), commit)]
    newest = sorted((*of_commit, *added), key=lambda one: one.at, reverse=True)
    return structs.replace(release, invocations=(*newest, *(one for one in release.invocations if one not in of_commit)))


def _drop_unprotected(invocations: list[PastInvocation], rank: BranchRanker) -> list[PastInvocation]:
    """Drop a release's invocations on unprotected branches, if a protected branch also built the release."""
    kept = [one for one in invocations if rank(branch_of(one)) != OTHER or not branch_of(one)]
    return kept if any(map(branch_of, kept)) else invocations


def select_recent_invocations(
    invocations: Sequence[PastInvocation], *, newest: int, rank: BranchRanker
) -> tuple[PastInvocation, ...]:
    """Return the ``newest`` invocations, plus the newest ones of each protected branch in each cluster.

    This prevents busy branches from hiding a protected branch.
    """
    seen: Counter[tuple[str, str]] = Counter()
    selected = []
    for number, invocation in enumerate(invocations):
        branch, cluster = branch_of(invocation), cluster_of(invocation)
        seen[branch, cluster] += 1
        kept = rank(branch) != OTHER if branch else bool(cluster)
        if number < newest or (kept and seen[branch, cluster] <= NEWEST_PER_BRANCH):
            selected.append(invocation)
    return tuple(selected)
