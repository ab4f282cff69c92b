"""The build that is to be released, and which results and overrides name it (rule 1)."""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from meshkit_chaos.gate.policy.model import Match
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.timeline import MIN_HASH_LENGTH, is_same_commit


class Subject(Struct, frozen=True, kw_only=True):
    """The build that a gate decision is about, identified by its labels and binary digests."""

    pairs: dict[str, str] = {}
    """The subject labels as given."""
    members: dict[str, str] = {}
    """The binary's SHA-256 by member."""
    digests: tuple[str, ...] = ()
    """The digests of files that any member may have run."""
    inferred: bool = False
    """Whether the commit was not given, but taken from the results of the digests."""
    are_digests_inferred: bool = False
    """Whether the digests were taken from the results of the commit, so that they prove nothing about those results."""
    full_hash: str = ""
    """The commit's hash, if git knows it."""
    movable: tuple[str, ...] = ()
    """Names that point to the commit now, such as tags."""
    committed: int = 0
    """The commit's date in ns, or 0."""
    branches: tuple[str, ...] = ()
    """The branch that the build belongs to, and the others on which it was tested."""
    same_content: frozenset[str] = frozenset()
    """The invocations of other commits that have the same content as this one. Empty under ``match: digest``."""

    @property
    def commit(self) -> str:
        """The commit as it was given or inferred, or an empty string."""
        return self.pairs.get("commit", "")

    @property
    def given_commit(self) -> str:
        return "" if self.inferred else self.commit

    @property
    def all_digests(self) -> tuple[str, ...]:
        """The distinct digests of the build's binaries, whether they were given as files or by member."""
        return tuple(dict.fromkeys((*self.digests, *self.members.values())))

    def known(self, match: Match) -> bool:
        """Return whether this build has the commit or the digests that a policy's ``match`` asks for."""
        identifiers = (self.commit,) if match == "commit" else self.all_digests
        return bool(identifiers) and all(one.strip() for one in identifiers)

    def is_label_of(self, result: PastScenario) -> bool:
        return self.is_commit(result.subject.get("commit", ""))

    def has_content_of(self, result: PastScenario) -> bool:
        """Return whether a result's commit is this one, or has the same content."""
        return self.is_label_of(result) or result.invocation in self.same_content

    def tested_by(self, result: PastScenario) -> bool:
        """Return whether a result is of this build. If both a commit and digests were given, both must match.

        A result that deployed nothing, such as a failed build, has only its label.
        """
        deployed = [run.binaries for run in result.runs if run.binaries]
        if self.given_commit and not self.has_content_of(result):
            return False
        if not self.all_digests or (not deployed and result.verdict != "pass"):
            return self.has_content_of(result)
        return bool(deployed) and all(not self.other_programs(binaries) for binaries in deployed)

    def is_concerned_by(self, result: PastScenario) -> bool:
        """Return whether a result can count for or against this build."""
        return self.tested_by(result) or self.is_named_by_failure(result)

    def is_named_by_failure(self, result: PastScenario) -> bool:
        """Return whether a failure is this build's. One matching name is enough, so that a rebuild does not clear it."""
        label = result.subject.get("commit", "")
        # A tag may have pointed to another commit when the result was recorded.
        by_tag = label in self.movable and result.at >= self.committed - CLOCK_TOLERANCE.ns
        if self.given_commit and label:
            return self.is_commit(label) or by_tag
        return self.has_binaries_of(result)

    def has_binaries_of(self, result: PastScenario) -> bool:
        """Return whether any run of a result deployed only this build's digests, or all of them."""
        deployed = (run.binaries for run in result.runs if run.binaries and self.all_digests)
        return any(not self.other_programs(one) or set(self.all_digests) <= set(one.values()) for one in deployed)

    def other_programs(self, binaries: Mapping[str, str]) -> dict[str, str]:
        """Return the deployed digests, by member, that do not belong to this build."""
        return {
            member: digest
            for member, digest in binaries.items()
            if not digest.strip() or (digest != self.members[member] if member in self.members else digest not in self.digests)
        }

    def is_commit(self, label: str) -> bool:
        """Return whether a name or an abbreviated hash identifies this build's commit."""
        return any(is_same_commit(name, label) for name in (self.commit, self.full_hash))

    def commit_spellings(self, stored: Iterable[str]) -> tuple[str, ...]:
        """Return the labels under which the history may store this commit, including the matching ones from ``stored``."""
        names = [name for name in (self.commit, self.full_hash) if name]
        short = (name[:length] for name in names for length in range(MIN_HASH_LENGTH, len(name)))
        spellings = (*names, *short, *(name.upper() for name in names), *stored)
        return tuple(dict.fromkeys((*filter(self.is_commit, spellings), *self.movable)))

    def matches_labels(self, labels: Mapping[str, str]) -> bool:
        """Return whether this build matches every label that an override names. It must have every listed digest."""
        return all(self._matches_label(key, value) for key, value in labels.items())

    def _matches_label(self, key: str, value: str) -> bool:
        if key == "digest":
            return set(value.split(",")) <= set(self.all_digests)
        if key == "commit":
            return self.is_commit(value)
        return self.pairs.get(key) == value or (key == "branch" and value in self.branches)
