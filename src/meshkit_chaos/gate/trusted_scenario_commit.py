"""Selection of the commit whose scenario files set a build's limits and required scenarios.

Only the policy's own branch and the branches that the policy lists are reviewed, so only they may set limits. Anyone can create
a branch that is named like a release branch, so such a branch keeps the limits from the point where it forked.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.commit_name_resolution import commit_date, full_hash, is_shallow
from meshkit_chaos.gate.policy_data_model import DEFAULT_PROTECTED_BRANCHES, Policy
from meshkit_chaos.gate.scenario_definition_types import UnknownLimits
from meshkit_chaos.git import git_output

_FULL_HASH: Final = re.compile(r"[0-9a-fA-F]{40}|[0-9a-fA-F]{64}")
_SHALLOW_CLONE: Final = UnknownLimits(
    cause="this clone is too shallow to show which branch the build is on",
    command="git fetch --unshallow origin '+refs/heads/*:refs/remotes/origin/*'",
)


class LimitSource(Struct, frozen=True, kw_only=True):
    """The git commit whose scenario files define the objectives' limits (SLOs) that a build must meet.

    ``ref`` names ``commit``, and ``why`` explains the choice. The commit ``additions`` may add scenarios, except those that it
    inherited from the commit ``fork``. ``base``: the commit on which an unmerged build was made, on a release branch that the
    policy does not list. Its additions come first. ``unlisted`` names that branch. ``unknown``: the commit is only a stand-in,
    because the right one cannot be read. ``shared``: later commits of the default branch that the build contains. Git does not
    record whether the release branch forked there or was merged back, so the stricter version of each scenario applies.
    """

    ref: str
    commit: str
    why: str = ""
    additions: str = ""
    fork: str = ""
    base: str = ""
    unlisted: str = ""
    unknown: UnknownLimits | None = None
    shared: tuple[str, ...] = ()


def find_limit_source(policy: Policy, policy_ref: str, *, branch: str, commit: str, folder: Path) -> LimitSource:
    """Determine which commit's scenario files set the limits for a build.

    ``branch`` is the build's branch. ``commit`` is the build's full hash, or empty if git does not know it.
    """
    trunk = _reviewed_tip_source(policy_ref, full_hash(policy_ref, folder), commit, folder)
    if trunk.additions:
        why = "the build is not merged there, and this clone has no release branch that contains it"
        trunk = structs.replace(trunk, why=why, unknown=_SHALLOW_CLONE if not trunk.fork and is_shallow(folder) else None)
    if not branch or branch in policy.default_branches or not policy.protects(branch):
        return _with_own_scenarios(trunk, commit, folder)
    ref, tip = _resolve_sibling_branch(policy_ref, branch, folder)
    if not tip and branch in DEFAULT_PROTECTED_BRANCHES and not policy.reviews(branch):  # another name for the default branch
        return trunk
    if not tip:
        return structs.replace(trunk, unknown=_unfetched_branch_problem(ref, branch))
    # After a merge back, the merge base with the default branch is a commit of the release branch.
    merged_back = bool(commit and trunk.fork) and (trunk.fork == commit or _was_made_on(commit, tip, folder))
    left_trunk = _fork_point(trunk.commit, commit, folder) if merged_back else trunk.fork
    on_branch = not commit or _is_ancestor(commit, tip, folder) or _is_based_on(commit, tip, left_trunk, folder)
    # A hotfix that starts where its release branch forked shares no commit with that branch alone.
    on_branch = on_branch or (trunk.fork not in ("", commit) and trunk.fork == _fork_point(trunk.commit, tip, folder))
    if policy.reviews(branch) and on_branch:
        return _reviewed_tip_source(ref, tip, commit, folder)
    if not on_branch:
        return structs.replace(trunk, why=f"the build is not on {ref}")
    if not (fork := _fork_point(trunk.commit, commit or tip, folder)):
        why = f"git cannot find the commit at which {branch} forked"
        return structs.replace(trunk, why=why, unknown=_SHALLOW_CLONE if is_shallow(folder) else None)
    why = (
        f"{branch} forked from that commit or last merged it, and cannot change the limits unless the policy lists it in "
        "`branches`"
    )
    base = git_output(folder, "merge-base", commit, tip) if commit else ""
    shared = git_output(folder, "merge-base", "--all", trunk.commit, commit or tip).split()
    return LimitSource(
        ref=trunk.ref,
        commit=fork,
        why=why,
        additions=commit or tip,
        base="" if base == commit else base,
        unlisted=branch,
        shared=tuple(one for one in shared if one != fork),
    )


def _reviewed_tip_source(ref: str, tip: str, commit: str, folder: Path) -> LimitSource:
    """Return the tip of a reviewed git branch as the commit whose scenario files set a build's limits.

    A build that is not merged into that branch must also pass the scenarios that it added.
    """
    fork = git_output(folder, "merge-base", tip, commit) if commit else ""
    return LimitSource(ref=ref, commit=tip, additions="" if fork == commit else commit, fork=fork)


def _with_own_scenarios(trunk: LimitSource, commit: str, folder: Path) -> LimitSource:
    """Make the gate also require the scenarios in the build's own commit, if it was merged from an unknown branch.

    ``trunk`` holds the default branch's commit that sets the limits. The build may be a hotfix, so its own scenarios stay
    required.
    """
    if not commit or trunk.fork != commit or _fork_point(trunk.commit, commit, folder) == commit:
        return trunk
    why = "the build was merged from another branch, so the scenarios in its own files are required too"
    return structs.replace(trunk, why=why, additions=commit, fork="", shared=(commit,))


def _unfetched_branch_problem(ref: str, branch: str) -> UnknownLimits:
    """Explain that the clone lacks the build's branch, with the command that fetches it."""
    remote = ref.removesuffix(branch).rstrip("/")
    source, target = (f"+{branch}", f"refs/remotes/{ref}") if remote else (branch, branch)
    fetch = shlex.join(["git", "fetch", remote or "origin", f"{source}:{target}"])
    others = "if the branch was deleted, push it again; if the build is on another branch, pass --subject branch=NAME"
    return UnknownLimits(
        cause=f"the build is on the branch {branch}, but this clone has no {ref}", command=fetch, others=others
    )


