"""Rules that select the git branch under which a failure cause is reported.

The default branch, branches with the usual release names, and branches with nightly runs each have their own messages and
tickets. All others, such as pull request branches, are reported together, so a thousand of them that fail for one cause give
one message. Earlier versions did not record the branch: their threads belong to the branch that the first message names, or
else to the default branch.
"""

from collections.abc import Collection, Mapping
from fnmatch import fnmatchcase
from typing import Final

from meshkit_chaos.gate.policy.model import DEFAULT_PROTECTED_BRANCHES
from meshkit_chaos.history.timeline import TRUNK_NAMES, short_branch
from meshkit_chaos.notify.decisions.threads import Thread

OTHER_BRANCHES: Final = "*"
"""The placeholder for all branches that are reported together. Git allows no branch of this name."""


def is_default_branch(branch: str, nightly: Mapping[str, str]) -> bool:
    """Return whether a git branch is the project's default branch.

    An empty name always is. Otherwise the default branch is the one named in ``nightly`` (the labels that identify nightly
    runs) or, if that names none, main, master or trunk.
    """
    names = (short_branch(nightly["branch"]),) if "branch" in nightly else TRUNK_NAMES
    return short_branch(branch) in names or not branch


def is_release_branch(branch: str, nightly: Mapping[str, str]) -> bool:
    """Return whether a branch has the usual name of a release branch."""
    return not is_default_branch(branch, nightly) and any(
        fnmatchcase(short_branch(branch), one) for one in DEFAULT_PROTECTED_BRANCHES if "*" in one
    )


def tracked_branch(branch: str, *, nightly: Mapping[str, str], nightly_branches: Collection[str]) -> str:
    """Return the git branch under which failures on ``branch`` are reported.

    The default branch, release branches and branches with nightly runs are reported under their own name. All others share the
    placeholder ``OTHER_BRANCHES``.
    """
    branch = short_branch(branch)
    usual = any(fnmatchcase(branch, one) for one in DEFAULT_PROTECTED_BRANCHES)
    return branch if usual or branch in nightly_branches or is_default_branch(branch, nightly) else OTHER_BRANCHES


def format_branch_suffix(branch: str, nightly: Mapping[str, str]) -> str:
    """Return " on BRANCH" for a message title, or "" for the default branch and branches reported together."""
    return "" if branch == OTHER_BRANCHES or is_default_branch(branch, nightly) else f" on {branch}"


def is_same_branch(branch: str, other: str, *, nightly: Mapping[str, str]) -> bool:
    """Return whether two names mean the same branch. An empty name means the default branch."""
    return short_branch(branch) == short_branch(other) or (
        "" in (branch, other) and is_default_branch(branch, nightly) and is_default_branch(other, nightly)
    )


def is_thread_on_branch(thread: Thread, branch: str, *, nightly: Mapping[str, str], nightly_branches: Collection[str]) -> bool:
    """Return whether a thread of notifications reports failures on a git branch.

    ``branch`` must come from ``tracked_branch``.
    """
    reported = (
        tracked_branch(thread.named_branch, nightly=nightly, nightly_branches=nightly_branches)
        if thread.branch is None
        else thread.branch
    )
    return is_same_branch(reported, branch, nightly=nightly)
