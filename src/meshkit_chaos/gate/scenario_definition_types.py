"""The data model of a commit's scenario files.

They define what a release requires. The history only supplies evidence.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import PurePath

from msgspec import Struct

from meshkit_chaos.gate.scenario_strictness import find_relaxations
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario


class DefinedScenario(Struct, frozen=True, kw_only=True):
    """A scenario as git defines it in ``file`` at ``commit``, with what a checkout of the build needs to run it.

    ``was`` is its former id. ``environment`` is the path of the environment that its file names. ``needs``: the other files
    that a checkout of the build must restore with the scenario file.

    ``restore``: a checkout of the build may hold another version of the scenario, or none. ``in_build``: the build's file for
    each scenario id that it has; None if git does not know the build. ``stricter``: a run of the build's own version would not
    count.

    An environment file also holds the settings of the system under test, so a run with another commit's file may not test the
    build. ``own_environment``: the build's own file, to be used instead. ``lacks``: what must be copied into that file.
    ``environment_class``: the ``class`` in ``environment``. ``built_environment``: the build's file for the same system.
    ``changed_scripts``: other files that the scenario uses, and that the build has in another version. They are never
    restored, because they may hold settings too.
    """

    scenario: Scenario
    file: str
    commit: str
    was: str = ""
    environment: str = ""
    needs: tuple[str, ...] = ()
    restore: bool = True
    stricter: bool = False
    in_build: dict[str, str] | None = None
    own_environment: str = ""
    lacks: tuple[str, ...] = ()
    environment_class: str = ""
    built_environment: str = ""
    changed_scripts: tuple[str, ...] = ()
    copies: tuple[tuple[str, str], ...] = ()
    """Restored files and their destinations, if ``own_environment`` is in another directory than ``environment``."""
    looser: bool = False
    """Whether the build's own version could fail where this one passes. That failure would block the build for good."""
    base_files: tuple[str, ...] = ()
    """The files that ``environment`` extends, which may hold the keys in ``lacks``."""
    is_real: bool = False
    """Whether ``environment`` is known not to be simulated."""
    runs_commands: bool = False
    """Whether a run needs ``--allow-commands``."""
    builds: bool = False
    """Whether the environment declares a command that builds its binaries."""
    upgrades_from_release: bool = False
    """Whether the scenario upgrades, and its environment finds the old version among the git tags."""
    lacks_binaries: bool = False
    """Whether the environment is known to declare no binaries, so that ``native build`` would reject it."""
    copy_of: str = ""
    """The build's environment file, if ``own_environment`` must first be created as a copy of it."""
    broken_environment: str = ""
    """The build's environment file, if it is invalid, or is missing although the build's scenario names it."""
    moved_results: frozenset[str] = frozenset()
    """The invocations that ran this definition from a path that git no longer has."""

    def produced(self, result: PastScenario) -> bool:
        """Return whether the result is from this definition's file, as opposed to another file with the same scenario id."""
        return result.context.file.removeprefix("./") == self.file or result.invocation in self.moved_results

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


class UnknownLimits(Struct, frozen=True, kw_only=True):
    """The reason why the gate cannot read the git commit that defines a build's required scenarios and their limits.

    ``command`` fetches that commit, and ``others`` describes what else may help.
    """

    cause: str
    command: str
    others: str = ""


class ScenarioFiles(Struct, frozen=True, kw_only=True):
    """The scenarios that git defines for a build, and where they were read.

    ``where`` names the commit, and ``why`` explains why it counts. ``invalid`` lists the files that do not load, and
    ``invalid_in`` names the commit or build that has them. ``renames``: scenarios of earlier commits that had a ``was``,
    because a second rename replaces it and that id may never have run. ``unmatched``: entries of the policy's ``files`` that
    match no scenario file on the policy's own branch. ``unlisted``: the release branch that keeps the limits of its fork point.
    ``on_trunk``: for a release branch, the scenarios of the policy's own branch, whose ids and tags the policy uses. ``moved``:
    the build's YAML files that the policy's own branch lacks, with their new paths if git knows them. ``of_build``: the paths
    of the build's own scenario files.
    """

    where: str
    why: str = ""
    defined: tuple[DefinedScenario, ...] = ()
    invalid: tuple[str, ...] = ()
    unknown: UnknownLimits | None = None
    renames: tuple[DefinedScenario, ...] = ()
    unmatched: tuple[str, ...] = ()
    invalid_in: str = ""
    unlisted: str = ""
    on_trunk: tuple[DefinedScenario, ...] = ()
    moved: dict[str, str] = {}
    of_build: tuple[str, ...] = ()

    def unlisted_branch_advice(self, default_branch: str) -> str:
        """Return advice to add the build's release branch to the gate policy's ``branches``, or an empty string.

        Until it is listed, such a branch keeps the scenarios of its fork point, which cannot be changed. The text is empty for
        any other build.
        """
        if not self.unlisted:
            return ""
        branches = f"branches: [{default_branch}, {self.unlisted}]"
        return f"; or correct the scenario on {self.unlisted}, protect that branch, and add `{branches}` to the policy"

    def variants(self, scenario: str) -> tuple[DefinedScenario, ...]:
        """Return every definition of a scenario id. Several files can define the same id."""
        return tuple(definition for definition in self.defined if definition.scenario.id == scenario)

    def find(self, scenario: str, *, file: str = "") -> DefinedScenario | None:
        """Return the scenario with this id, or None. If several files have the id, the one in ``file`` is preferred."""
        found = self.variants(scenario)
        return next((one for one in found if one.file == file.removeprefix("./")), found[0] if found else None)


def closest_definition(
    variants: Sequence[DefinedScenario], ran: Scenario, environment: EnvironmentDescription | None
) -> DefinedScenario:
    """Return the definition that a recorded scenario most resembles: by its content, and then by its environment file."""
    used = PurePath(environment.path if environment is not None else "")

    def distance(definition: DefinedScenario) -> tuple[int, bool, bool, bool, int]:
        """Return a sort key for how much a definition differs from the scenario that was run. The closest sorts first."""
        named = PurePath(definition.environment)
        weaker, stricter = find_relaxations(definition.scenario, ran), find_relaxations(ran, definition.scenario)
        return (
            len(weaker),
            named != used,
            PurePath(definition.built_environment) != used,
            named.name != used.name,
            len(stricter),
        )

    return min(variants, key=distance)