def unfetched_commit(given_commit: str, policy_ref: str, folder: Path, *, tested: Iterable[str]) -> UnknownLimits | None:
    """Explain how to fetch a commit that git does not know. Its branch may have scenarios of its own.

    Returns None if the value is an opaque id: it is no hash, or the clone is complete and has none of the ``tested`` commits,
    because the builds come from another repository.
    """
    place = _branch_ref_prefix(policy_ref, folder)
    remote = place.split("/")[2] if place.startswith("refs/remotes/") else "origin"
    refspecs = git_output(folder, "config", "--get-all", f"remote.{remote}.fetch").split()
    if not re.fullmatch(r"[0-9a-fA-F]{7,64}", given_commit.strip()) or not refspecs:
        return None
    shallow = is_shallow(folder)
    if not shallow and any(spec.lstrip("+").startswith(("refs/heads/*:", "refs/*:")) for spec in refspecs):
        hashes = (commit for commit in tested if _FULL_HASH.fullmatch(commit))
        if not _FULL_HASH.fullmatch(given_commit) or not any(full_hash(commit, folder) for commit in hashes):
            return None
        return UnknownLimits(
            cause=f"this clone lacks the commit {given_commit[:12]}",
            command=f"{shlex.join(['git', 'fetch', remote])} && {shlex.join(['git', 'fetch', remote, given_commit])}",
            others="if no branch or tag has that commit, push it first",
        )
    fetch = shlex.join(["git", "fetch", *(["--unshallow"] if shallow else []), remote])
    return UnknownLimits(
        cause=f"this clone {'is shallow' if shallow else 'has only some branches'} and lacks the commit "
        f"{given_commit.strip()[:12]}",
        command=f"{shlex.join(['git', 'remote', 'set-branches', remote, '*'])} && {fetch}",
    )


def locate_in_branches(subject: Subject, policy: Policy, policy_ref: str) -> Subject:
    """Return the build under test with its release branches, fork date and merge state filled in from git.

    A hotfix belongs to its release branch, whatever branch its runs name.
    """
    folder, commit = Path(policy.folder), next(iter(subject.aliases), "")
    fork = git_output(folder, "merge-base", "--end-of-options", policy_ref, commit) if commit else ""
    if not fork:
        return subject
    if fork == commit:
        return _locate_merged_commit(subject, policy, policy_ref, commit, folder)
    releases = _release_branches(policy, policy_ref, commit, folder) or _find_hotfix_bases(
        policy, policy_ref, commit, fork, folder
    )
    if not releases and (left_trunk := _fork_point(full_hash(policy_ref, folder), commit, folder)) != fork:
        # The build was made on top of a branch that has been merged, which may be a release branch.
        bases = _find_hotfix_bases(policy, policy_ref, commit, left_trunk, folder)
        releases = _filter_origin_branches(bases, policy_ref, commit, folder)
        fork = left_trunk if releases else fork
    feature = "" if releases else _find_feature_branch(commit, policy, folder)
    return structs.replace(subject, lines=releases, forked=commit_date(fork, folder), unmerged=True, feature_branch=feature)


def _find_feature_branch(commit: str, policy: Policy, folder: Path) -> str:
    """Return an unprotected branch that contains a commit, or a placeholder. A result without a branch counts as main's."""
    names = (
        name
        for refs, depth in (("refs/remotes", 3), ("refs/heads", 2))
        for name in git_output(folder, "for-each-ref", f"--format=%(refname:strip={depth})", "--contains", commit, refs).split()
    )
    return next((name for name in names if not policy.protects(name)), "unmerged")


