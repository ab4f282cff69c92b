"""Detection of builds that ran a less strict scenario than the protected branch defines.

The reference is the scenario in git if a ref was given, and otherwise the version in that branch's newest run. If neither is
available, the build is compared with earlier builds, and the decision notes that.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain, product

from msgspec import Struct, structs

from meshkit_chaos.clock import format_utc_minute
from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.environment_file_diff import EnvironmentChange
from meshkit_chaos.gate.evidence_collection import MAX_EARLIER_RESULTS, Evidence, SelectedScenarios
from meshkit_chaos.gate.hidden_failure_detection import results_under_id
from meshkit_chaos.gate.intermittent_fix_confirmation import results_with_offsets
from meshkit_chaos.gate.policy_data_model import Policy, ProjectEnvironments
from meshkit_chaos.gate.release_comparison import find_objective
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario, ScenarioFiles
from meshkit_chaos.gate.scenario_label_changes import LaterLabels, no_later_labels
from meshkit_chaos.gate.scenario_selection import group_by_file, in_required_class
from meshkit_chaos.gate.scenario_strictness import Relaxation, RelaxedScenario, find_environment_relaxations, find_relaxations
from meshkit_chaos.history.data_model import HistoryReader, PastRun, PastScenario, RecordedScenarios, ResultQuery
from meshkit_chaos.history.injection_window_grouping import FIXED_OFFSET, distinct_windows, injection_window
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of, prefix_with_cluster
from meshkit_chaos.judge.verdict_and_finding_types import Finding, Verdict
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration, Objective
from meshkit_chaos.text_formatting import format_duration


class CommittedScenario(Struct, frozen=True, kw_only=True):
    """A scenario and its environment as committed to git.

    ``where`` describes the commit. ``environment`` is None if git does not have the file. ``scripts``: the digests of
    the scenario's scripts, by path.
    """

    where: str
    scenario: Scenario
    environment: EnvironmentDescription | None = None
    scripts: dict[str, str] = {}


def no_committed_scenario(ran: RecordedScenarios, scenario: str, branch: str) -> CommittedScenario | None:
    """Return None. This is the default lookup of a committed scenario when git is not used."""
    del ran, scenario, branch
    return None


def no_branch_lookup(file: str, scenario: str, branch: str) -> bool | None:
    """Return None (unknown). This is the default check of whether a branch has a scenario when git is not used."""
    del file, scenario, branch
    return None


def no_scenario_files(branch: str) -> ScenarioFiles | None:
    """Return None. This is the default lookup of a branch's scenario files when git is not used."""
    del branch
    return None


@dataclass(frozen=True, slots=True)
class ScenarioSources:
    """The lookups for scenario definitions, from run records and from git. Each returns None for "unknown".

    ``recorded``: the scenarios as an invocation ran them. ``committed``: one of them as a protected branch defines it; an empty
    branch name means the policy's own branch. ``holds``: whether such a branch has a scenario that was run from a file.
    ``files``: the scenario files of such a branch. ``in_build``: whether the build has a file. ``changed_files``: the files
    that differ between two commits. For the other fields, see ``GitScenarios``.
    """

    recorded: Callable[[str], RecordedScenarios | None]
    committed: Callable[[RecordedScenarios, str, str], CommittedScenario | None] = no_committed_scenario
    holds: Callable[[str, str, str], bool | None] = no_branch_lookup
    files: Callable[[str], ScenarioFiles | None] = no_scenario_files
    environments: Callable[[str], ProjectEnvironments | None] = lambda _branch: None
    directory: str = ""
    """The gate's working directory, from the repository's root."""
    later_commits: Callable[[], list[str]] = list
    earlier_releases: Callable[[str], dict[str, str]] = lambda _pattern: {}
    commit_dates: Callable[[], dict[str, int]] = dict
    path_in_build: Callable[[str, str], str] = lambda path, _commit: path
    in_build: Callable[[str], bool | None] = lambda _: True
    changed_files: Callable[[str, str], tuple[str, ...] | None] = lambda _one, _other: None
    committed_digest: Callable[[str, str], str] = lambda _revision, _path: ""
    named_environments: Callable[[str], frozenset[str]] = lambda _: frozenset()
    own_environment: Callable[[str], EnvironmentDescription | None] = lambda _: None
    versions: Callable[[str], Iterable[tuple[str, EnvironmentDescription]]] = lambda _: ()
    text_in_build: Callable[[str], str] = lambda _: ""
    named_files: Callable[[EnvironmentDescription, str], str] = lambda _environment, _revision: ""
    environment_changes: Callable[[], tuple[EnvironmentChange, ...]] = tuple
    with_env_option: Callable[[DefinedScenario, str], DefinedScenario] = lambda one, _: one
    deleted: Callable[[str, str], DefinedScenario | None] = lambda _scenario, _file: None
    later_labels: LaterLabels = no_later_labels
    findings: Callable[[str], Mapping[str, tuple[Finding, ...]]] = lambda _: {}
    """The findings of an invocation's runs, by run id."""
    reevaluated: Callable[[str, Scenario], Mapping[str, Verdict]] = lambda _invocation, _scenario: {}
    """The verdicts of an invocation's runs under another version of their scenario, by run id."""
    find_squash: Callable[[str, Subject, bool], int | None] = lambda _commit, _build, _later: None
    """See ``squash_detection.find_squash``."""

    def before_rename(self, path: str) -> EnvironmentDescription | None:
        """Return the build's version of an environment file that got the given path only later."""
        renamed = (own for own, later in self.environment_changes() if later is not None and later.path == path)
        return next((own for own in renamed if own is not None and own.path != path), None)


