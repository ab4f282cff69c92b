"""The check that a build's recorded runs used the settings in the build's own environment file.

The gate cannot verify ``--subject commit=…``, but a record holds the environment that was deployed. A pass with the settings,
binaries or files of another commit, or with uncommitted ones, does not count. Any other difference, such as ``--var``, is the
operator's choice, and the decision shows it.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from msgspec import structs

from meshkit_chaos.gate.environment_file_diff import (
    changed_settings,
    may_need_settings,
    runs_same_programs,
    without_run_options,
)
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.experiment_failures import without_failures_of_other_binaries, without_harder_experiments
from meshkit_chaos.gate.hidden_failure_detection import AttributedFailure
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario
from meshkit_chaos.gate.scenario_selection import has_verdict
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.project.settings import PROJECT_FILE
from meshkit_chaos.redaction.redactor import Redactor
from meshkit_chaos.redaction.settings import has_masks, unmask
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual
from meshkit_chaos.text_formatting import format_list


def check_run_settings(evidence: Evidence, policy: Policy, sources: ScenarioSources, *, overrides_file: str) -> Evidence:
    """Remove from the build's own results those that ran with the binaries, files or settings of another commit.

    Other differences from the build's environment file are added as remarks for the decision.
    """
    if policy.match != "commit":
        return evidence
    evidence = _without_uncommitted_edits(without_harder_experiments(evidence, sources), policy, sources)
    if (files := evidence.files) is None:
        return without_failures_of_other_binaries(evidence)
    tooling = (overrides_file, policy.path.partition(" at ")[0], PROJECT_FILE, *(one.file for one in files.defined))
    evidence = _without_other_checkouts(evidence, sources, ignored={Path(path).name for path in tooling})
    evidence = without_failures_of_other_binaries(evidence)
    notes: dict[str, list[str]] = {}
    for name, results in evidence.tested.items():
        samples = {settings_key(one): one for one in reversed(results) if one.runs}
        for key, sample in samples.items():
            if (run := _compare_settings(evidence, sources, sample, listed=policy.environments.paths)) is None:
                defined = files.find(evidence.stands_for.get(name, name))
                if defined is not None and (broken := defined.broken_environment):
                    notes.setdefault(f"settings that were not checked, because the build's {broken} does not load", []).append(
                        name
                    )
                continue
            dropped = tuple(one for one in results if has_verdict(one) and settings_key(one) == key)
            if dropped and (source := run.source_of_settings(sources)):
                detail = f", which differ from this build's {run.own.path} in: {format_list(run.changed)}"
                evidence = disown_results(evidence, name, dropped, used=f"the settings in {source}", detail=detail)
            elif dropped or settings_key(results[0]) == key:  # a replaced result's settings would be taken for the pass's
                is_listed = run.own.path in policy.environments.paths
                other_file = () if is_listed else _describe_other_file(evidence, sources, sample, run.own)
                for difference in (*run.describe_differences(), *other_file, *_describe_unverified_build(sample, run.own)):
                    notes.setdefault(difference, []).append(name)
    remarks = (f"{format_list(dict.fromkeys(names))} ran with {how}" for how, names in notes.items())
    return structs.replace(
        evidence,
        other_settings=(*evidence.other_settings, *remarks),
        foreign_environments=evidence.foreign_environments.union(
            _foreign_environment_paths(evidence, sources, chain(*evidence.trail.values()))
        ),
    )


def _without_uncommitted_edits(evidence: Evidence, policy: Policy, sources: ScenarioSources) -> Evidence:
    """Disown the results of edited source or settings. Other uncommitted files get a remark, because jobs stamp a version."""

    def is_edited(result: PastScenario) -> bool:
        if result.context.edited or not result.context.edited_settings:
            return bool(result.context.edited)
        run = _compare_settings(evidence, sources, result, listed=policy.environments.paths)
        return run is None or not (run.needs_edit or run.source_of_settings(sources))  # the caller names that source

    for name, results in evidence.tested.items():
        for result in [one for one in reversed(results) if has_verdict(one) and is_edited(one)]:
            evidence = disown_results(evidence, name, (result,), used=result.context.describe_edits())
    passes = ((name, one) for name, results in evidence.tested.items() for one in results if one.verdict == "pass")
    if names := format_list(dict.fromkeys(name for name, one in passes if one.context.uncommitted)):
        remark = f"{names} ran with uncommitted files that the gate tolerates, such as version stamps, logs or scenario files"
        return structs.replace(evidence, other_settings=(*evidence.other_settings, remark))
    return evidence


def _without_other_checkouts(evidence: Evidence, sources: ScenarioSources, *, ignored: set[str]) -> Evidence:
    """Remove the results from a checkout of another commit, unless it differs only in files with the ``ignored`` names.

    A commit that git does not know, such as a CI job's local version bump, is taken to be the build, unless an earlier
    ``env up`` deployed it.
    """
    for name, results in evidence.tested.items():
        for result in (one for one in results if one.context.checkout and has_verdict(one)):
            changed = sources.changed_files(result.context.tree, result.context.checkout)
            if result.context.outdated if changed is None else any(Path(path).name not in ignored for path in changed):
                used = f"binaries or files of commit {result.context.checkout[:12]}"
                evidence = disown_results(evidence, name, (result,), used=used)
    return evidence


def disown_results(
    evidence: Evidence, name: str, dropped: tuple[PastScenario, ...], *, used: str, detail: str = ""
) -> Evidence:
    """Treat results of the scenario ``name`` as those of another build. ``used`` describes what they deployed.

    A failure still blocks, but an override of it must not stand in for a run of the build itself.
    """
    failures = tuple(AttributedFailure(result=one, why=f"it failed with {used}") for one in dropped if one.verdict == "fail")
    passes = {one.invocation for one in dropped if one.verdict != "fail"}
    which = "a passing run does not count" if passes else "a failed run does not count as this build's own"
    tested = evidence.tested | {name: tuple(one for one in evidence.tested.get(name, ()) if one not in dropped)}
    trail = sorted(_unique_by_invocation((*dropped, *evidence.trail.get(name, ()))), key=lambda one: one.at, reverse=True)
    if (at := max(one.at for one in dropped)) >= evidence.misplaced_at.get(name, at):  # the newest attempt is explained
        misplaced = evidence.misplaced | {name: f"{which}, because it used {used}{detail}"}
        evidence = structs.replace(evidence, misplaced=misplaced, misplaced_at=evidence.misplaced_at | {name: at})
    return structs.replace(
        evidence,
        tested={scenario: results for scenario, results in tested.items() if results},
        trail=evidence.trail | {name: tuple(trail)},
        nights=evidence.nights | {name: tuple(one for one in evidence.nights.get(name, ()) if one.invocation not in passes)},
        against=evidence.against | ({name: (*evidence.against.get(name, ()), *failures)} if failures else {}),
    )


def _describe_unverified_build(result: PastScenario, environment: EnvironmentDescription) -> Iterator[str]:
    """Describe a run that deployed whichever binaries it found, although its environment can build them."""
    if not result.context.built_from and any(one.build for one in environment.binaries.values()):
        yield "binaries whose commit is unknown, because --built was not given"


def _describe_other_file(
    evidence: Evidence, sources: ScenarioSources, result: PastScenario, used: EnvironmentDescription
) -> Iterator[str]:
    """Describe an ``--env`` file whose settings differ from those in the scenario's own. A cluster's file is expected to."""
    if evidence.files is None or not result.context.environment or cluster_of(result):
        return
    names = (result.scenario, *evidence.names.get(result.scenario, ()))
    paths = dict.fromkeys(one.built_environment for one in evidence.files.defined if one.scenario.id in names)
    named = [one for one in map(sources.own_environment, filter(None, paths)) if one is not None]
    if named and all(_file_differences(one, used) for one in named):
        keys = format_list(_file_differences(named[0], used))
        yield f"--env {used.path} instead of {named[0].path}, which differs in: {keys}"


def _file_differences(own: EnvironmentDescription, other: EnvironmentDescription) -> tuple[str, ...]:
    """Return how two files of one commit differ. In another directory, the same text can name other files."""
    elsewhere = not is_virtual(own) and Path(own.path).parent != Path(os.path.normpath(other.path)).parent
    return changed_settings(own, other) or ("the directory that its paths start from",) * elsewhere


def _foreign_environment_paths(evidence: Evidence, sources: ScenarioSources, results: Iterable[PastScenario]) -> Iterator[str]:
    """Yield the ``--env`` values with another commit's settings, which a suggested command must not reuse.

    ``results`` are newest first.
    """
    samples = {one.context.environment: one for one in reversed(list(results)) if one.runs and one.context.environment}
    for path, sample in samples.items():
        run = _compare_settings(evidence, sources, sample) if sources.own_environment(path) is None else None
        if run is not None and run.source_of_settings(sources):
            yield path


def settings_key(result: PastScenario) -> tuple[str, tuple[str, ...]]:
    """Return a key that is equal for results that ran with the same settings and options.

    Only one run record per key must then be read.
    """
    return result.context.settings or result.invocation, result.context.options


def _unique_by_invocation(results: tuple[PastScenario, ...]) -> list[PastScenario]:
    """Return one scenario result per invocation. The last one wins."""
    return list({one.invocation: one for one in results}.values())


@dataclass(frozen=True, slots=True)
class _SettingsComparison:
    """A comparison of the environment settings that a run used with those in the build's own environment file.

    ``ran`` is what the run deployed, ``own`` is the build's file for the same system, and ``required`` are the required
    scenarios that use it. ``swapped``: the scenario file that ran names another environment file than the required one does.
    """

    ran: EnvironmentDescription
    own: EnvironmentDescription
    required: tuple[DefinedScenario, ...]
    swapped: bool = False

    @property
    def changed(self) -> tuple[str, ...]:
        """The keys in which the environment file that the run used differs from the build's own environment file."""
        compare = _file_differences if self.swapped else changed_settings
        return compare(self.own, without_run_options(self.ran, self.own))

    @property
    def needs_edit(self) -> bool:
        """Whether the required scenarios need something that the build's file lacks, and that can explain other settings."""
        missing = (key for one in self.required for key in one.lacks)
        return may_need_settings(missing, self.own, without_run_options(self.ran, self.own))

    def source_of_settings(self, sources: ScenarioSources) -> str:
        """Name the file and commit whose settings the run used instead of the build's. Empty if git has no such file."""
        if self.changed and self.swapped:
            return self.ran.path
        if not self.changed or self.needs_edit:
            return ""
        paths = dict.fromkeys((self.own.path, *(one.environment for one in self.required)))
        histories = [list(sources.versions(path)) for path in paths]
        versions = list(chain.from_iterable(histories))
        changes = [one for one in sources.environment_changes() if one.own is None or runs_same_programs(one.own, self.ran)]
        # A file that a later commit added, such as that of a new cluster, is usable if the settings have not changed since.
        if any(changed_settings(self.own, one) for history in histories for _, one in history[:1]) or any(
            own is not None and (later is None or changed_settings(own, later)) for own, later in changes
        ):
            later_paths = (os.path.normpath(self.ran.path), *(later.path for _, later in changes if later is not None))
            versions += chain.from_iterable(sources.versions(path) for path in dict.fromkeys(later_paths) if path not in paths)
        used = ((commit, one) for commit, one in versions if not changed_settings(one, without_run_options(self.ran, one)))
        return next((f"{one.path} of commit {commit[:12]}" for commit, one in used), "")

    def describe_differences(self) -> Iterator[str]:
        """Describe each variable and setting in which the run differs from the build's environment file."""
        for name in self.ran.given:
            if has_masks(self.ran.vars[name]):
                yield f"--var {name}, whose value is redacted"
            elif self.own.vars.get(name, self.ran.vars[name]) != self.ran.vars[name]:
                default = Redactor(names=self.own.redact or {}).settings(self.own).vars[name]
                yield f"--var {name}={self.ran.vars[name]}, but the build's {self.own.path} has {default!r}"
        if self.changed:
            yield f"settings that are not in the build's {self.own.path}: {format_list(self.changed)}"


