"""The build that is to be released, and the rules that match results and overrides to it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.policy_data_model import Match
from meshkit_chaos.history.data_model import PastInvocation, PastScenario

MIN_HASH_LENGTH: Final = 7
"""The shortest abbreviated hash that identifies a commit, which is git's default length."""
_CLOCK_TOLERANCE_NS: Final = 300 * 10**9
_BRANCH_PREFIXES: Final = ("refs/heads/", "refs/remotes/origin/", "origin/", "")
_HASH: Final = re.compile(r"[0-9a-f]+")


def is_same_commit(commit: str, other: str) -> bool:
    """Return whether two strings name the same commit, ignoring case and allowing an abbreviated hash."""
    first, second = commit.strip().lower(), other.strip().lower()
    short, long = sorted((first, second), key=len)
    return bool(short) and (
        short == long or (len(short) >= MIN_HASH_LENGTH and bool(_HASH.fullmatch(long)) and long.startswith(short))
    )


def short_branch(label: str) -> str:
    """Return a branch's name without the prefix that Jenkins (``origin/main``) or Azure (``refs/heads/main``) adds."""
    return next(label.removeprefix(prefix) for prefix in _BRANCH_PREFIXES if label.startswith(prefix))


def branch_spellings(name: str) -> tuple[str, ...]:
    """Return the labels under which CI services may record a branch."""
    return tuple(prefix + name for prefix in _BRANCH_PREFIXES)


def commit_hash_of(result: PastScenario | PastInvocation) -> str:
    """Return a result's ``commit`` label in lower case, or an empty string if the label is not a commit hash."""
    commit = result.subject.get("commit", "").strip().lower()
    return commit if len(commit) >= MIN_HASH_LENGTH and _HASH.fullmatch(commit) else ""


