"""A gate policy with all defaults filled in. ``schema`` describes the keys. Points in time are ns since the epoch."""

import re
from collections.abc import Mapping
from fnmatch import fnmatchcase
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.slo import Duration, Ratio

Mode = Literal["shadow", "blocking"]
Match = Literal["digest", "commit"]
UntilBaseline = Literal["absolute-only", "closed"]
MAX_BASELINE_RUNS: Final = 60
"""The number of a release's newest runs that are compared. More runs add little power and cost time."""
DEFAULT_PROTECTED_BRANCHES: Final = ("main", "master", "release/*", "release-*")
"""The branches that count as protected if the policy lists none."""
SEVERITIES: Final = ("low", "medium", "high", "critical")


class Alternative(Struct, frozen=True, kw_only=True):
    """The hypothetical regression for which a comparison's power is reported."""

    fails: Ratio = Ratio(0.5)
    slower: Ratio = Ratio(0.9)


class Baseline(Struct, frozen=True, kw_only=True):
    """The settings that select the earlier runs that a build is compared with."""

    subject: dict[str, str]
    releases_by: str = ""
    releases: int = 3
    lag: Duration = Duration.parse("10d")
    until: int | None = None
    at_least: int = 5


class Regression(Struct, frozen=True, kw_only=True):
    """The settings for comparing a build with earlier releases."""

    false_alarms: Ratio = Ratio(0.01)
    effect: Ratio = Ratio(0.2)
    dead_band: Ratio = Ratio(0.05)
    minimum_failures: int = 2
    alternative: Alternative = Alternative()
    baseline: Baseline
    until_baseline: UntilBaseline = "closed"


class Nightly(Struct, frozen=True, kw_only=True):
    """The schedule on which the gate expects a nightly run."""

    cron: str
    timezone: str = "UTC"
    grace: Duration = Duration.parse("6h")
    subject: dict[str, str] = {}
    clusters: tuple[str, ...] = ()
    branches: tuple[str, ...] = ()

    def counts(self, subject: Mapping[str, str]) -> bool:
        """Return whether labels are the nightly run's. Unless ``subject`` names a branch, it must be one of ``branches``."""
        on_trunk = subject["branch"] in self.branches if "branch" in subject else "tag" not in subject
        return self.subject.items() <= subject.items() and (on_trunk or not self.branches or "branch" in self.subject)


class FailureLimit(Struct, frozen=True, kw_only=True):
    """The limit on flakiness: a scenario may have failed, in any build, on ``at_most`` of the last ``nights``."""

    at_most: int
    nights: int


class Requirement(Struct, frozen=True, kw_only=True):
    """A selection of scenarios that a release must pass. An empty filter matches everything."""

    id: str
    scenarios: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    modules: tuple[str, ...] = ()
    severity: str = ""
    objectives: tuple[str, ...] = ()
    at_least: int = 1
    environment_class: str = ""
    fresh: Duration = Duration.parse("36h")
    runs: int = 1
    mode: Mode = "blocking"
    regression: bool = False
    simulated: bool = False
    failures: FailureLimit | None = None
    clusters: tuple[str, ...] = ()
    has_project_clusters: bool = False
    """Whether ``clusters`` come from the project file."""

    def accepts_class(self, name: str) -> bool:
        """Return whether an environment file's ``class`` can match, whichever hash a run appends to it."""
        pinned = re.search(r"-[0-9a-f]{8}$", self.environment_class)
        return fnmatchcase(name + (pinned[0] if pinned else "-00000000"), self.environment_class or "*")


class KnownFailure(Struct, frozen=True, kw_only=True):
    """One objective of one scenario that blocks no release: within the bounds if there are any, or else until it passes."""

    scenario: str
    objective: str
    reason: str
    within: Duration | None = None
    anomalies: int | None = None
    failing_nights: int | None = None

    @property
    def is_intermittent(self) -> bool:
        return (self.within, self.anomalies, self.failing_nights) != (None, None, None)