def find_required_version(
    sources: ScenarioSources, ran: RecordedScenarios, recorded_id: str, required_id: str, branch: str
) -> CommittedScenario | None:
    """Return how a protected branch defines a scenario that ran, perhaps under another id."""
    environments = {required_id: environment} if (environment := ran.environments.get(recorded_id)) else {}
    renamed = structs.replace(ran, scenarios={required_id: ran.scenarios[recorded_id]}, environments=environments)
    return sources.committed(renamed, required_id, branch)


def add_relaxations(
    evidence: Evidence, reader: HistoryReader, policy: Policy, subject: Subject, sources: ScenarioSources
) -> Evidence:
    """Add to the gate's evidence how each scenario that the build ran is less strict than on the protected branch.

    The evidence also lists the scenarios for which this is unknown, because their record cannot be read.
    """
    checker = _StrictnessChecker(reader, policy, subject, sources, evidence.stands_for)
    decided = {
        name: newest
        for name in dict.fromkeys(name for selection in evidence.selections for name in selection.scenarios)
        if (newest := next((one for one in evidence.tested.get(name, ()) if one.runs), None)) and _may_count(newest)
    }
    found = {name: relaxed for name, newest in decided.items() if (relaxed := checker.find_relaxed(name, newest)) is not None}
    found = {
        name: structs.replace(remaining, clusters=(cluster_of(decided[name]),))
        for name, relaxed in found.items()
        if (remaining := checker.remaining_relaxations(relaxed, evidence.tested[name])) is not None
    }
    if sources.committed is not no_committed_scenario:
        for name, extra in _relaxations_in_other_results(evidence, checker):
            if extra is not None:
                found[name] = _merge_relaxations(found[name], extra) if name in found else extra
    unread = tuple(name for name, one in decided.items() if _passed_in_part(one) and sources.recorded(one.invocation) is None)
    weaker = frozenset(_find_weaker_results(evidence, decided, checker))
    held_to_git = sources.committed is not no_committed_scenario
    foreign = evidence.foreign_environments.union(
        _foreign_environments(evidence, policy, subject, sources), _retired_environments(evidence, subject, sources)
    )
    foreign -= {path for path in foreign if sources.before_rename(path) is not None}  # the advice names the build's own path
    evidence = structs.replace(
        evidence,
        deleted=_find_deleted_scenarios(evidence, sources),
        environment_paths=_find_environment_paths(evidence, sources) | evidence.environment_paths,
    )
    return structs.replace(
        evidence,
        eased=found,
        eased_results=dict(_relaxations_by_environment(evidence, checker)) if held_to_git else {},
        weaker=weaker,
        unread=unread,
        held_to_git=held_to_git,
        foreign_environments=foreign,
        with_env_option=_plan_env_options(evidence, policy, sources),
    )


