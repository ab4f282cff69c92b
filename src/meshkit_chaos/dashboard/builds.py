"""Which builds the dashboard shows: the newest tested build of each protected branch, and of each release."""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.history.model import PastInvocation
from meshkit_chaos.history.timeline import AncestryCheck, branch_of, in_commit_order, is_same_commit
from meshkit_chaos.history.trends.formats import format_build_name

DEFAULT, PROTECTED, UNLABELLED, OTHER = range(4)
"""The kinds of branch, most important first."""

MAX_BRANCHES: Final = 8
MAX_RELEASES: Final = 6

_NO_POLICY: Final = Policy(path="", digest="", requirements=())
_LABELS_OF_A_RUN: Final = frozenset({"cluster", "trigger"})
_ORDERED_INVOCATIONS: Final = 200
"""The number of a branch's newest invocations that git is asked to order."""


class Build(Struct, frozen=True, kw_only=True):
    """A build with the invocations that tested it, newest first."""

    invocations: tuple[PastInvocation, ...]

    @property
    def labels(self) -> dict[str, str]:
        """The newest invocation's labels, without those that say where or why it ran. A retest may omit the version."""
        versions = (past.subject["version"] for past in self.invocations if "version" in past.subject)
        labels = {key: value for key, value in self.invocations[0].subject.items() if key not in _LABELS_OF_A_RUN}
        return labels | {"version": version} if (version := next(versions, "")) else labels

    @property
    def name(self) -> str:
        return format_build_name(self.labels)

    @property
    def branch(self) -> str:
        return branch_of(self.invocations[0])

    @property
    def at(self) -> int:
        return self.invocations[0].at

    def is_tested_by(self, invocation: PastInvocation) -> bool:
        """Return whether an invocation has this build's commit. Without a commit, nothing relates two invocations."""
        commit = self.invocations[0].subject.get("commit", "")
        return invocation == self.invocations[0] or is_same_commit(commit, invocation.subject.get("commit", ""))


def rank_branch(branch: str, policy: Policy | None) -> int:
    """Return the kind of a branch, by the gate's rules."""
    rules = policy or _NO_POLICY
    if not branch:
        return UNLABELLED
    return DEFAULT if branch in rules.default_branches else PROTECTED if rules.protects(branch) else OTHER


def find_release_key(invocations: Sequence[PastInvocation], policy: Policy | None) -> str:
    """Return the label that names releases: the policy's choice, or else ``version`` if in use, or else ``branch``."""
    chosen = policy.regression.baseline.releases_by if policy and policy.regression else ""
    return chosen or ("version" if any("version" in invocation.subject for invocation in invocations) else "branch")


def label_of(invocation: PastInvocation, key: str) -> str:
    """Return an invocation's label, or "". A branch has one name, however the CI service spelled it."""
    return branch_of(invocation) if key == "branch" else invocation.subject.get(key, "")


class Builds:
    """The builds among some invocations, which are sorted newest first."""

    def __init__(
        self,
        invocations: Sequence[PastInvocation],
        policy: Policy | None,
        is_ancestor: AncestryCheck,
        is_experiment: Callable[[PastInvocation], bool],
    ) -> None:
        self.invocations, self._policy = invocations, policy
        self._is_ancestor, self._is_experiment = is_ancestor, is_experiment
        self.release_key = find_release_key(invocations, policy)
        self._by_branch = _group(invocations, "branch")
        self.branches = self._choose_branches()
        """The protected branches that have results, the default branch first. If there is none, the best substitute."""
        self.branch = next(iter(self.branches), "")
        """The branch that a page covers by default."""

    def of(self, invocation: PastInvocation) -> Build:
        """Return the build that an invocation tested."""
        alone = Build(invocations=(invocation,))
        others = (other for other in self.invocations if other != invocation and alone.is_tested_by(other))
        return Build(invocations=(invocation, *others))

    def on_branch(self, branch: str) -> Sequence[PastInvocation]:
        return self._by_branch.get(branch, ())

    def newest_of(self, invocations: Sequence[PastInvocation]) -> Build:
        """Return the build with the newest commit. A developer's experiments and late runs of older commits do not count."""
        ordered = in_commit_order(invocations[:_ORDERED_INVOCATIONS], self._is_ancestor, line_of=branch_of)
        return self.of(next((invocation for invocation in ordered if not self._is_experiment(invocation)), ordered[0]))

    def by_release(self, key: str) -> dict[str, list[PastInvocation]]:
        """Group the invocations by a label, starting with the release that the default branch builds.

        A pull request often has the version of the branch that it started from, so unprotected branches are left out.
        """
        kept = (found for found in self.invocations if branch_of(found) in ("", *self.branches))
        groups = {name: group for name, group in _group(kept, key).items() if name}
        leading = next(filter(None, (label_of(found, key) for found in self.on_branch(self.branch))), "")
        return dict(sorted(groups.items(), key=lambda entry: entry[0] != leading))

    def _choose_branches(self) -> tuple[str, ...]:
        ranks = {branch: rank_branch(branch, self._policy) for branch in self._by_branch}
        ordered = sorted(ranks, key=ranks.__getitem__)
        protected = [branch for branch in ordered if ranks[branch] <= PROTECTED]
        # The gate takes results without a branch to be the default branch's.
        is_default_unlabelled = "" in ranks and DEFAULT not in ranks.values()
        return tuple([""] * is_default_unlabelled + protected or ordered[:1])[:MAX_BRANCHES]


def _group(invocations: Iterable[PastInvocation], key: str) -> dict[str, list[PastInvocation]]:
    groups: dict[str, list[PastInvocation]] = {}
    for invocation in invocations:
        groups.setdefault(label_of(invocation, key), []).append(invocation)
    return groups