def _locate_merged_commit(subject: Subject, policy: Policy, policy_ref: str, commit: str, folder: Path) -> Subject:
    """Return the build under test with its branch details filled in, for a commit merged into the default branch.

    Such a commit still belongs to the release branch on which, or on top of which, it was made.
    """
    fork = _fork_point(full_hash(policy_ref, folder), commit, folder)
    releases: tuple[str, ...] = ()
    if fork != commit:
        keep = partial(_filter_origin_branches, policy_ref=policy_ref, commit=commit, folder=folder)
        releases = keep(_release_branches(policy, policy_ref, commit, folder))
        releases = releases or keep(_find_hotfix_bases(policy, policy_ref, commit, fork, folder))
    forked = commit_date(fork, folder) if releases else subject.committed
    return structs.replace(subject, lines=releases, forked=forked, merged_into=policy.own_branch)


def _filter_origin_branches(names: Iterable[str], policy_ref: str, commit: str, folder: Path) -> tuple[str, ...]:
    """Keep the branches on which, or on top of which, a commit was made."""
    return tuple(name for name in names if _was_made_on(commit, _resolve_sibling_branch(policy_ref, name, folder)[1], folder))


def _was_made_on(commit: str, tip: str, folder: Path) -> bool:
    """Return whether the newest commit that a build shares with a branch was once its tip, and was not merged into it."""
    base = git_output(folder, "merge-base", commit, tip)
    return _fork_point(tip, base, folder) == base


def _release_branches(policy: Policy, policy_ref: str, commit: str, folder: Path) -> tuple[str, ...]:
    """Return the release branches that contain a commit, reviewed ones first."""
    prefix = _branch_ref_prefix(policy_ref, folder)
    refs = git_output(folder, "for-each-ref", "--format=%(refname)", "--contains", commit, prefix).splitlines()
    names = (ref.removeprefix(prefix) for ref in refs)
    releases = [name for name in names if policy.protects(name) and name not in policy.default_branches]
    return tuple(sorted(releases, key=lambda name: not policy.reviews(name)))


def _find_hotfix_bases(policy: Policy, policy_ref: str, commit: str, fork: str, folder: Path) -> tuple[str, ...]:
    """Return the release branches on which an unmerged hotfix was made: those that share the most history with it."""
    bases = {}
    for name in _release_branches(policy, policy_ref, fork, folder):
        if (base := git_output(folder, "merge-base", commit, _resolve_sibling_branch(policy_ref, name, folder)[1])) != fork:
            bases[name] = base
    older = {one for one in bases.values() for other in bases.values() if one != other and _is_ancestor(one, other, folder)}
    return tuple(name for name, base in bases.items() if base not in older)


def _is_based_on(commit: str, tip: str, fork: str, folder: Path) -> bool:
    """Return whether a commit was made on top of the release branch whose newest commit is ``tip``.

    It must contain commits of that branch, and its fork point from the default branch, ``fork``, must be on that branch too.
    """
    return bool(fork) and _is_ancestor(fork, tip, folder) and git_output(folder, "merge-base", commit, tip) != fork


def find_policy_branch(policy_ref: str | None, folder: Path) -> str:
    """Return the remote branch that the policy is read from, or else the remote's default branch. Empty if unknown."""
    for ref in filter(None, (policy_ref, "refs/remotes/origin/HEAD")):
        name = git_output(folder, "rev-parse", "--verify", "--quiet", "--symbolic-full-name", "--end-of-options", ref)
        if name.startswith("refs/remotes/"):
            return name.split("/", 3)[3]
    return ""


def _resolve_sibling_branch(policy_ref: str, branch: str, folder: Path) -> tuple[str, str]:
    """Return the name and tip of a branch on the policy ref's remote: ``origin/release/1.1`` for ``origin/main``."""
    ref = _branch_ref_prefix(policy_ref, folder) + branch
    return ref.split("/", 2)[2], full_hash(ref, folder)


def _branch_ref_prefix(policy_ref: str, folder: Path) -> str:
    """Return the prefix of the branch refs next to the policy's ref, such as ``refs/remotes/origin/``."""
    full = git_output(folder, "rev-parse", "--verify", "--quiet", "--symbolic-full-name", "--end-of-options", policy_ref)
    if full.startswith("refs/heads/"):
        return "refs/heads/"
    return f"refs/remotes/{full.split('/')[2] if full.startswith('refs/remotes/') else 'origin'}/"


def _fork_point(trunk: str, commit: str, folder: Path) -> str:
    """Return the point at which a commit forked from the default branch, whose newest commit is ``trunk``.

    That is its newest ancestor that was once the tip of that branch. The merge base will not do: after a merge back into the
    default branch, it is the build's own commit.
    """
    since = git_output(folder, "rev-list", "--first-parent", trunk, f"^{commit}").split()
    return full_hash(f"{since[-1]}^", folder) if since else git_output(folder, "merge-base", trunk, commit)


def _is_ancestor(commit: str, tip: str, folder: Path) -> bool:
    """Return whether the git commit ``commit`` is ``tip`` or one of its ancestors."""
    return git_output(folder, "merge-base", commit, tip) == commit
