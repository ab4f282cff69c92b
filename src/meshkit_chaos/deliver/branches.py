"""Rules that select the git branch under which a failure cause is reported.

The default branch, branches with the usual release names, and branches with nightly runs each have their own messages and
tickets. All others, such as pull request branches, are reported together, so a thousand of them that fail for one cause give
one message. Earlier versions did not record the branch: their threads belong to the branch that the first message names, or
else to the default branch.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from fnmatch import fnmatchcase
from typing import Final

from meshkit_chaos.deliver.threads import Thread
from meshkit_chaos.gate.policy import USUAL_BRANCHES

SHARED: Final = "*"
"""The placeholder for all branches that are reported together. Git allows no branch of this name."""
_USUAL: Final = frozenset({"main", "master", "trunk"})


def is_default(branch: str, nightly: Mapping[str, str]) -> bool:
    """Return whether a branch is the default one: unnamed, or the one in ``nightly``, else main, master or trunk."""
    return branch in ({nightly["branch"]} if "branch" in nightly else _USUAL) or not branch


def is_release(branch: str, nightly: Mapping[str, str]) -> bool:
    """Return whether a branch has the usual name of a release branch."""
    return not is_default(branch, nightly) and any(fnmatchcase(branch, one) for one in USUAL_BRANCHES if "*" in one)


def tracked_branch(branch: str, *, nightly: Mapping[str, str], kept: Collection[str]) -> str:
    """Return the branch under which a branch's failures are reported: itself, or ``OTHER_BRANCHES``."""
    usual = any(fnmatchcase(branch, one) for one in USUAL_BRANCHES)
    return branch if usual or branch in kept or is_default(branch, nightly) else SHARED


def place_of(branch: str, nightly: Mapping[str, str]) -> str:
    """Return " on BRANCH" for a message title, or "" for the default branch and branches reported together."""
    return "" if branch == SHARED or is_default(branch, nightly) else f" on {branch}"


def same_branch(one: str, other: str, *, nightly: Mapping[str, str]) -> bool:
    """Return whether two names mean the same branch. An empty name means the default branch."""
    return one == other or ("" in (one, other) and is_default(one, nightly) and is_default(other, nightly))


def is_on(thread: Thread, branch: str, *, nightly: Mapping[str, str], kept: Collection[str]) -> bool:
    """Return whether a notification thread is about a branch, which must come from ``tracked_branch``."""
    told = tracked_branch(thread.said_branch, nightly=nightly, kept=kept) if thread.branch is None else thread.branch
    return same_branch(told, branch, nightly=nightly)