def _compare_settings(
    evidence: Evidence, sources: ScenarioSources, result: PastScenario, *, listed: Sequence[str] = ()
) -> _SettingsComparison | None:
    """Compare the environment that a result ran in with the build's own version of that environment file.

    If the build lacks that file, the environment file of the scenario is used. Returns None if either version is unavailable.
    """
    record = sources.recorded(result.invocation)
    ran = record.environments.get(result.scenario) if record is not None else None
    if record is None or ran is None or evidence.files is None:
        return None
    own = sources.own_environment(os.path.normpath(ran.path))
    names = (result.scenario, *evidence.names.get(result.scenario, ()))
    defined = [one for one in evidence.files.defined if one.scenario.id in names]
    by_default = record.default_environment and os.path.normpath(ran.path) not in listed  # a listed file counts as itself
    if by_default and (swapped := _compare_swapped(ran, os.path.normpath(ran.path), defined, sources)):
        return swapped
    if (own := own or sources.before_rename(os.path.normpath(ran.path))) is None:
        paths = (one.built_environment for one in defined)
        own = next(
            (one for one in map(sources.own_environment, paths) if one is not None and runs_same_programs(one, ran)), None
        )
    if own is None:
        return None
    if ran.digest != own.digest and has_masks(ran):  # the files may differ only in a masked value
        used = next((one for _, one in sources.versions(own.path) if one.digest == ran.digest), None)
        ran = structs.replace(known := unmask(ran, used), vars=known.vars | {name: ran.vars[name] for name in ran.given})
    required = [one for one in evidence.files.defined if one.built_environment == own.path]
    return _SettingsComparison(ran, own, tuple(required or (sources.with_env_option(one, own.path) for one in defined)))


def _compare_swapped(
    ran: EnvironmentDescription, path: str, defined: Sequence[DefinedScenario], sources: ScenarioSources
) -> _SettingsComparison | None:
    """Compare a run that used the environment file ``path`` with the file that the required scenario names instead.

    A build may change its settings, but not hide them by naming a second file with easier ones. Returns None if the required
    scenario names ``path`` too, perhaps under a later name, or if the build lacks the file that it names.
    """
    if any(path in (definition.environment, definition.built_environment) for definition in defined):
        return None
    named = ((definition, sources.own_environment(definition.environment)) for definition in defined)
    comparisons = (_SettingsComparison(ran, own, (definition,), swapped=True) for definition, own in named if own is not None)
    return min(comparisons, key=lambda comparison: len(comparison.changed), default=None)