def _find_deleted_scenarios(evidence: Evidence, sources: ScenarioSources) -> dict[str, DefinedScenario]:
    """Return the last versions of the scenarios that are required, because the build failed them, but are no longer in git."""
    found = {}
    for name in {name for selection in evidence.selections for name in selection.scenarios}:
        if evidence.files is not None and evidence.files.find(evidence.stands_for.get(name, name)) is None:
            results = (*evidence.tested.get(name, ()), *(one.result for one in evidence.against.get(name, ())))
            versions = (sources.deleted(name, file) for file in dict.fromkeys(one.context.file for one in results))
            if version := next(filter(None, versions), None):
                found[name] = version
    return found


def _find_environment_paths(evidence: Evidence, sources: ScenarioSources) -> dict[str, str]:
    """Map the ``--env`` paths that the build lacks to the build's files that they stand for. One record is read per path."""
    results = chain.from_iterable((*evidence.tested.values(), *evidence.trail.values()))
    found = {}
    for path, sample in {one.context.environment: one for one in results if one.runs and one.context.environment}.items():
        record = sources.recorded(sample.invocation) if not sources.in_build(path) else None
        used = record.environments.get(sample.scenario) if record is not None else None
        if used is not None and used.path.split("/")[-1] == path.split("/")[-1] and sources.in_build(used.path):
            found[path] = used.path
        elif used is not None and (own := sources.before_rename(path)) is not None:
            found[path] = own.path
    return found


def _plan_env_options(
    evidence: Evidence, policy: Policy, sources: ScenarioSources
) -> dict[tuple[str, str], dict[str, DefinedScenario]]:
    """Work out which files a suggested rerun must restore from git, for each scenario and each ``--env`` file used.

    The result is keyed by scenario file and id, and then by the ``--env`` value.
    """
    results = chain.from_iterable((*evidence.tested.values(), *evidence.trail.values()))
    paths = dict.fromkeys(filter(None, (one.context.with_paths(evidence.environment_paths).environment for one in results)))
    paths |= dict.fromkeys(policy.environments.paths)
    defined = (*evidence.files.defined, *evidence.deleted.values()) if evidence.files and paths else ()
    return {(one.file, one.scenario.id): {path: sources.with_env_option(one, path) for path in paths} for one in defined}


def _foreign_environments(evidence: Evidence, policy: Policy, subject: Subject, sources: ScenarioSources) -> Iterator[str]:
    """Yield the ``--env`` paths of earlier runs that a checkout of the build cannot use.

    A file that git does not know may be generated. But if only pull requests used it, its branch may have been deleted.
    """
    branches: dict[str, set[str]] = {}
    for result in chain.from_iterable(evidence.trail.values()):
        if result.context.environment:
            branches.setdefault(result.context.environment, set()).add(result.subject.get("branch", ""))
    for path, names in branches.items():
        in_build = sources.in_build(path)
        if in_build is False or not (
            in_build or any(result in ("", subject.branch) or policy.protects(result) for result in names)
        ):
            yield path


def _retired_environments(evidence: Evidence, subject: Subject, sources: ScenarioSources) -> Iterator[str]:
    """Yield the ``--env`` paths that only repeated a scenario file's ``environment``, which the build has since changed."""
    oldest_first = sorted(chain.from_iterable(evidence.trail.values()), key=lambda one: one.at)
    for path, newest in {one.context.environment: one for one in oldest_first if one.context.environment}.items():
        named = sources.named_environments(subject.commit) - {""}
        is_replaced = bool(named) and path not in named and not cluster_of(newest)
        if is_replaced and path in sources.named_environments(newest.subject.get("commit", "")):
            yield path


def _may_count(result: PastScenario) -> bool:
    """Return whether a result's verdict can count for a requirement: pass, fail or inconclusive.

    An inconclusive result counts if an override accepts it, or if the requirement names other objectives.
    """
    return result.verdict in ("pass", "fail", "inconclusive")


def _passed_in_part(result: PastScenario) -> bool:
    """Return whether a result passed, or is inconclusive with at least one passing objective."""
    return result.verdict == "pass" or (result.verdict == "inconclusive" and "pass" in result.objectives.values())


