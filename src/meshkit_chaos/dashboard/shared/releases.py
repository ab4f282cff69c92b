"""Groups invocations into releases by one key of their subject.

The newest release of the trunk comes first, then the releases of protected branches, and then all others, such as those of pull
requests. Each group is sorted newest first.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from fnmatch import fnmatchcase
from typing import Final

from msgspec import Struct

from meshkit_chaos.gate.overrides import is_glob
from meshkit_chaos.gate.policy import USUAL_BRANCHES, Policy
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.model import PastInvocation

KEYS: Final = ("version", "branch")
"""The subject keys that usually identify a release."""
TRUNK, PROTECTED, OTHER = range(3)
BRANCH_COLUMNS: Final = 12
"""The maximum number of protected branches that get a column."""
NEWEST_PER_BRANCH: Final = 15
"""The number of newest invocations kept for each protected branch, however many other branches ran since."""

Rank = Callable[[str], int]
"""A function that classifies a branch name as ``TRUNK``, ``PROTECTED`` or ``OTHER``."""


class Release(Struct, frozen=True, kw_only=True):
    """A release with the invocations that tested it, newest first.

    ``branch`` is the branch that built it last or, for the first release, the most important branch that built it.
    """

    name: str
    at: int
    invocations: tuple[PastInvocation, ...]
    branch: str = ""


def release_key(invocations: Iterable[PastInvocation], *, wanted: str = "") -> str:
    """Return the subject key that identifies releases: ``preferred``, or else the first default key that is in use."""
    held = tuple(invocations)
    return wanted or next((one for one in KEYS if any(one in past.subject for past in held)), KEYS[0])


def branch_ranks(policy: Policy | None) -> Rank:
    """Return a function that classifies branches as trunk, protected or other, according to a policy.

    Protected branches that the policy names without a glob count as the trunk.
    """
    names = (policy.branches if policy is not None else ()) or USUAL_BRANCHES
    trunks = {one for one in names if not is_glob(one)}

    def rank(branch: str) -> int:
        """Classify a branch as ``TRUNK``, ``PROTECTED`` or ``OTHER``."""
        return TRUNK if branch in trunks else PROTECTED if any(fnmatchcase(branch, one) for one in names) else OTHER

    return rank


def no_ranks(branch: str) -> int:
    """Return ``OTHER`` for every branch, so that no branch takes precedence."""
    del branch
    return OTHER


def leading_invocation(invocations: Sequence[PastInvocation], rank: Rank) -> PastInvocation:
    """Return the newest invocation of the most important branch from a non-empty list, sorted newest first."""
    return min(invocations, key=lambda one: rank(_branch(one)))


def releases(invocations: Iterable[PastInvocation], *, key: str, most: int = 5, rank: Rank = no_ranks) -> tuple[Release, ...]:
    """Group invocations (newest first) into releases by a subject key, and return the ``limit`` most important.

    When grouping by branch, every protected branch is included, up to ``MAX_BRANCH_COLUMNS``.
    """
    held = [past for past in invocations if key in past.subject]
    found: dict[str, list[PastInvocation]] = {}
    for past in held:
        found.setdefault(past.subject[key], []).append(past)
    lead = leading_invocation(held, rank) if held else None
    first = lead.subject[key] if lead is not None else ""
    every = []
    for name, all_of_it in found.items():
        ones = _of_its_own(all_of_it, rank)
        branch = _branch(lead if lead is not None and name == first else ones[0])
        every.append(Release(name=name, at=ones[0].at, invocations=tuple(ones), branch=branch))
    every.sort(key=lambda one: (one.name != first, rank(one.branch) == OTHER))
    kept = sum(rank(one.branch) != OTHER for one in every) if key == "branch" else 0
    return tuple(every[: max(most, min(kept, BRANCH_COLUMNS))])


def _of_its_own(invocations: list[PastInvocation], rank: Rank) -> list[PastInvocation]:
    """Drop a release's invocations on unprotected branches, if a protected branch also built the release."""
    own = [one for one in invocations if rank(_branch(one)) != OTHER or not _branch(one)]
    return own if any(map(_branch, own)) else invocations


def newest_with_branches(invocations: Sequence[PastInvocation], *, newest: int, rank: Rank) -> tuple[PastInvocation, ...]:
    """Return the ``newest`` invocations, plus the newest ones of each protected branch in each cluster.

    This prevents busy branches from hiding a protected branch.
    """
    seen: Counter[tuple[str, str]] = Counter()
    found = []
    for number, one in enumerate(invocations):
        branch, cluster = _branch(one), cluster_of(one)
        seen[branch, cluster] += 1
        kept = rank(branch) != OTHER if branch else bool(cluster)
        if number < newest or (kept and seen[branch, cluster] <= NEWEST_PER_BRANCH):
            found.append(one)
    return tuple(found)


def _branch(one: PastInvocation) -> str:
    return one.subject.get("branch", "")
