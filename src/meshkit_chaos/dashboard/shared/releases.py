"""Releases: invocations grouped by one key of their subject. Pure.

The newest release of the trunk comes first, then those of protected branches, then all others, such as those of pull requests;
within each group the newest first.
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
"""Keys of a subject that usually tell releases apart."""
TRUNK, PROTECTED, OTHER = range(3)
BRANCH_COLUMNS: Final = 12
"""Maximum number of protected branches with a column."""
NEWEST_PER_BRANCH: Final = 15
"""Newest invocations of each protected branch that are looked at, even if many other branches ran since."""

Rank = Callable[[str], int]
"""The name of a branch → ``TRUNK``, ``PROTECTED`` or ``OTHER``."""


class Release(Struct, frozen=True, kw_only=True):
    """``invocations``: newest first. ``branch``: the one that built it last; of the first release, the most important one."""

    name: str
    at: int
    invocations: tuple[PastInvocation, ...]
    branch: str = ""


def release_key(invocations: Iterable[PastInvocation], *, wanted: str = "") -> str:
    """The key that tells releases apart: the wanted one, else the first usual one that any subject has."""
    held = tuple(invocations)
    return wanted or next((one for one in KEYS if any(one in past.subject for past in held)), KEYS[0])


def branch_ranks(policy: Policy | None) -> Rank:
    """The ranks of branches by a policy: its protected branches, of which those named without a glob are the trunk."""
    names = (policy.branches if policy is not None else ()) or USUAL_BRANCHES
    trunks = {one for one in names if not is_glob(one)}

    def rank(branch: str) -> int:
        return TRUNK if branch in trunks else PROTECTED if any(fnmatchcase(branch, one) for one in names) else OTHER

    return rank


def no_ranks(branch: str) -> int:
    """Gives all branches the same rank."""
    del branch
    return OTHER


def leading_invocation(invocations: Sequence[PastInvocation], rank: Rank) -> PastInvocation:
    """The newest invocation of the most important branch. ``invocations``: newest first, at least one."""
    return min(invocations, key=lambda one: rank(_branch(one)))


def releases(invocations: Iterable[PastInvocation], *, key: str, most: int = 5, rank: Rank = no_ranks) -> tuple[Release, ...]:
    """The first releases, up to ``most``; by branch, every protected one. ``invocations``: newest first."""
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
    """Leaves out pull requests of a release that protected branches build, too."""
    own = [one for one in invocations if rank(_branch(one)) != OTHER or not _branch(one)]
    return own if any(map(_branch, own)) else invocations


def newest_with_branches(invocations: Sequence[PastInvocation], *, newest: int, rank: Rank) -> tuple[PastInvocation, ...]:
    """The newest invocations, and the newest of each protected branch in each cluster, so that the others do not hide it."""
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