def _find_weaker_results(
    evidence: Evidence, newest: Mapping[str, PastScenario], checker: _StrictnessChecker
) -> Iterator[tuple[str, str]]:
    """Yield the invocation and scenario id of each result that ran a less strict scenario than the gate requires.

    Only scenarios whose runs are counted are checked, because each check reads a record.
    """
    counted = {
        name
        for result in evidence.selections
        if result.requirement.runs > 1 or result.requirement.regression
        for name in result.scenarios
    }
    for name, reference in newest.items():
        nights = results_with_offsets(evidence.nights.get(name, ()))
        own = evidence.tested[name] if name in counted or name in evidence.nights else ()
        for result in (*own, *nights):
            if _may_count(result) and checker.is_weaker(result, reference):
                yield result.invocation, name


def _relaxations_in_other_results(
    evidence: Evidence, checker: _StrictnessChecker
) -> Iterator[tuple[str, RelaxedScenario | None]]:
    """Yield, by scenario id, how the build's results other than the newest were less strict than the gate requires.

    These are results from other clusters, environment classes or scenario files, and passes that needed a raised time limit.
    """
    for results in _group_by_required_cluster(evidence):
        yield results[0].scenario, checker.find_relaxed_in_cluster(results)
    for selection in evidence.selections:
        for name in selection.scenarios:
            counting = [one for one in evidence.tested.get(name, ()) if in_required_class(selection.requirement, one)]
            late = _late_passes(evidence, selection, name, checker.subject)
            yield from ((name, checker.find_missed_limits(result, name)) for result in late)
            with_runs = tuple(one for one in counting if one.runs)
            if with_runs and with_runs[0] is not evidence.tested[name][0] and _may_count(with_runs[0]):
                yield name, checker.find_relaxed_in_cluster(with_runs)  # the newest result is of another environment class
            files = evidence.files.variants(evidence.stands_for.get(name, name)) if evidence.files else ()
            for file, results in group_by_file(counting, files).items():
                relaxed = checker.find_relaxed_in_cluster(results) if _may_count(results[0]) else None
                yield name, relaxed and structs.replace(relaxed, file=file)


def _relaxations_by_environment(
    evidence: Evidence, checker: _StrictnessChecker
) -> Iterator[tuple[tuple[str, str], RelaxedScenario]]:
    """Yield the entries of ``Evidence.eased_results``."""
    clustered = all(selection.requirement.clusters for selection in evidence.selections)
    clustered = clustered and all(one.cluster for one in checker.policy.environments.required)
    for results in () if clustered else evidence.tested.values():
        groups: dict[tuple[str, str, str], list[PastScenario]] = {}
        for result in filter(lambda one: one.runs, results):
            groups.setdefault((result.context.file, result.context.environment, result.environment_class), []).append(result)
        for group in groups.values() if len(groups) > 1 else ():
            if _may_count(group[0]) and (relaxed := checker.find_relaxed_in_cluster(tuple(group))):
                yield (group[0].invocation, group[0].scenario), relaxed


def _merge_relaxations(first: RelaxedScenario, second: RelaxedScenario) -> RelaxedScenario:
    """Merge two lists of the ways in which a scenario was less strict than required.

    From ``second``, only those are added that concern an objective that ``first`` lacks. Each objective keeps an example, so
    that an override for one objective does not hide the others. That example is the one with the longest time.
    """
    covered = {one.objective for one in first.easings}
    missed = {one.objective: one for one in second.easings if one.took}
    kept = (max(one, missed.get(one.objective, one), key=lambda relaxation: relaxation.took) for one in first.easings)
    easings = (*kept, *(one for one in second.easings if one.objective not in covered))
    clusters = dict.fromkeys((*first.clusters, *(second.clusters if second.file == first.file else ())))
    return structs.replace(first, easings=easings, clusters=tuple(clusters))


