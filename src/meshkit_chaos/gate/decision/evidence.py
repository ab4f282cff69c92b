"""The plain values that the rules decide on. ``gate.evidence`` gathers them. Paths start at the repository's root."""

import posixpath
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Final

from msgspec import Struct

from meshkit_chaos.gate.decision.strictness import Relaxation
from meshkit_chaos.gate.policy.model import KnownFailure, Policy
from meshkit_chaos.gate.policy.required import DefinedScenario, LimitSource, Obstacle, Place, RequiredTests
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import PastInvocation, PastScenario, RecordedScenarios
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.owners import have_common_name
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.tested_files import Content

LOOKBACK: Final = Duration.parse("14d")
"""How far back results are searched for the build's content or digests, unless a ``fresh`` setting is longer."""


class PlannedRuns(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The runs of one scenario file. Paths start at the repository's root.

    ``scenarios`` and ``tags`` select as they do for ``run``. A place without a path has the environment that the file names.
    """

    file: str
    places: tuple[Place, ...]
    scenarios: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()

    def selects(self, file: str, scenario: str, tags: Sequence[str]) -> bool:
        """Return whether the runs include a scenario."""
        has_id = not self.scenarios or any(fnmatchcase(scenario, pattern) for pattern in self.scenarios)
        return file == self.file and has_id and (not self.tags or have_common_name(self.tags, tags))


class Announcement(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The statement of the CI run with the URL ``ci_run`` that it tests a commit, made at the time ``at`` in ns."""

    commit: str
    at: int
    id: str = ""
    """The ULID in its file name. It is not stored in the file."""
    tree: str = ""
    ci_run: str = ""
    runs: tuple[PlannedRuns, ...] = ()
    problem: str = ""
    """Why it is unknown what ran. The announcement then covers every scenario and place."""
    answers: str = ""
    """If this is the pipeline's report, the id of its announcement."""


class CommittedFiles(Struct, frozen=True, kw_only=True):
    """The ``paths`` and ``scenarios`` in the build's commit, which are None if git does not know it."""

    paths: frozenset[str] | None = None
    scenarios: tuple[Scenario, ...] | None = None
    environments: Mapping[str, Sequence[EnvironmentDescription]] = {}
    """The versions of each required environment file: where the limits are set, on the policy's branch, and in the build."""


class Build(Struct, frozen=True, kw_only=True):
    """What is known about the build under test at the time ``now``, apart from its single scenarios."""

    policy: Policy
    subject: Subject
    now: int
    policy_ref: str | None = None
    directory: str = ""
    """The working directory's path in the repository."""
    limits: LimitSource = LimitSource()
    required: RequiredTests = RequiredTests()
    git: CommittedFiles | None = None
    """None if git sets no limits."""
    obstacle: Obstacle | None = None
    is_unmerged: bool = False
    """Whether git shows that the policy's own branch lacks the build."""
    other_ids: Mapping[str, tuple[str, ...]] = {}
    candidates: tuple[PastScenario, ...] = ()
    """The results that have the build's commit label, its content or some of its digests, newest first."""
    voided: frozenset[str] = frozenset()
    """The voided ids among the evidence."""
    untracked_files: frozenset[str] = frozenset()
    """The scenario files that ran in shards, and that git never had."""
    announcements: tuple[Announcement, ...] = ()
    announced_results: tuple[PastScenario, ...] = ()
    """The results of the announced commits, including the voided ones."""
    invocations_since_nightly: tuple[PastInvocation, ...] = ()
    """The invocations since the last nightly run was due."""
    module_results: Mapping[str, tuple[PastScenario, ...]] = {}
    """The newest results of any build, for each module in the policy's ``exercised_within``."""

    def is_experiment(self, result: PastScenario) -> bool:
        """Return whether a result's label says nothing, because it comes from a local run with uncommitted edits (rule 5)."""
        return self.policy.match == "commit" and result.context.is_experiment and not self.subject.has_binaries_of(result)

    @property
    def named_results(self) -> list[PastScenario]:
        """The results whose failures stay with the build, even if it no longer has their scenario."""
        return [one for one in self.candidates if self.subject.is_named_by_failure(one) and not self.is_experiment(one)]

    @property
    def is_reviewed(self) -> bool:
        """Whether the branch that sets the limits contains the build."""
        if self.policy_ref and self.subject.full_hash:
            return self.limits.base == self.subject.full_hash
        return self.policy.protects(self.limits.branch)


class Examined(Struct, frozen=True, kw_only=True):
    """A stored result, and how its test compares with ``defined``, the closest required definition."""

    stored: PastScenario
    remeasured: PastScenario
    """The result with the required objectives and limits that its samples miss."""
    defined: DefinedScenario | None = None
    record: RecordedScenarios | None = None
    build_content: Content | None = None
    """The build's content, in the scope of the result's."""
    relaxations: tuple[Relaxation, ...] = ()
    known: tuple[KnownFailure, ...] = ()
    """The known failures that apply to it."""
    is_pruned: bool = False
    is_simulated: bool = False
    replaces_real_environment: bool = False
    """Whether it was simulated in an unlisted environment, although its scenario file names a real one."""


class UsualRun(Struct, frozen=True, kw_only=True):
    """How a scenario is run in a place. ``template`` is an earlier result that shows its options."""

    template: PastScenario | None = None
    path: str | None = ""
    """The value of ``--env``: "" for the environment that the scenario file names, and None if it is unknown."""
    environment: EnvironmentDescription | None = None
    uses_commands: bool = False


def place_of(result: PastScenario, defined: DefinedScenario | None = None) -> Place:
    """Return a result's cluster and environment file."""
    context = result.context.redeployed or result.context
    path = context.environment or result.context.default_environment or (defined.environment if defined else "")
    return Place(cluster=cluster_of(result), path=path and posixpath.normpath(path))
