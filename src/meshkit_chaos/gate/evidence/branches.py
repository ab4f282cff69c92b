"""The branch that a build belongs to, and so the commit whose files set its scenarios and limits (rule 2).

Only the policy's own branch and the branches that the policy lists are reviewed, so only they may change limits. Anyone can
create a branch that is named like a release branch, so such a branch keeps the limits from the point where it forked.
"""

import re
import shlex
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.base.git import git_output, is_shallow
from meshkit_chaos.gate.evidence.commits import full_hash
from meshkit_chaos.gate.policy.model import DEFAULT_PROTECTED_BRANCHES, Policy
from meshkit_chaos.gate.policy.required import LimitSource, Obstacle

_FETCH: Final = "fetch it and check the gate again"


class Branches:
    """The branches beside the policy's ref, such as ``origin/*`` for ``origin/main``."""

    def __init__(self, policy: Policy, ref: str, folder: Path) -> None:
        self._policy, self._ref, self._folder = policy, ref, folder
        self._trunk = full_hash(ref, folder)
        full = self._git("rev-parse", "--verify", "--quiet", "--symbolic-full-name", "--end-of-options", ref)
        self._remote = full.split("/")[2] if full.startswith("refs/remotes/") else "origin"
        self._prefix = "refs/heads/" if full.startswith("refs/heads/") else f"refs/remotes/{self._remote}/"

    def find_limit_source(self, commit: str, labels: Sequence[str]) -> LimitSource:
        """Return the source for a commit, which is empty if git does not know it. ``labels`` name branches, best first."""
        made_on = self._find_release_branches(commit) if commit else []
        branch = next(iter((*(name for name in labels if name in made_on), *made_on, *labels)), "")
        base = self._merge_base(self._trunk, commit)
        obstacle = self._shallow_clone() if commit and not base else None
        on_trunk = {"ref": self._ref, "commit": self._trunk, "base": base, "trunk": self._trunk}
        if not branch or branch in self._policy.default_branches or not self._policy.protects(branch):
            own = branch or (self._policy.own_branch if base == commit else "")
            return LimitSource(branch=own, obstacle=obstacle, **on_trunk)
        ref, tip = (self._prefix + branch).split("/", 2)[2], self._tip(branch)
        if not tip:
            is_former_default = branch in DEFAULT_PROTECTED_BRANCHES and not self._policy.reviews(branch)
            return LimitSource(branch=branch, obstacle=None if is_former_default else self._unfetched(branch), **on_trunk)
        if commit and branch not in made_on and not self._is_on(commit, tip):
            return LimitSource(branch=branch, why=f"the build is not on {ref}", obstacle=obstacle, **on_trunk)
        if self._policy.reviews(branch):
            return LimitSource(branch=branch, ref=ref, commit=tip, base=self._merge_base(tip, commit), trunk=self._trunk)
        if not (fork := self._fork_point(self._trunk, commit or tip)):
            return LimitSource(branch=branch, obstacle=self._shallow_clone(), **on_trunk)
        why = f"{branch} forked there, and cannot change the limits unless the policy lists it in `branches`"
        return LimitSource(branch=branch, ref=self._ref, commit=fork, base=fork, trunk=self._trunk, why=why)

    def explain_unknown_commit(self, given: str, tested: Iterable[str]) -> Obstacle | None:
        """Explain how to fetch a commit that git does not know, because its branch may have scenarios of its own.

        Return None for an opaque id: one that is no hash, or whose builds come from another repository.
        """
        refspecs = self._git("config", "--get-all", f"remote.{self._remote}.fetch").split()
        if not re.fullmatch(r"[0-9a-fA-F]{7,64}", given.strip()) or not refspecs:
            return None
        cause = f"this clone lacks the commit {given.strip()[:12]}"
        if is_shallow(self._folder) or not any(one.lstrip("+").startswith(("refs/heads/*:", "refs/*:")) for one in refspecs):
            return Obstacle(cause, _FETCH, self._fetch_all())
        if len(given) < 40 or not any(len(one) >= 40 and full_hash(one, self._folder) for one in tested):  # a full hash
            return None
        return Obstacle(cause, f"push it if necessary, {_FETCH}", shlex.join(["git", "fetch", self._remote, given]))

    def _find_release_branches(self, commit: str) -> list[str]:
        """Return the release branches on which, or on top of which, a commit was made. Reviewed ones come first."""
        if (fork := self._fork_point(self._trunk, commit)) in ("", commit):
            return []
        names = self._list_containing(fork)
        tips = {one: self._tip(one) for one in names if self._policy.protects(one) and one not in self._policy.default_branches}
        bases = {name: self._merge_base(commit, tip) for name, tip in tips.items()}
        # A commit that was merged into a release branch, through main for example, was not made there.
        own = {name: base for name, base in bases.items() if base != fork and self._fork_point(tips[name], base) == base}
        older = {one for one in own.values() for other in own.values() if one != other == self._newer(one, other)}
        return sorted((name for name in own if own[name] not in older), key=lambda name: not self._policy.reviews(name))

    def _is_on(self, commit: str, tip: str) -> bool:
        """Return whether a branch has a commit, or the commit is a hotfix that left the default branch where it did."""
        fork = self._fork_point(self._trunk, commit)
        return self._merge_base(commit, tip) == commit or (
            fork not in ("", commit) and fork == self._fork_point(self._trunk, tip)
        )

    def _fork_point(self, tip: str, commit: str) -> str:
        """Return the newest ancestor of a commit that was once the tip of a branch.

        The merge base will not do: after a merge back into that branch, it is the commit itself.
        """
        since = self._git("rev-list", "--first-parent", tip, f"^{commit}").split() if tip != commit else []
        return full_hash(f"{since[-1]}^", self._folder) if since else self._merge_base(tip, commit)

    def _list_containing(self, commit: str) -> list[str]:
        refs = self._git("for-each-ref", "--format=%(refname)", "--contains", commit, self._prefix)
        return [ref.removeprefix(self._prefix) for ref in refs.splitlines()]

    def _newer(self, one: str, other: str) -> str:
        return other if self._merge_base(one, other) == one else one

    def _merge_base(self, one: str, other: str) -> str:
        return one if one == other else self._git("merge-base", one, other) if one and other else ""

    def _tip(self, branch: str) -> str:
        return full_hash(self._prefix + branch, self._folder)

    def _shallow_clone(self) -> Obstacle | None:
        cause = "this clone is too shallow to show which branch the build is on"
        return Obstacle(cause, _FETCH, self._fetch_all()) if is_shallow(self._folder) else None

    def _unfetched(self, branch: str) -> Obstacle:
        return Obstacle(
            f"the build is on the branch {branch}, which this clone does not have",
            f"if the build is on another branch, pass --subject branch=NAME; if {branch} was deleted, push its last commit "
            f"under that name again; otherwise {_FETCH}",
            shlex.join(["git", "fetch", self._remote, f"+{branch}:{self._prefix}{branch}"]),
        )

    def _fetch_all(self) -> str:
        refspec = f"+refs/heads/*:refs/remotes/{self._remote}/*"
        return shlex.join(["git", "fetch", *["--unshallow"] * is_shallow(self._folder), self._remote, refspec])

    def _git(self, *arguments: str) -> str:
        return git_output(self._folder, *arguments)


def find_policy_branch(policy_ref: str | None, folder: Path) -> str:
    """Return the remote branch that the policy is read from, or else the remote's default branch. Empty if unknown."""
    for ref in filter(None, (policy_ref, "refs/remotes/origin/HEAD")):
        name = git_output(folder, "rev-parse", "--verify", "--quiet", "--symbolic-full-name", "--end-of-options", ref)
        if name.startswith("refs/remotes/"):
            return name.split("/", 3)[3]
    return ""


def find_default_ref(policy: Policy) -> str | None:
    """Return the ref of the policy's default branch, preferably on ``origin``."""
    refs = (f"{remote}{branch}" for remote in ("origin/", "") for branch in policy.default_branches)
    return next((ref for ref in refs if full_hash(ref, Path(policy.folder))), None)