def _late_passes(evidence: Evidence, selection: SelectedScenarios, scenario: str, subject: Subject) -> Iterator[PastScenario]:
    """Yield the build's results in which an objective passed, but perhaps only because its time limit was raised.

    As with failures, that includes invalidated results and those under another id of the scenario. Only their records must be
    read: a time in them exceeds a limit in git or in another run. A renamed objective is compared with every limit.
    """
    files, defined_id = evidence.files, evidence.stands_for.get(scenario, scenario)
    beside = [one for one in evidence.sharing if subject.ran_beside_others(one)]
    # Two ids in one commit are two scenarios. But a branch that renamed a scenario twice seems to have added the last id.
    commits = {one.commit for one in files.variants(defined_id)} if files else set()
    separate = {one.scenario.id for one in files.defined if one.commit in commits or not commits} if files else set()
    other_ids = (name for name in evidence.names.get(defined_id, ()) if files is not None and name not in separate)
    results = [
        result
        for name in dict.fromkeys((scenario, *other_ids))
        for result in (
            *evidence.tested.get(name, ()),
            *evidence.set_aside.get(name, ()),
            *results_under_id(name, beside, (name,)),
        )
        if in_required_class(selection.requirement, result)
    ]
    in_git = (objective for one in (files.variants(defined_id) if files else ()) for objective in one.scenario.objectives)
    required = {(objective.id, objective.within.ns) for objective in in_git if objective.within is not None}
    limits = required | {(one.name, one.limit) for result in results for run in result.runs for one in run.objectives}
    for result in results:
        renamed = product(result.objectives.keys() - dict(required), (limit for _, limit in required))
        if any(_passed_late(result, name, limit) for name, limit in chain(limits, renamed)):
            yield result


def _passed_late(result: PastScenario, objective: str, limit: int | None) -> bool:
    """Return whether an objective passed in some run with a time that certainly exceeds ``limit`` (ns)."""
    times = (one.lo for run in result.runs if (one := find_objective(run, objective)) and one.verdict == "pass")
    return limit is not None and any(time is not None and time > limit for time in times)


def _group_by_required_cluster(evidence: Evidence) -> Iterator[tuple[PastScenario, ...]]:
    """Yield the build's results for each scenario in each cluster that must pass separately.

    Failures are included, because an override may accept them.
    """
    for selection in evidence.selections:
        for name in selection.scenarios:
            groups: dict[str, list[PastScenario]] = {cluster: [] for cluster in selection.requirement.clusters}
            for result in evidence.tested.get(name, ()):
                if result.runs and cluster_of(result) in groups and in_required_class(selection.requirement, result):
                    groups[cluster_of(result)].append(result)
            yield from (tuple(results) for results in groups.values() if results and _may_count(results[0]))


def _mark_if_missed(relaxation: Relaxation, results: Iterable[PastScenario]) -> Relaxation:
    """Flag a raised time limit as ``missed`` if a run passed only because of it, and exceeded the original limit.

    Testing again cannot undo that, so the advice must not suggest it.
    """
    missed = any(_passed_late(result, relaxation.objective, relaxation.limit) for result in results)
    return structs.replace(relaxation, missed=True) if missed else relaxation


def _all_runs_within_limit(relaxation: Relaxation, runs: list[PastRun]) -> bool:
    """Return whether every run met an objective's original time limit, even though the build had raised that limit."""
    limit = relaxation.limit
    if limit is None or not relaxation.objective:
        return False
    times = [find_objective(run, relaxation.objective) for run in runs]
    return bool(times) and all(one is not None and one.hi is not None and one.hi <= limit for one in times)


