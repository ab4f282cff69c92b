"""The environments in which a scenario must pass separately, because a pass in one is no evidence about another.

They are the project's ``environments``, and those that nightly runs use. Clusters have their own rules.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from msgspec import structs

from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.required_scenario_pass_rules import RequiredScenario
from meshkit_chaos.gate.usual_run_options import is_nightly
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of


def with_build_environments(policy: Policy, sources: ScenarioSources, *, branch: str) -> Policy:
    """Return the policy with the environments that the build has, and with those that it removed without a review."""
    paths = [own.path if (own := sources.before_rename(path)) else path for path in policy.environments]
    moved = files.moved if (files := sources.files(branch)) else {}
    lacking = [path for path in paths if sources.in_build(path) is False]
    return structs.replace(
        policy,
        environments=tuple(path for path in paths if path not in lacking),
        project_files=(*policy.project_files, *(old for old, new in moved.items() if new in policy.project_files)),
        cluster_environments={name: path for name, path in policy.cluster_environments.items() if sources.in_build(path)},
        removed_environments=tuple(path for path in lacking if sources.inherited(path, branch)),
    )


def split_by_environment(case: RequiredScenario, policy: Policy) -> list[RequiredScenario]:
    """Return a copy of a required scenario for each environment that needs its own pass.

    An environment is exempt once a run of the build has shown that the requirement does not accept its class.
    """
    names = {*_listed(case, policy), *_of_nightly_runs(case, case.own)}
    exempt = set(map(case.environment_of, case.other_class)).difference(map(case.environment_of, case.own))
    return [] if case.requirement.clusters else [_in_environment(case, name) for name in sorted(names - exempt)]


def split_by_failing_environment(
    case: RequiredScenario, policy: Policy, failed: Iterable[PastScenario]
) -> list[RequiredScenario]:
    """Return a copy of a required scenario for each such environment in which it failed. Only runs there can confirm a fix.

    The scenario itself is included if it also failed elsewhere.
    """
    failed = list(failed)
    case = _with_renamed_files(case, policy, failed)
    failing = set(map(case.environment_of, failed))
    separate = set() if case.requirement.clusters else failing & {*_listed(case, policy), *_of_nightly_runs(case, failed)}
    return [*(_in_environment(case, name) for name in sorted(separate)), *([case] if failing - separate or not failed else [])]


def _with_renamed_files(case: RequiredScenario, policy: Policy, failed: Iterable[PastScenario]) -> RequiredScenario:
    """Attribute each failure in a file that the project no longer lists to the listed environment of the same class."""
    listed = _listed(case, policy)
    by_class = {one.environment_class: one.context.environment for one in case.own if case.environment_of(one) in listed}
    unlisted = (one for one in failed if one.context.environment and case.environment_of(one) not in listed)
    renamed = {
        one.context.environment: by_class[one.environment_class] for one in unlisted if one.environment_class in by_class
    }
    gone = {old: new for old, new in renamed.items() if old in case.foreign_environments}
    return replace(case, environment_paths=case.environment_paths | gone)


def _listed(case: RequiredScenario, policy: Policy) -> set[str]:
    """Return the project's environments, if CI runs the scenario's file in them."""
    runs_in_ci = any(one.file in policy.project_files for one in case.variants)
    return {case.environment_name(path) for path in policy.environments if runs_in_ci}


def _of_nightly_runs(case: RequiredScenario, results: Iterable[PastScenario]) -> set[str]:
    """Return the environment files of the nightly runs among these results, if a checkout of the build can use them."""
    nightly = (one for one in results if is_nightly(one) and not cluster_of(one) and not one.context.names_running_environment)
    return {case.environment_of(one) for one in nightly if one.context.environment not in case.foreign_environments}


def _in_environment(case: RequiredScenario, name: str) -> RequiredScenario:
    """Return a required scenario with only the results from one environment, which its suggested commands then use."""
    own, nights = (tuple(one for one in results if case.environment_of(one) == name) for results in (case.own, case.nights))
    return replace(case, own=own, nights=nights, environment=name)
