"""Under which branch a cause is reported: each branch that is tested by itself has its own messages and tickets. Pure.

Those branches are the default one, the usual names of releases, and whatever has nightlies. All others, such as those of pull
requests, are reported together: a thousand of them that fail for one cause are one message. Earlier versions did not record the
branch: there it is the one that the first message names, or else the default one.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from fnmatch import fnmatchcase
from typing import Final

from meshkit_chaos.deliver.threads import Thread
from meshkit_chaos.gate.policy import USUAL_BRANCHES

SHARED: Final = "*"
"""Stands for all branches that are reported together; git allows no branch of this name."""
_USUAL: Final = frozenset({"main", "master", "trunk"})


def is_default(branch: str, nightly: Mapping[str, str]) -> bool:
    """Whether it is the branch that is meant where none is named."""
    return branch in ({nightly["branch"]} if "branch" in nightly else _USUAL) or not branch


def is_release(branch: str, nightly: Mapping[str, str]) -> bool:
    """Whether a branch has the usual name of a release branch."""
    return not is_default(branch, nightly) and any(fnmatchcase(branch, one) for one in USUAL_BRANCHES if "*" in one)


def tracked_branch(branch: str, *, nightly: Mapping[str, str], kept: Collection[str]) -> str:
    """The branch under which its causes are reported. ``kept``: the branches that have nightlies."""
    usual = any(fnmatchcase(branch, one) for one in USUAL_BRANCHES)
    return branch if usual or branch in kept or is_default(branch, nightly) else SHARED


def place_of(branch: str, nightly: Mapping[str, str]) -> str:
    """A branch at the end of what a title says of a cause; nothing for the default one, which is meant without a word."""
    return "" if branch == SHARED or is_default(branch, nightly) else f" on {branch}"


def same_branch(one: str, other: str, *, nightly: Mapping[str, str]) -> bool:
    """Whether two are one. Where none is named the default branch is meant, on either side."""
    return one == other or ("" in (one, other) and is_default(one, nightly) and is_default(other, nightly))


def is_on(thread: Thread, branch: str, *, nightly: Mapping[str, str], kept: Collection[str]) -> bool:
    """Whether a thread is about a branch, which is one of ``tracked_branch``."""
    told = tracked_branch(thread.said_branch, nightly=nightly, kept=kept) if thread.branch is None else thread.branch
    return same_branch(told, branch, nightly=nightly)