@dataclass(frozen=True, slots=True)
class _StrictnessChecker:
    """A checker of whether the scenarios that a build ran are as strict as their versions on the protected branch."""

    reader: HistoryReader
    policy: Policy
    subject: Subject
    sources: ScenarioSources
    stands_for: Mapping[str, str]

    def find_relaxed(self, scenario: str, newest: PastScenario, *, git_only: bool = False) -> RelaxedScenario | None:
        """Return how the scenario of a result is less strict than required, or None if it is not or that is unknown.

        Earlier results serve as the reference if git has none, unless ``git_only`` is set.
        """
        ran = self.sources.recorded(newest.invocation)
        actual = ran.scenarios.get(scenario) if ran is not None else None
        if ran is None or actual is None:
            return None
        if (required := self._find_required(ran, newest, scenario)) is not None:
            where = _same_file_relaxations(required.environment, ran.environments.get(scenario))
            where += _changed_script_relaxations(required, ran)
            return _relaxed_or_none(
                required.where,
                (*find_relaxations(required.scenario, actual), *where, *_fixed_offset_relaxation(required.scenario, newest)),
            )
        if git_only:
            return None
        if edited := self._compare_with_own_commit(newest, ran):
            return edited
        if chosen := _fixed_offset_relaxation(actual, newest):
            return _relaxed_or_none("in its own file", chosen)
        candidates = (
            self._compare_with_earlier(earlier, where, newest, ran)
            for earlier, where in self._reference_results(scenario, newest)
        )
        return next((one for one in candidates if one is not None), None)

    def is_weaker(self, result: PastScenario, newest: PastScenario) -> bool:
        """Return whether a result ran a less strict version of its scenario than the protected branch requires.

        Without git, ``newest``, the build's newest result, is the reference.
        """
        reference = self.sources.recorded(newest.invocation) if result.invocation != newest.invocation else None
        if reference is None or (_same_settings(result, newest) and not reference.scripts):
            return False
        if (ran := self.sources.recorded(result.invocation)) is None or newest.scenario not in reference.scenarios:
            return False
        recorded_id = next((one for one in (result.scenario, result.was) if one in ran.scenarios), None)
        if recorded_id is None:
            return False
        actual, environment = ran.scenarios[recorded_id], ran.environments.get(recorded_id)
        name = self.stands_for.get(newest.scenario, newest.scenario)
        required = find_required_version(self.sources, ran, recorded_id, name, self._protected_branch(newest))
        if required is None and (cluster_of(result), ran.file) != (cluster_of(newest), reference.file):
            return False
        required = required or CommittedScenario(
            where="", scenario=reference.scenarios[newest.scenario], environment=reference.environments.get(recorded_id)
        )
        found = (
            *find_relaxations(required.scenario, structs.replace(actual, repeats=required.scenario.repeats)),
            *_same_file_relaxations(required.environment, environment),
            *_fixed_offset_relaxation(required.scenario, result),
            *_changed_script_relaxations(required, ran),
        )
        own = self.subject.tested_by(result, self.policy.match)  # its late times need an override anyway
        return any(not (one.objective and own) and not _all_runs_within_limit(one, list(result.runs)) for one in found)

    def find_relaxed_in_cluster(self, results: tuple[PastScenario, ...]) -> RelaxedScenario | None:
        """Return how one cluster's newest result is less strict than the version in git, or None.

        A cluster may have its own scenario files, so the results of other clusters are no reference for it.
        """
        newest = results[0]
        relaxed = self.find_relaxed(newest.scenario, newest, git_only=True)
        if relaxed is None or (remaining := self.remaining_relaxations(relaxed, results)) is None:
            return None
        easings = tuple(structs.replace(one, sentence=prefix_with_cluster(newest, one.sentence)) for one in remaining.easings)
        return RelaxedScenario(than=remaining.than, easings=easings, clusters=(cluster_of(newest),))

    def find_missed_limits(self, result: PastScenario, scenario: str) -> RelaxedScenario | None:
        """Return the protected branch's time limits that a result exceeded, although it passed its own raised limits.

        Like failures, these keep counting against the build. ``scenario`` is the id under which the gate evaluates the result.
        """
        ran = self.sources.recorded(result.invocation)
        actual = ran.scenarios.get(result.scenario) if ran is not None else None
        if ran is None or actual is None or (required := self._find_required(ran, result, scenario)) is None:
            return None
        missed = (
            Relaxation(
                sentence=prefix_with_cluster(result, f"{wanted.id}, within: {_describe_limits(wanted.within, used.within)}"),
                objective=wanted.id,
                limit=wanted.within.ns,
                missed=True,
                took=max((one.hi or 0 for run in result.runs if (one := find_objective(run, used.id))), default=0),
            )
            for wanted, used in _pair_objectives(required.scenario, actual)
            if wanted.within is not None and used.within is not None and _passed_late(result, used.id, wanted.within.ns)
        )
        return _relaxed_or_none(required.where, tuple(missed))

    def _find_required(self, ran: RecordedScenarios, result: PastScenario, scenario: str) -> CommittedScenario | None:
        """Return the definition in git that a result must be as strict as, if the gate evaluates it as ``scenario``."""
        name = self.stands_for.get(scenario, scenario)
        return find_required_version(self.sources, ran, result.scenario, name, self._protected_branch(result))

    def remaining_relaxations(self, relaxed: RelaxedScenario, results: tuple[PastScenario, ...]) -> RelaxedScenario | None:
        """Return the ways in which a scenario was less strict than required that still matter, or None if none does.

        A lower time limit does not matter if it was introduced after the build, and the measured times meet it anyway.
        """
        runs = [run for result in results for run in result.runs]
        relaxed = structs.replace(relaxed, easings=tuple(_mark_if_missed(easing, results) for easing in relaxed.easings))
        late = tuple(one for one in relaxed.easings if not _all_runs_within_limit(one, runs))
        return (
            relaxed
            if (late and len(late) == len(relaxed.easings)) or not self._limits_were_reviewed(results)
            else _relaxed_or_none(relaxed.than, late)
        )

    def _limits_were_reviewed(self, results: tuple[PastScenario, ...]) -> bool:
        """Return whether the objectives' limits that the build ran with have been through code review.

        They have if the build is merged, or if its protected branch ran another build with limits that were no stricter.
        """
        if self.subject.merged_into:
            return True
        newest = next(result for result in results if result.runs)
        ran = self.sources.recorded(newest.invocation)
        own = self._protected_branch(newest)
        for branch in (own,) if own else self.policy.trunks:
            query = ResultQuery(
                scenarios=(newest.scenario,),
                subject={"branch": branch},
                before=newest.at,
                newest=MAX_EARLIER_RESULTS,
                invalidated=True,
            )
            for result in self.reader.results(query):
                other = self.sources.recorded(result.invocation)
                earlier = other.scenarios.get(result.scenario) if other is not None else None
                if ran is None or earlier is None or self.subject.tested_by(result, self.policy.match):
                    continue
                if not find_relaxations(earlier, ran.scenarios[result.scenario]):
                    return True
        return False

    def _protected_branch(self, newest: PastScenario) -> str:
        """Return the build's branch if it is protected, or else an empty string.

        An old release is compared with its own branch, so that later requirements do not apply to it.
        """
        branch = self.subject.branch or newest.subject.get("branch", "")
        return branch if branch and self.policy.protects(branch) else ""

    def _compare_with_own_commit(self, result: PastScenario, ran: RecordedScenarios) -> RelaxedScenario | None:
        """Return how a developer's uncommitted files made a result's test less strict than the build's commit has it."""
        edited, name = result.context.edited_tests, result.scenario
        if not edited and (result.context.ci_run or self.sources.in_build(ran.file)):
            return None
        files, environment = self.sources.files(""), ran.environments.get(name)
        variants = files.variants(self.stands_for.get(name, name)) if files is not None else ()
        own = next((one for one in variants if one.file == ran.file), next(iter(variants), None))
        own_environment = self.sources.own_environment(environment.path) if environment is not None else None
        scripts = [path for path in ran.scripts if posixpath.basename(path) in map(posixpath.basename, edited)]
        found = (
            *(find_relaxations(own.scenario, ran.scenarios[name]) if own is not None else ()),
            *_same_file_relaxations(own_environment, environment),
            *(Relaxation(sentence=f"a different version of the script {path}") for path in scripts),
        )
        return _relaxed_or_none("in the build's commit", found)

    def _compare_with_earlier(
        self, earlier: PastScenario, where: str, newest: PastScenario, ran: RecordedScenarios
    ) -> RelaxedScenario | None:
        """Return how the newest result's scenario is less strict than that of an earlier result, or None.

        Equal plans are equally strict, so the earlier record is only read if the plans differ.
        """
        before, now = ({(run.plan_digest, injection_window(run)) for run in one.runs} for one in (earlier, newest))
        other = self.sources.recorded(earlier.invocation) if before != now else None
        required = other.scenarios.get(earlier.scenario) if other is not None else None
        if other is None or required is None:
            return None
        name = newest.scenario
        if other.repeat or other.spread:  # an option of that one command is no requirement
            defined = files.find(name) if (files := self.sources.files("")) is not None else None
            own = defined.scenario if defined is not None else ran.scenarios[name]
            required = structs.replace(
                required,
                repeats=own.repeats if other.repeat else required.repeats,
                spread=own.spread if 0 < other.spread == required.spread.ns else required.spread,
            )
        in_environment = _same_file_relaxations(other.environments.get(earlier.scenario), ran.environments.get(name))
        return _relaxed_or_none(where, (*find_relaxations(required, ran.scenarios[name]), *in_environment))

    def _reference_results(self, scenario: str, newest: PastScenario) -> Iterator[tuple[PastScenario, str]]:
        """Yield past results whose scenario definition serves as the standard of strictness if git has none.

        They come from the protected branch, or from earlier builds if that branch has none. Each comes with a description of
        its source.
        """
        own = self._protected_branch(newest)
        for branch in (own,) if own else self.policy.trunks:
            query = ResultQuery(scenarios=(scenario,), subject={"branch": branch}, newest=MAX_EARLIER_RESULTS, invalidated=True)
            found = [result for result in self.reader.results(query) if _ran_committed_scenario(result)]
            if found:
                yield found[0], f"on {branch}, as of {format_utc_minute(found[0].at)}"
                return
        before = self.reader.results(
            ResultQuery(scenarios=(scenario,), before=newest.at, newest=2 * MAX_EARLIER_RESULTS, invalidated=True)
        )
        others = (one for one in filter(_ran_committed_scenario, before) if not self.subject.tested_by(one, self.policy.match))
        same_branch = [result for result in others if result.subject.get("branch") == newest.subject.get("branch")]
        for result in same_branch[:MAX_EARLIER_RESULTS]:
            named = result.subject.get("commit") or "an earlier build"
            yield result, f"in {named} (pass --policy-ref to compare with the protected branch instead)"


