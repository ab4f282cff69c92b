"""Git checks of whether an overrides file was read from a protected branch, and access to its earlier versions."""

import io
import os
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.git import git_output, run_git
from meshkit_chaos.gate.evidence.commits import differs_only_in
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
    """An override raises a limit, so a branch that is only named like a release branch cannot grant one."""
    protects = policy.allows_overrides_from
    named = git_output(file.parent, "rev-parse", "--symbolic-full-name", ref)
    if named.startswith((_HEADS, _REMOTES)):
        name = _branch_name(named)
        return CommitLocation(branch=name) if protects(name) else CommitLocation(instead=f"the branch {name}")
    containing = git_output(file.parent, "for-each-ref", "--format=%(refname)", "--contains", commit, _HEADS, _REMOTES)
    names = [_branch_name(one) for one in containing.splitlines()]
    if found := next((name for name in names if protects(name)), ""):
        return CommitLocation(branch=found)
    below = (tip for tip in _list_tips(file.parent, protects) if git_output(file.parent, "merge-base", tip, commit) == tip)
    beneath = next((tip for tip in below if differs_only_in(file, tip, commit)), "")
    return CommitLocation(beneath=beneath, instead=f"{ref}, which is on {', '.join(names) or 'no branch'}")


def _branch_name(ref: str) -> str:
    return ref.removeprefix(_HEADS) if ref.startswith(_HEADS) else ref.removeprefix(_REMOTES).partition("/")[2]


def _list_tips(folder: Path, protects: Callable[[str], bool]) -> list[str]:
    listed = git_output(folder, "for-each-ref", "--format=%(objectname) %(refname)", _HEADS, _REMOTES).splitlines()
    return list(dict.fromkeys(tip for tip, ref in map(str.split, listed) if protects(_branch_name(ref))))


def may_miss_revocations(folder: Path, policy: Policy) -> bool:
    """Return whether the clone fetches only some of the protected branches, as with ``--single-branch``."""
    fetched = git_output(folder, "config", "--get-all", "remote.origin.fetch").split()
    sources = {one.lstrip("+").partition(":")[0].removeprefix(_HEADS) for one in fetched}
    others = set(policy.branches).difference(policy.default_branches, sources)
    return bool(fetched and others) and sources.isdisjoint(("*", "refs/*"))


def versions_with_revocations(file: Path, policy: Policy) -> Iterator[bytes]:
    """Yield each version of the overrides file that may hold a revocation, from reviewed branches and their history."""
    if not (tips := _list_tips(file.parent, policy.reviews)):
        return
    path = f":(literal){file.name}"
    past = git_output(
        file.parent, "log", "--first-parent", f"--max-count={_MAX_VERSIONS}", "--format=%H", *tips, "--", path
    ).split()
    found = git_output(file.parent, "grep", "-lzFw", "-e", "revoked", *dict.fromkeys((*tips, *past)), "--", path)
    yield from _read_versions([name.partition(":")[0] for name in found.split("\0") if name], file)


def earlier_versions(commit: str, file: Path) -> Iterator[bytes]:
    """Yield a file's content at each change up to a commit, oldest first. A shallow clone gives fewer versions."""
    log = ("log", "--full-history", "--reverse", f"--max-count={_MAX_VERSIONS}", "--format=%H", commit, "--", file.name)
    return _read_versions(git_output(file.parent, *log).split(), file)


def _read_versions(commits: Sequence[str], file: Path) -> Iterator[bytes]:
    request = os.fsencode("".join(f"{commit}:./{file.name}\n" for commit in commits))
    output = io.BytesIO(run_git(file.parent, "cat-file", "--batch=%(objectsize)", stdin=request).stdout if commits else b"")
    while header := output.readline().strip():
        if header.isdigit():  # otherwise the commit deleted the file
            yield output.read(int(header) + 1)[:-1]