class ProjectEnvironments(Struct, frozen=True, kw_only=True):
    """The places in which the scenarios of ``scenario_files`` must pass, according to the project ``file``."""

    file: str = ""
    scenario_files: tuple[str, ...] = ()
    required: tuple[Place, ...] = ()


class Policy(Struct, frozen=True, kw_only=True):
    """The content of ``chaos-gate.yaml``. It was read from ``folder``, on ``own_branch`` if git knows that."""

    path: str
    digest: str
    match: Match = "digest"
    requirements: tuple[Requirement, ...]
    known_failures: tuple[KnownFailure, ...] = ()
    regression: Regression | None = None
    nightly: Nightly | None = None
    environment_class: str = ""
    exercised_within: dict[str, Duration] = {}
    simulated: bool = False
    branches: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    own_branch: str = ""
    folder: str = "."
    environments: ProjectEnvironments = ProjectEnvironments()
    third_party: tuple[str, ...] = ()
    """The project file's entries, which also apply to the results of earlier commits."""
    built_from_commit: tuple[str, ...] = ()

    def known_failures_of(self, scenario: str) -> tuple[KnownFailure, ...]:
        return tuple(one for one in self.known_failures if one.scenario == scenario)

    def with_environments(self, environments: ProjectEnvironments) -> Policy:
        """Return the policy with a project's environments. Requirements that list no clusters get the project's."""

        def complete(requirement: Requirement) -> Requirement:
            if requirement.clusters and not requirement.has_project_clusters:
                return requirement
            clusters = tuple(one.cluster for one in environments.required if one.cluster)
            return structs.replace(requirement, clusters=clusters, has_project_clusters=bool(clusters))

        return structs.replace(self, environments=environments, requirements=tuple(map(complete, self.requirements)))

    def with_location(self, *, folder: str, own_branch: str) -> Policy:
        policy = structs.replace(self, folder=folder, own_branch=own_branch)
        nightly = policy.nightly and structs.replace(policy.nightly, branches=policy.default_branches)
        return structs.replace(policy, nightly=nightly)

    def protects(self, branch: str) -> bool:
        """Return whether a branch counts as protected: a release line with its own history of results."""
        return is_protected_branch(branch, self.branches) or self.reviews(branch)

    def reviews(self, branch: str) -> bool:
        """Return whether the policy trusts a git branch to be code-reviewed, so that it may set the objectives' limits."""
        return branch in self.default_branches or any(fnmatchcase(branch, one) for one in self.branches)

    def allows_overrides_from(self, branch: str) -> bool:
        """Return whether overrides may be read from a branch. If the policy lists branches, only those count."""
        return is_protected_branch(branch, self.branches) if self.branches else branch in self.default_branches

    @property
    def default_branches(self) -> tuple[str, ...]:
        """The git branch that the gate policy is read from, or its possible names, such as main, if git does not know it."""
        if self.own_branch:
            return (self.own_branch,)
        return self._literal_branches[:1] if self.branches else self._literal_branches

    @property
    def _literal_branches(self) -> tuple[str, ...]:
        """The protected branch names that are not globs."""
        return tuple(one for one in self.branches or DEFAULT_PROTECTED_BRANCHES if not set("*?[") & set(one))

    @property
    def cluster_count(self) -> int:
        """The number of clusters or environments that must pass, and so of a nightly run's results per scenario. At least 1."""
        return len({name for one in self.requirements for name in one.clusters}) or len(self.environments.required) or 1

    @property
    def trunks(self) -> tuple[str, ...]:
        """The protected branches that are no globs. Their scenarios apply to every build that is on no protected branch."""
        return tuple(dict.fromkeys((*self.default_branches, *self._literal_branches)))


def is_protected_branch(branch: str, branches: tuple[str, ...] = ()) -> bool:
    return any(fnmatchcase(branch, one) for one in branches or DEFAULT_PROTECTED_BRANCHES)
