"""Step 1 of a decision: what each result is worth for one required scenario (rules 1, 3 and 5)."""

import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Literal

from msgspec import structs

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_duration, format_list
from meshkit_chaos.base.git import git_output
from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.gate.decision.limits import (
    find_lowered_limits,
    is_within,
    pair_objectives,
    with_lower_limits,
    with_only_objectives,
    with_tolerance,
    without_misleading_times,
)
from meshkit_chaos.gate.decision.strictness import Relaxation, find_environment_relaxations, find_relaxations, has_limit
from meshkit_chaos.gate.decision.weaker_runs import with_missed_objectives
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.policy.fault_coverage import can_repeat_faults
from meshkit_chaos.gate.policy.known_failures import without_known_failures
from meshkit_chaos.gate.policy.model import Requirement
from meshkit_chaos.gate.policy.required import DefinedScenario, Place
from meshkit_chaos.gate.policy.selection import in_required_class, is_simulated_result
from meshkit_chaos.history.model import PastScenario, RecordedScenarios
from meshkit_chaos.history.timeline import commit_hash_of, compare_builds
from meshkit_chaos.history.views.injection_windows import FIXED_OFFSET, distinct_windows
from meshkit_chaos.plan.upgrades import has_upgrade
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.project.release_tags import read_trees, releases_in_history
from meshkit_chaos.verdict.tested_files import describe_mismatch

Standing = Literal["counts", "weaker", "unproven", "set-aside", "carried", "other-class", "other-build"]
"""What a result is worth. Only ``counts`` can open the gate, and a failure blocks unless it is of another class or build.

``weaker``: its test was less strict than required. ``unproven``: it has the build's name, but may have tested something else.
``set-aside``: it was invalidated or pruned. ``carried``: it is a failure of the same system under another name.
"""
_AFTER_AN_EXPERIMENT: Final = (
    "a failure blocks the commit in its label; if the commit's own system is healthy, test and release a new commit, even an "
    "empty one, and run experiments without `--subject commit=…`"
)
_HARMLESS: Final[tuple[Standing, ...]] = ("other-class", "other-build")


@dataclass(frozen=True, kw_only=True)
class Classified:
    """A result as it stands against the required limits, with its worth and the reason for that."""

    result: PastScenario
    standing: Standing
    place: Place
    defined: DefinedScenario | None = None
    why: str = ""
    hint: str = ""
    eased: tuple[str, ...] = ()
    lowered: dict[str, int] = field(default_factory=dict)
    """The required limits that the result misses although it met its own."""

    @property
    def is_failure(self) -> bool:
        """Whether the result blocks the build until an override accepts it."""
        return self.result.verdict == "fail" and self.standing not in _HARMLESS


