"""What a release requires: scenarios, their limits, and the places in which they must pass (rule 2).

Paths start at the repository's root.
"""

from msgspec import Struct

from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario


class DefinedScenario(Struct, frozen=True, kw_only=True):
    """A scenario as ``file`` defines it. ``commit`` is empty if the definition is that of a recorded run."""

    scenario: Scenario
    file: str
    commit: str
    was: str = ""
    where: str = ""
    """The source of the definition, for messages."""
    environment: str = ""
    """The environment file that ``file`` names."""
    recorded_environment: EnvironmentDescription | None = None

    @property
    def planned_runs(self) -> int:
        """The number of passing runs after which the scenario's ``repeats`` stop."""
        return self.scenario.repeats.up_to - self.scenario.repeats.fail_at + 1

    @property
    def labels(self) -> PastScenario:
        """The scenario's id, tags, modules and severity, as a placeholder result that requirements can select from."""
        scenario = self.scenario
        return PastScenario(
            invocation="",
            scenario=scenario.id,
            title=scenario.title,
            verdict="not-run",
            sentence="",
            at=0,
            subject={},
            environment="clean",
            environment_class="",
            severity=scenario.severity,
            modules=scenario.modules,
            tags=scenario.tags,
            was=self.was,
        )


class Place(Struct, frozen=True, kw_only=True):
    """A cluster, an environment file, or both. If neither is set, any environment will do."""

    cluster: str = ""
    path: str = ""

    def __str__(self) -> str:
        return f"cluster {self.cluster}" if self.cluster else self.path

    def contains(self, other: Place) -> bool:
        """Return whether a result from the ``other`` place counts for this one."""
        return self.cluster in ("", other.cluster) and self.path in ("", other.path)


class Obstacle(Struct, frozen=True):
    """A reason why the gate cannot know what is required, and how to remove it."""

    cause: str
    remedy: str
    command: str = ""


class LimitSource(Struct, frozen=True, kw_only=True):
    """The ``commit`` that sets a build's scenarios and limits, and the ``branch`` that the build belongs to."""

    branch: str = ""
    ref: str = ""
    commit: str = ""
    base: str = ""
    """The newest commit that the build shares with ``commit``. If that is the build itself, the build was reviewed."""
    trunk: str = ""
    """The tip of the policy's own branch."""
    why: str = ""
    obstacle: Obstacle | None = None

    def __str__(self) -> str:
        return f"{self.ref} at {self.commit[:12]}"


class RequiredTests(Struct, frozen=True, kw_only=True):
    """The scenarios and places that git defines for one build."""

    defined: tuple[DefinedScenario, ...] = ()
    places: tuple[Place, ...] = ()
    project_files: tuple[str, ...] = ()
    """The scenario files that must pass in each of the ``places``."""
    skipped_places: tuple[Place, ...] = ()
    """The places whose environment file is newer than the build."""
    on_trunk: tuple[PastScenario, ...] = ()
    """The labels of the scenarios on the policy's own branch, whose ids and tags the policy uses."""
    renamed: tuple[PastScenario, ...] = ()
    """The labels of every version of a scenario that had a ``was``."""
    invalid_files: tuple[Obstacle, ...] = ()
    """These matter only if a requirement could select a scenario from them."""

    def variants(self, scenario: str) -> tuple[DefinedScenario, ...]:
        """Return every definition of a scenario id. Several files can define the same id."""
        return tuple(one for one in self.defined if one.scenario.id == scenario)
