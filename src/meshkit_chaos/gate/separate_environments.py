"""The environments in which a scenario must pass separately, because a pass in one is no evidence about another.

They are the project's ``environments``, and those that nightly runs use. Clusters have their own rules.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import replace
from itertools import chain

from msgspec import structs

from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.policy_data_model import ProjectEnvironments
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.required_scenario_pass_rules import RequiredScenario
from meshkit_chaos.gate.usual_run_options import is_nightly
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of


def with_listed_environments(evidence: Evidence, project: ProjectEnvironments, sources: ScenarioSources) -> Evidence:
    """Name in each of the build's results the environment file that it really deployed, whichever options selected that file.

    A result loses its cluster label if the project lists another file for that cluster.
    """
    if not project.paths:
        return evidence
    cluster_files = {one.cluster: one.path for one in project.required if one.cluster and one.classes}
    ids = {one.scenario.id for one in (evidence.files.defined if evidence.files else ()) if one.file in project.scenario_files}
    notes: dict[str, None] = {}

    def runs_in_ci(result: PastScenario) -> bool:
        """Return whether a result is of a scenario that the project lists, even if it ran from a copy of the file."""
        return result.context.file in project.scenario_files or evidence.stands_for.get(result.scenario, result.scenario) in ids

    def resolve(result: PastScenario) -> PastScenario:
        """Return one of the build's results with its real environment file."""
        path, cluster = _deployed_file(result, sources), cluster_of(result)
        if not path or not runs_in_ci(result):
            return result
        result = structs.replace(result, context=result.context.with_environment(path))
        if cluster_files.get(cluster, path) == path:
            return result
        notes[f"a run in {path} is no pass for cluster {cluster}, whose environment is {cluster_files[cluster]}"] = None
        return structs.replace(result, subject={key: value for key, value in result.subject.items() if key != "cluster"})

    def resolve_night(result: PastScenario) -> PastScenario:
        """Return any build's result with its environment file. Only a failure is worth reading its record."""
        path = _deployed_file(result, sources) if result.verdict == "fail" else result.context.default_environment
        known = (
            structs.replace(result, context=result.context.with_environment(path)) if path and runs_in_ci(result) else result
        )
        return own.get((result.invocation, result.scenario), known)

    tested = {name: tuple(map(resolve, results)) for name, results in evidence.tested.items()}
    own = {(one.invocation, one.scenario): one for results in tested.values() for one in results}
    nights = {name: tuple(map(resolve_night, results)) for name, results in evidence.nights.items()}
    commits = {
        one.context.environment: one.subject.get("commit", "") for one in chain(*evidence.baseline.values(), *nights.values())
    }
    paths = {path: sources.path_in_build(path, commit) for path, commit in commits.items() if path}
    return structs.replace(
        evidence,
        tested=tested,
        foreign_environments=evidence.foreign_environments
        | {old for old, new in paths.items() if sources.in_build(new) is False},
        nights={name: _with_current_clusters(results, project, paths) for name, results in nights.items()},
        environment_paths={old: new for old, new in paths.items() if old != new},
        other_settings=(*evidence.other_settings, *notes),
    )


def _with_current_clusters(
    results: tuple[PastScenario, ...], project: ProjectEnvironments, paths: dict[str, str]
) -> tuple[PastScenario, ...]:
    """Attribute each failure outside the required clusters to the cluster that now has its environment file.

    That is a renamed cluster, or a former entry of ``environments``. If several have the file, a new one is preferred.
    """
    files = {one.cluster: one.path for one in project.required if one.cluster}

    def relabel(failure: PastScenario) -> PastScenario:
        successors = [name for name, path in files.items() if path == paths.get(failure.context.environment)]
        if not successors or cluster_of(failure) in files:
            return failure
        commit = failure.subject.get("commit")
        older = {cluster_of(one) for one in results if one.at <= failure.at or one.subject.get("commit") == commit}
        return structs.replace(failure, subject=failure.subject | {"cluster": min(successors, key=lambda name: name in older)})

    return tuple(relabel(one) if one.verdict == "fail" else one for one in results)


def _deployed_file(result: PastScenario, sources: ScenarioSources) -> str:
    """Return the build's path of the environment file that a result used, or an empty string if it is unknown."""
    path = result.context.environment or result.context.default_environment
    if (not path or not sources.in_build(path)) and (record := sources.recorded(result.invocation)):
        path = used.path if (used := record.environments.get(result.scenario)) else path
    path = path and os.path.normpath(path)
    return own.path if (own := sources.before_rename(path)) else path


def split_by_environment(case: RequiredScenario) -> list[RequiredScenario]:
    """Return a copy of a required scenario for each environment that needs its own pass.

    If git does not have an environment's file, a run of the build can show that the requirement does not accept its class.
    """
    names = _listed(case) | _of_nightly_runs(case, case.own)
    exempt = set(map(case.environment_of, case.other_class)).difference(map(case.environment_of, case.own))
    exempt -= {one.path for one in case.listed if one.classes}
    return [_in_environment(case, name) for name in sorted(names - exempt)]


def split_by_failing_environment(case: RequiredScenario, failed: Iterable[PastScenario]) -> list[RequiredScenario]:
    """Return a copy of a required scenario for each such environment in which it failed. Only runs there can confirm a fix.

    The scenario itself is included if it also failed elsewhere.
    """
    failed = list(failed)
    case = _with_renamed_files(case, failed)
    failing = set(map(case.environment_of, failed))
    separate = failing & {*_listed(case), *_of_nightly_runs(case, failed)}
    return [*(_in_environment(case, name) for name in sorted(separate)), *([case] if failing - separate or not failed else [])]


def _with_renamed_files(case: RequiredScenario, failed: Iterable[PastScenario]) -> RequiredScenario:
    """Attribute each failure in a file that the project no longer lists to the listed environment of the same class."""
    listed = _listed(case)
    by_class = {one.environment_class: one.context.environment for one in case.own if case.environment_of(one) in listed}
    unlisted = (one for one in failed if one.context.environment and case.environment_of(one) not in listed)
    renamed = {
        one.context.environment: by_class[one.environment_class] for one in unlisted if one.environment_class in by_class
    }
    gone = {old: new for old, new in renamed.items() if old in case.foreign_environments}
    return replace(case, environment_paths=case.environment_paths | gone)


def _listed(case: RequiredScenario) -> set[str]:
    """Return the files of the project's environments, except those in which a required cluster runs anyway."""
    return {one.path for one in case.listed if not one.cluster}.difference(map(case.cluster_file, case.requirement.clusters))


def _of_nightly_runs(case: RequiredScenario, results: Iterable[PastScenario]) -> set[str]:
    """Return the environment files of the nightly runs among these results, if a checkout of the build can use them."""
    if case.requirement.clusters:
        return set()
    nightly = (one for one in results if is_nightly(one) and not cluster_of(one) and not one.context.names_running_environment)
    names = {case.environment_of(one) for one in nightly if one.context.environment not in case.foreign_environments}
    return names - {""} if case.listed else names


def _in_environment(case: RequiredScenario, name: str) -> RequiredScenario:
    """Return a required scenario with only the results from one environment, which its suggested commands then use."""
    own, nights = (tuple(one for one in results if case.environment_of(one) == name) for results in (case.own, case.nights))
    return replace(case, own=own, nights=nights, environment=name)