@dataclass(frozen=True)
class Classifier:
    """Classifies the results of one scenario for one requirement. ``variants`` are the scenario's required definitions."""

    sources: Sources
    requirement: Requirement
    scenario: str
    variants: Sequence[DefinedScenario]

    def classify(self, stored: PastScenario) -> Classified:
        """Classify a result that has the build's commit label or some of its digests."""
        subject, found = self.sources.subject, self.hold_to_requirement(stored)
        result = found.result
        if found.standing in _HARMLESS:
            return found
        if not subject.tested_by(stored):
            is_own_failure = result.verdict == "fail" and subject.is_named_by_failure(result)
            return _with(found, "unproven" if is_own_failure else "other-build", *self._explain_other_build(stored))
        if not stored.counts or self.sources.is_pruned(stored):
            reason = next((run.invalidated for run in stored.runs if run.invalidated), "")
            return _with(found, "set-aside", f"marked invalid without an approval ({reason})" if reason else "since pruned")
        context = stored.context
        # Digests that the user gave identify the binaries, and so does a system that reports its commit.
        reported = {digest for run in stored.runs for digest in run.binaries.values()}
        is_identified = bool(subject.all_digests) and not subject.are_digests_inferred
        is_identified = is_identified or bool(reported and all(map(subject.is_commit, reported)))
        unconfirmed = context.unconfirmed if stored.runs and not is_identified else ""
        mismatch = describe_mismatch(context.edited_files, context.checkout, unconfirmed, outdated=context.outdated)
        if mismatch and subject.given_commit:
            hint = _AFTER_AN_EXPERIMENT if result.verdict == "fail" else mismatch.hint
            return _with(found, "unproven", f"it ran with {mismatch.cause}", hint)
        return found

    def carry(self, failure: PastScenario, own: Sequence[PastScenario]) -> Classified | None:
        """Classify a failure of another commit, if it counts against this build, whose results are ``own`` (rule 5)."""
        place, has_list = self.sources.place_of(failure), failure.context.system
        is_comparable = any(one.context.system and self.sources.place_of(one) == place for one in own if has_list)
        is_same = any(compare_builds(failure, one) != "different" for one in own)
        if not is_same and (is_comparable or not self._has_same_content(failure)):
            return None
        found = self.hold_to_requirement(failure)
        if not found.is_failure or self.is_no_longer_required(found):
            return None
        name = commit_hash_of(failure)[:12] or failure.subject.get("commit") or "an unnamed build"
        hint = "if a fix lies outside the environment's `binaries`, list its files under `inputs` in the project file"
        has_binaries = any(run.executables for run in failure.runs)
        return _with(
            found, "carried", f"the same system failed in {name} at {format_utc_minute(failure.at)}", hint * has_binaries
        )

    def hold_to_requirement(self, stored: PastScenario) -> Classified:
        """Judge a result of any build by the required environment class, objectives, limits and tolerance."""
        git = self.sources.git
        names = ((one, (one.file, git.path_in_build(one.file) if git else "")) for one in self.variants)
        defined = next((one for one, paths in names if stored.context.file in paths), None)
        defined = defined or min(self.variants, key=lambda one: len(self._compare(stored, one)), default=None)
        place = self.sources.place_of(stored, defined)
        if why := self._explain_other_class(stored, defined, place):
            return Classified(result=stored, standing="other-class", place=place, defined=defined, why=why)
        relaxations = self._compare(stored, defined)
        result = self._rejudge(stored, defined, relaxations)
        # A limit that was lowered after a reviewed build ran can be applied to its times, and so can one that it missed.
        if self.sources.is_reviewed or result.verdict != "pass":
            relaxations = tuple(one for one in relaxations if not one.objective)
        eased = tuple(one.sentence for one in relaxations)
        if lacking := [name for name in self.requirement.objectives if stored.runs and name not in stored.objectives]:
            why = f"it has no objective {format_list(lacking)} that counts towards its verdict"
        elif eased:
            why = f"it ran, but the scenario is less strict than {defined.where if defined else 'required'}: {'; '.join(eased)}"
        standing: Standing = "weaker" if why else "counts"
        lowered = find_lowered_limits(stored, result)
        return Classified(result=result, standing=standing, place=place, defined=defined, why=why, eased=eased, lowered=lowered)

    def is_no_longer_required(self, failure: Classified) -> bool:
        """Return whether another commit's failure is within today's limits, or had a fault that is no longer injected."""
        if failure.defined is None or not self.sources.policy_ref:
            return False
        required, result = failure.defined.scenario, failure.result
        if is_within(result, {one.id: one.within.ns for one in required.objectives if one.within is not None}):
            return True
        record = self.sources.records.recorded(result.invocation)
        ran = record.scenarios.get(result.scenario) if record else None
        return bool(record and ran and not can_repeat_faults(required, ran, record.environments.get(result.scenario)))

    def _rejudge(
        self, stored: PastScenario, defined: DefinedScenario | None, relaxations: Sequence[Relaxation]
    ) -> PastScenario:
        """Apply what is required. Otherwise a branch could relax a test, and then clear what it measured by a lucky run."""
        records, result = self.sources.records, stored
        if defined and relaxations and (record := records.recorded(stored.invocation)) and stored.scenario in record.scenarios:
            ran, used = record.scenarios[stored.scenario], record.environments.get(stored.scenario)
            required = self._scenario_in(defined, used)
            wanted = self._required_environment(stored, defined, used)
            # Another size shows nothing, and the samples of other builds are not pulled.
            is_same_size = not (wanted and used) or len(wanted.members) == len(used.members)
            if is_same_size and (self.sources.subject.tested_by(stored) or self.sources.subject.is_named_by_failure(stored)):
                result = with_missed_objectives(result, required, ran, used, records)
            limits = {own.id: one.within.ns for one, own in pair_objectives(required, ran) if one.within and has_limit(one)}
            result = with_lower_limits(result, limits)
        result = without_known_failures(result, self.sources.policy.known_failures_of(self.scenario))
        if names := self.requirement.objectives:
            # If a required objective is missing, it may have failed under an id that the scenario no longer has.
            current = {one.id for one in defined.scenario.objectives} if defined else set()
            former = (
                [] if set(names) <= result.objectives.keys() else [name for name in result.objectives if name not in current]
            )
            result = with_only_objectives(result, (*names, *former))
        if defined and (defined.commit or relaxations):
            result = with_tolerance(result, defined.scenario.repeats.fail_at)
        return without_misleading_times(result, self._find_other_causes(stored)) if result.verdict == "fail" else result

    def _find_other_causes(self, result: PastScenario) -> dict[str, str]:
        """Return, by run id, the failures that are not about an objective. Only an old index makes this read the record."""
        if all(run.details for run in result.runs):
            return {run.run: run.details.cause for run in result.runs if run.details and run.details.checks == "fail"}
        return {
            run: one.sentence
            for run, verdict in self.sources.records.verdicts(result.invocation, None).items()
            for one in verdict.findings
            if one.verdict == "fail" and one.about != "objective" and not one.informational
        }

    def _explain_other_class(self, result: PastScenario, defined: DefinedScenario | None, place: Place) -> str:
        git, requirement = self.sources.git, self.requirement
        beside = () if result.runs else (one for one in self.sources.candidates if one.invocation == result.invocation)
        if any(map(is_simulated_result, (result, *beside))):
            named = git and defined and git.load_environment(defined.commit, defined.environment)
            is_listed = any(one.path == place.path for one in self.sources.required.places)
            if not requirement.simulated or (named and not is_virtual(named) and not is_listed):
                return "it ran only in a simulated environment, which is no evidence about a real build"
        if not in_required_class(requirement, result):
            return f"it ran on {result.environment_class or 'an unknown class'}; {requirement.environment_class} is required"
        return ""

    def _explain_other_build(self, result: PastScenario) -> tuple[str, str]:
        subject, label = self.sources.subject, result.subject.get("commit", "")
        if label in subject.movable:
            return f"it is stored as commit={label}, and that name may have pointed to another commit then", ""
        if subject.given_commit and not subject.is_commit(label):
            hint = "to release the binaries whatever their commit is, pass only --digest"
            return f"the same binaries ran with commit={label or '(none)'}", hint
        others = {name: digest for run in result.runs for name, digest in subject.other_programs(run.binaries).items()}
        options = " ".join(f"--digest {digest}" for digest in dict.fromkeys(others.values()) if digest)
        hint = options and f"if those are tools, or binaries that you release too, check the gate again with {options}"
        return f"it deployed other binaries as {format_list(others)}" if others else "it recorded no binaries", hint

    def _has_same_content(self, failure: PastScenario) -> bool:
        """Compare without lists: by digests, or else by the system's files in git."""
        if self.sources.subject.all_digests:
            return self.sources.subject.has_binaries_of(failure)
        checkout, build, context = self.sources.checkout, self.sources.subject.full_hash, failure.context
        if not (checkout and build and checkout.resolve(context.tree, "tree")) or context.edited_files or context.checkout:
            return False
        changed = git_output(checkout.root, "diff", "--name-only", "--no-renames", "-z", context.tree, build).split("\0")
        return self.sources.git is not None and not self.sources.git.select_system(filter(None, changed), failure.context.file)

    def _compare(self, result: PastScenario, defined: DefinedScenario | None) -> tuple[Relaxation, ...]:
        """Return the ways in which a result's test was less strict than a definition."""
        record = self.sources.records.recorded(result.invocation) if result.runs else None
        if record is None or result.scenario not in record.scenarios:
            is_needed = bool(self.sources.policy_ref and result.runs)
            return (Relaxation(sentence="its record cannot be read; pass the location with --artifacts"),) * is_needed
        if defined is None:
            return ()
        ran, used = record.scenarios[result.scenario], record.environments.get(result.scenario)
        required = self._scenario_in(defined, used)
        found = list(find_relaxations(required, structs.replace(ran, repeats=required.repeats)))  # runs are counted later
        if used and (wanted := self._required_environment(result, defined, used)):
            found += find_environment_relaxations(wanted, used)
        if required.spread.ns and FIXED_OFFSET in distinct_windows([result]):
            found.append(Relaxation(sentence=f"spread: {format_duration(required.spread.ns)} → a fixed injection offset"))
        if used and defined.commit:
            found += (Relaxation(sentence=one) for one in self._compare_files(result, defined, record, used))
        # Without a trusted ref, the build's own commit could relax the limits.
        if defined.commit and not self.sources.policy_ref:
            found += self._compare(result, self.sources.recorded_branch.find_definition(self.scenario))
        return tuple(dict.fromkeys(found))

    def _compare_files(
        self, result: PastScenario, defined: DefinedScenario, record: RecordedScenarios, used: EnvironmentDescription
    ) -> Iterator[str]:
        git, path = self.sources.git, self.sources.place_of(result, defined).path
        assert git is not None
        if git.is_excluded(result.context.file):
            yield f"a run of {result.context.file}, which the policy's `files` do not list"
        named = {defined.environment, *(one.environment for one in git.scenarios_at(git.source.base))}
        if (
            record.default_environment
            and defined.environment
            and git.build
            and path not in named
            and git.was_ever_tracked(path)
        ):
            yield f"environment: {defined.environment} → {path}"
        wanted = self._required_environment(result, defined, used) or structs.replace(used, path=path)
        for script, digest in git.list_scripts(defined, wanted).items() if record.test else ():
            if record.test.get(script, git.list_files(git.build).get(script)) != digest:
                yield f"a different version of the script {script}"
        is_listed = any(one.path == path for one in self.sources.required.places)
        upgrading = wanted if is_listed else git.load_environment(defined.commit, defined.environment) or wanted
        if has_upgrade(defined.scenario) and upgrading.upgrade and (pattern := settings_of(upgrading, "old").release):
            yield from self._compare_release(record.release_trees.get(result.scenario, ()), pattern)

    def _compare_release(self, trees: tuple[str, ...], pattern: str) -> Iterator[str]:
        """Check that an upgrade began with the last release. ``trees`` are those of the releases that the run tried."""
        git = self.sources.git
        assert git is not None
        if not trees:
            yield "an upgrade from another version than the last release"
        elif git.build:
            tags = releases_in_history(git.checkout.root, pattern, head=git.build)
            skipped = (*trees[:-1], git.checkout.resolve(git.build, "tree"))
            releases = zip(tags, read_trees(git.checkout.root, tags), strict=False)
            tag, tree = next(((tag, tree) for tag, tree in releases if tree not in skipped), ("", trees[-1]))
            if tree != trees[-1]:
                yield f"an upgrade from another version than the last release, {tag}"

    def _required_environment(
        self, result: PastScenario, defined: DefinedScenario, used: EnvironmentDescription | None
    ) -> EnvironmentDescription | None:
        """Return the version of a run's environment that it must be as strict as. ``--env`` is the operator's choice."""
        if (git := self.sources.git) is None or not defined.commit:
            reference = defined.recorded_environment
            return reference if reference and used and reference.path == used.path else None
        context = result.context.redeployed or result.context
        own = git.load_environment(defined.commit, posixpath.normpath(context.environment or defined.environment or "."))
        named = git.load_environment(defined.commit, defined.environment)
        # A copy of the named file, such as one in another checkout, has its name.
        return own or (named if named and used and named.name == used.name else None)

    def _scenario_in(self, defined: DefinedScenario, used: EnvironmentDescription | None) -> Scenario:
        return self.sources.git.scenario_in(defined, used) if self.sources.git and defined.commit else defined.scenario


def _with(found: Classified, standing: Standing, why: str, hint: str = "") -> Classified:
    return replace(found, standing=standing, why=why, hint=hint, eased=())