def _ran_committed_scenario(result: PastScenario) -> bool:
    return bool(result.runs) and not result.context.edited_tests


def _pair_objectives(required: Scenario, actual: Scenario) -> Iterator[tuple[Objective, Objective]]:
    """Pair each required objective with its version in ``actual``: by id, or by what it measures if it was renamed."""
    ids = {objective.id for objective in required.objectives}
    for wanted, used in product(required.objectives, actual.objectives):
        same_measurement = (wanted.form, wanted.indicator, wanted.after) == (used.form, used.indicator, used.after)
        is_missing = all(other.id != wanted.id for other in actual.objectives)
        if wanted.id == used.id or (is_missing and used.id not in ids and same_measurement):
            yield wanted, used


def _describe_limits(required: Duration, used: Duration) -> str:
    return f"{format_duration(required.ns)} → {format_duration(used.ns)}"


def _same_settings(result: PastScenario, other: PastScenario) -> bool:
    """Return whether two results ran with the same known scenario settings and the same spread of injection times."""
    return bool(result.context.settings) and (result.context.settings, distinct_windows([result])) == (
        other.context.settings,
        distinct_windows([other]),
    )


def _fixed_offset_relaxation(required: Scenario, result: PastScenario) -> tuple[Relaxation, ...]:
    """Report a scenario as less strict than required if it injected its fault at a fixed time instead of a random one.

    Returns one relaxation in that case, and otherwise an empty tuple.
    """
    if not required.spread.ns or FIXED_OFFSET not in distinct_windows([result]):
        return ()
    return (Relaxation(sentence=f"spread: {format_duration(required.spread.ns)} → a fixed injection offset"),)


def _changed_script_relaxations(required: CommittedScenario, ran: RecordedScenarios) -> tuple[Relaxation, ...]:
    """Report each script that a run used in another version. Like two queries, two scripts cannot be ordered."""
    changed = (path for path, digest in required.scripts.items() if ran.scripts.get(path, digest) != digest)
    return tuple(Relaxation(sentence=f"a different version of the script {path}") for path in changed)


def _same_file_relaxations(
    required: EnvironmentDescription | None, used: EnvironmentDescription | None
) -> tuple[Relaxation, ...]:
    """Return the ways in which the environment file that a run used is less strict than its required version.

    Empty if the paths differ, because running in a different environment is governed by the policy's environment classes
    instead.
    """
    if required is None or used is None or required.path != used.path:
        return ()
    return find_environment_relaxations(required, used)


def _relaxed_or_none(reference: str, relaxations: tuple[Relaxation, ...]) -> RelaxedScenario | None:
    """Wrap the ways in which a scenario is less strict than required in a ``RelaxedScenario``, or return None if empty.

    ``reference`` describes where the stricter version is defined.
    """
    return RelaxedScenario(than=reference, easings=relaxations) if relaxations else None
