"""Git checks of whether an overrides file was read from a protected branch, and access to its earlier versions."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.git import git_output, run_git
from meshkit_chaos.gate.policy.model import Policy

_MAX_VERSIONS: Final = 200
"""The number of a file's newest versions that are read."""
_HEADS: Final = "refs/heads/"
_REMOTES: Final = "refs/remotes/"


class CommitLocation(Struct, frozen=True, kw_only=True):
    """The position of a commit relative to the protected branches.

    ``branch``: the protected branch that contains it, or empty. ``instead``: a description of where it is otherwise.
    ``beneath``: the tip of a protected branch from which the commit differs only in the overrides file, as it does after an
    approval in the CI run.
    """

    branch: str = ""
    instead: str = ""
    beneath: str = ""


def locate_commit(ref: str, commit: str, file: Path, *, policy: Policy) -> CommitLocation:
    """Determine whether a git ref is on a protected branch, from which the gate may read overrides.

    An override raises a limit, so a branch that is only named like a release branch cannot grant one.
    """
    protects = policy.allows_overrides_from
    named = git_output(file.parent, "rev-parse", "--symbolic-full-name", ref)
    if named.startswith((_HEADS, _REMOTES)):
        name = _branch_name(named)
        return CommitLocation(branch=name) if protects(name) else CommitLocation(instead=f"the branch {name}")
    containing = git_output(file.parent, "for-each-ref", "--format=%(refname)", "--contains", commit, _HEADS, _REMOTES)
    names = [_branch_name(one) for one in containing.splitlines()]
    if found := next((name for name in names if protects(name)), ""):
        return CommitLocation(branch=found)
    beneath = next(_protected_tips_below(commit, file, protects), "")
    return CommitLocation(beneath=beneath, instead=f"{ref}, which is on {', '.join(names) or 'no branch'}")


def _branch_name(ref: str) -> str:
    """Return the branch name of a full ref: ``release/1.1`` for ``refs/remotes/origin/release/1.1``."""
    return ref.removeprefix(_HEADS) if ref.startswith(_HEADS) else ref.removeprefix(_REMOTES).partition("/")[2]


def _protected_tips_below(commit: str, file: Path, protects: Callable[[str], bool]) -> Iterator[str]:
    """Yield the tips of protected branches that a commit builds on and differs from only in ``file``."""
    tips = git_output(file.parent, "for-each-ref", "--format=%(objectname) %(refname)", _HEADS, _REMOTES)
    for line in tips.splitlines():
        tip, _, ref = line.partition(" ")
        if protects(_branch_name(ref)) and git_output(file.parent, "merge-base", tip, commit) == tip:
            changed = git_output(file.parent, "diff", "--name-only", "--relative", tip, commit).splitlines()
            whole = git_output(file.parent, "diff", "--name-only", tip, commit).splitlines()
            if changed == [file.name] and len(whole) == 1:
                yield tip


def may_miss_revocations(folder: Path, policy: Policy) -> bool:
    """Return whether the git clone fetches only some of the protected branches, as with ``--single-branch``.

    The gate could then miss the revocation of an override on another branch.
    """
    fetched = git_output(folder, "config", "--get-all", "remote.origin.fetch").split()
    sources = {one.lstrip("+").partition(":")[0].removeprefix(_HEADS) for one in fetched}
    others = set(policy.branches).difference(policy.default_branches, sources)
    return bool(fetched and others) and sources.isdisjoint(("*", "refs/*"))


def versions_with_revocations(file: Path, policy: Policy) -> Iterator[bytes]:
    """Yield each version of the overrides file that may hold a revocation, from reviewed branches and their history."""
    listed = git_output(file.parent, "for-each-ref", "--format=%(objectname) %(refname)", _HEADS, _REMOTES).splitlines()
    tips = dict.fromkeys(tip for tip, ref in map(str.split, listed) if policy.reviews(_branch_name(ref)))
    if not tips:
        return
    path = f":(literal){file.name}"
    past = git_output(
        file.parent, "log", "--first-parent", f"--max-count={_MAX_VERSIONS}", "--format=%H", *tips, "--", path
    ).split()
    found = git_output(file.parent, "grep", "-lzFw", "-e", "revoked", *dict.fromkeys((*tips, *past)), "--", path)
    for commit in (name.partition(":")[0] for name in found.split("\0") if name):
        yield run_git(file.parent, "cat-file", "blob", f"{commit}:./{file.name}").stdout


def earlier_versions(commit: str, file: Path) -> Iterator[bytes]:
    """Yield a file's content at each change up to a commit, oldest first. A shallow clone gives fewer versions."""
    listed = git_output(
        file.parent, "log", "--full-history", f"--max-count={_MAX_VERSIONS}", "--format=%H", commit, "--", file.name
    )
    for revision in reversed(listed.splitlines()):
        shown = run_git(file.parent, "cat-file", "blob", f"{revision}:./{file.name}")
        if shown.returncode == 0:
            yield shown.stdout