class Subject(Struct, frozen=True, kw_only=True):
    """The build that a gate decision is about, identified by its labels and binary digests.

    ``pairs``: the subject labels as given. ``members``: the binary's SHA-256 by member. ``digests``: the digests of files that
    any member may have run. ``aliases``: the commit's full hash, if git knows it. ``movable``: names that point to the commit
    now, such as tags. ``committed``: the commit's date in ns, or 0. ``ancestors``: the commit and its recent first parents,
    newest first. ``shallow``: the clone may lack some of them. ``merged``: for each commit that was merged into them, the
    index of the one that merged it. ``possibly_merged``: the keys of ``merged`` that git lacks, so it cannot rule them out.

    ``branches``: the branches on which the build was tested. ``lines``: the release branches on which the commit was made.
    ``forked``: the date of its newest ancestor on the default branch, or 0. ``branch``: the branch that the build belongs to,
    once that is resolved. ``merged_into``: the default branch, if it has the commit. ``unmerged``: git shows that the policy's
    branch lacks the commit. ``feature_branch``: a name for the unprotected branch of such a commit.

    ``companions``: the names of the clients and dependencies that ran beside the binaries. ``deployed_as``: the names under
    which the build's own results deployed them. ``inferred``: the commit was not given, but taken from those results.
    """

    pairs: dict[str, str] = {}
    aliases: tuple[str, ...] = ()
    movable: tuple[str, ...] = ()
    committed: int = 0
    lines: tuple[str, ...] = ()
    forked: int = 0
    branch: str = ""
    merged_into: str = ""
    unmerged: bool = False
    feature_branch: str = ""
    ancestors: tuple[str, ...] = ()
    merged: dict[str, int] = {}
    possibly_merged: tuple[str, ...] = ()
    shallow: bool = False
    members: dict[str, str] = {}
    digests: tuple[str, ...] = ()
    branches: tuple[str, ...] = ()
    inferred: bool = False
    companions: frozenset[str] = frozenset()
    deployed_as: frozenset[str] = frozenset()

    @property
    def commit(self) -> str:
        """The commit of the build under test as it was given or inferred, or an empty string."""
        return self.pairs.get("commit", "")

    @property
    def given_commit(self) -> str:
        """The commit that the user gave, or an empty string."""
        return "" if self.inferred else self.commit

    @property
    def all_digests(self) -> tuple[str, ...]:
        """The distinct digests of the build's binaries, whether they were given as files or by member."""
        return tuple(dict.fromkeys((*self.digests, *self.members.values())))

    def distance(self, result: PastScenario) -> int | None:
        """Return how many commits lie between a result's commit and this build, or None if it is no first-parent ancestor."""
        tested = commit_hash_of(result)
        found = (number for number, commit in enumerate(self.ancestors) if commit.startswith(tested))
        return next(found, None) if tested else None

    def merge_distance(self, result: PastScenario) -> int | None:
        """Like ``distance``, but a commit of a merged branch has the distance of the commit that merged it."""
        tested = commit_hash_of(result)
        found = (number for commit, number in self.merged.items() if commit.startswith(tested))
        return next(found, self.distance(result)) if tested else None

    def may_descend_from(self, result: PastScenario) -> bool:
        """Return whether a result's commit is a first-parent ancestor of the build, or git cannot rule that out."""
        return not commit_hash_of(result) or not self.ancestors or self.shallow or self.distance(result) is not None

    def with_resolved_branch(self, tested_branches: Iterable[str]) -> Subject:
        """Return this build with the git branch that it belongs to filled in.

        ``tested_branches``: the branches that its results name, newest first. Release branches that git found take precedence.
        """
        named = [name for name in (self.pairs.get("branch", ""), *tested_branches) if name]
        candidates = [*(name for name in named if name in self.lines), *self.lines] if self.lines else named
        return structs.replace(self, branch=next(iter(candidates), self.merged_into))

    def commit_spellings(self, stored: Iterable[str]) -> tuple[str, ...]:
        """Return the strings under which the history may store this commit, including matching ones from ``stored``."""
        names = dict.fromkeys((self.commit, *self.aliases) if self.commit else ())
        short = (name[:length] for name in names if _HASH.fullmatch(name) for length in range(MIN_HASH_LENGTH, len(name)))
        capitals = (name.upper() for name in names if _HASH.fullmatch(name))
        return tuple(
            dict.fromkeys((*names, *short, *capitals, *self.movable, *(one for one in stored if self._matches_commit(one))))
        )

    def _matches_commit(self, candidate: str) -> bool:
        """Return whether a name or abbreviated hash identifies this build's commit."""
        return bool(self.commit) and any(is_same_commit(name, candidate) for name in (self.commit, *self.aliases))

    def known(self, match: Match) -> bool:
        """Return whether this build has the commit or the binary digests by which ``match`` looks up its results."""
        identifiers = (self.commit,) if match == "commit" else (*self.members.values(), *self.digests)
        return bool(identifiers) and all(one.strip() for one in identifiers)

    def tested_by(self, result: PastScenario, match: Match) -> bool:
        """Return whether a result tested this build.

        By digest, a pass matches only if all binaries of all runs that recorded any belong to the build. Any other result
        matches if a single run's binaries do, so that a run that died before deployment cannot hide a failure. A failure
        also matches if a run deployed the build beside other programs, such as a load generator.
        """
        if match == "commit":
            result_commit = result.subject.get("commit", "")
            return self._matches_commit(result_commit) or (result.verdict == "fail" and self.matches_movable_name(result))
        if result.verdict == "fail" and self.ran_beside_others(result):
            return True
        own = [self._owns_binaries(run.binaries) for run in result.runs if run.binaries]
        return bool(own) and all(own) if result.verdict == "pass" else any(own)

    def ran_beside_others(self, result: PastScenario, *, replacing: bool = False) -> bool:
        """Return whether a run deployed the whole build, or a part of it and otherwise only clients and dependencies.

        Another version of one of the build's programs makes a different build. ``replacing`` allows that for the clients and
        dependencies whose digests were given by name.
        """
        taken = self.deployed_as.difference(self.members) if replacing else self.deployed_as.union(self.members)
        for binaries in (run.binaries for run in result.runs if self.known("digest")):
            others = self.other_programs(binaries).keys()
            if set(self.all_digests) <= set(binaries.values()) or (
                others < binaries.keys() and others <= self.companions - taken
            ):
                return True
        return False

    def other_programs(self, binaries: Mapping[str, str]) -> dict[str, str]:
        """Return the deployed digests, by member, that do not belong to this build."""
        return {name: digest for name, digest in binaries.items() if not self._owns_binaries({name: digest})}

    def matches_movable_name(self, result: PastScenario) -> bool:
        """Return whether a result is stored under a git name, such as a tag, that now points to this build's commit.

        The name may have pointed to another commit when the result was recorded.
        """
        return result.subject.get("commit") in self.movable and result.at >= self.committed - _CLOCK_TOLERANCE_NS

    def _owns_binaries(self, binaries: Mapping[str, str]) -> bool:
        """Return whether every deployed binary digest, by member, belongs to this build."""
        return all(
            bool(digest.strip()) and (digest == self.members[member] if member in self.members else digest in self.digests)
            for member, digest in binaries.items()
        )

    def announced_by(self, invocation: PastInvocation) -> bool:
        """Return whether an invocation was labelled with this build's commit.

        Digests are not compared, because only results have them.
        """
        return self._matches_commit(invocation.subject.get("commit", ""))

    def matches_labels(self, labels: Mapping[str, str]) -> bool:
        """Return whether this build matches every label that a gate override names. It must have every listed digest."""
        return all(self._matches_label(key, value) for key, value in labels.items())

    def _matches_label(self, key: str, value: str) -> bool:
        """Return whether this build matches one label of a gate override, such as its commit, digest or branch."""
        if key == "digest":
            return set(value.split(",")) <= set(self.all_digests)
        if key == "commit":
            return self._matches_commit(value)
        return self.pairs.get(key) == value or (key == "branch" and value in self.branches)
