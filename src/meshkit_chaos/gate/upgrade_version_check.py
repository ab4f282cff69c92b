"""The check that a run tested the build, and the required old version, although its environment file may name others."""

from __future__ import annotations

import os
from collections.abc import Iterator

from msgspec import Struct, structs

from meshkit_chaos.environments.version_overrides import at_version, settings_of
from meshkit_chaos.gate.binary_sources import binary_paths, from_root, locate
from meshkit_chaos.gate.deployed_settings_check import disown_results, settings_key
from meshkit_chaos.gate.environment_file_diff import without_run_options
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.experiment_failures import (
    without_failure_of_other_source,
    without_failure_of_other_upgrade,
    without_failures_of_old_version,
)
from meshkit_chaos.gate.last_release_check import OldVersion, compare_with_release
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.scenario_selection import has_verdict
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.plan.upgrade_steps import has_upgrade
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.upgrade_settings import UNCHANGED
from meshkit_chaos.text_formatting import format_list


class _Versions(Struct, frozen=True, kw_only=True):
    """The versions that a run tested. ``mismatch`` describes them if they are provably not the required ones.

    ``has_own_paths``: the tested version is source from the paths that the required environment file names.
    """

    is_upgrade: bool = False
    has_own_paths: bool = False
    mismatch: str = ""
    doubts: tuple[str, ...] = ()


def check_upgrade_versions(evidence: Evidence, policy: Policy, sources: ScenarioSources) -> Evidence:
    """Disown the results that tested other versions than the required ones, and remark on doubtful versions.

    An upgrade tests the new version, and any other scenario the first one. With ``match: digest``, the tested version's
    digest already decides which build a result belongs to.
    """
    for name, results in evidence.tested.items() if policy.match == "commit" else ():
        groups: dict[object, list[PastScenario]] = {}
        for result in (one for one in results if one.runs and has_verdict(one)):
            # The same path may hold another old version in each run, and a failed upgrade may not have taken effect.
            may_upgrade = result.verdict == "fail" or any("upgrade" in run.faults for run in result.runs)
            key = result.invocation if may_upgrade else (settings_key(result), frozenset(_deployed_digests(result).items()))
            groups.setdefault(key, []).append(result)
        for group in map(tuple, groups.values()):
            versions = _identify_versions(evidence, policy, sources, group[0])
            notes = (*evidence.other_settings, *(f"{name} ran with {doubt}" for doubt in versions.doubts))
            evidence = structs.replace(evidence, other_settings=tuple(dict.fromkeys(notes)))
            if versions.mismatch:
                evidence = disown_results(evidence, name, group, used=versions.mismatch)
                foreign = evidence.foreign_environments | {group[0].context.environment} - {""}
                evidence = structs.replace(evidence, foreign_environments=foreign)
                evidence = evidence if versions.is_upgrade else without_failures_of_old_version(evidence, name, group)
    return evidence


def without_failures_of_other_versions(evidence: Evidence, policy: Policy, sources: ScenarioSources) -> Evidence:
    """Remove the failures that provably tested other versions than the required ones, also those under other commits."""
    for name, failures in evidence.against.items() if policy.match == "commit" else ():
        for result in (one.result for one in failures):
            versions = _identify_versions(evidence, policy, sources, result)
            if versions.is_upgrade and versions.mismatch:
                evidence = without_failure_of_other_upgrade(evidence, name, result, used=versions.mismatch)
            elif versions.has_own_paths:
                evidence = without_failure_of_other_source(evidence, name, result)
    return evidence


def _identify_versions(evidence: Evidence, policy: Policy, sources: ScenarioSources, result: PastScenario) -> _Versions:
    """Compare the versions that a result tested with those that the build's environment file requires."""
    record = sources.recorded(result.invocation)
    if record is None or result.scenario not in record.scenarios or (ran := record.environments.get(result.scenario)) is None:
        return _Versions()
    is_upgrade = has_upgrade(record.scenarios[result.scenario])
    if not (ran.upgrade or ran.binaries):
        return _Versions()
    required = _find_required_environments(evidence, policy, sources, result, ran)
    tests_other_version = _starts_from_build if is_upgrade else _only_upgrades_to_build
    if required and ran.upgrade and all(tests_other_version(ran, one) for one in required):
        role = "the old version" if is_upgrade else "the version to upgrade to"
        return _Versions(is_upgrade=is_upgrade, mismatch=f"{ran.path}, in which this build is only {role}")
    old, has_own_paths = OldVersion(), False
    if len(required) == 1:
        old = compare_with_release(result, record, required[0], sources) if is_upgrade else old
        tested, wanted = (at_version(one, "new") if is_upgrade else one for one in (ran, required[0]))
        if mismatch := _describe_other_copy(result, tested, wanted, sources) or old.mismatch:
            return _Versions(is_upgrade=is_upgrade, mismatch=mismatch)
        is_source = not any(one.build for one in tested.binaries.values())  # a rebuild may change a digest without an edit
        has_own_paths = is_source and binary_paths(tested) == binary_paths(wanted)
    doubts = _describe_doubts(ran, [] if old.is_release else required, is_upgrade=is_upgrade)
    return _Versions(is_upgrade=is_upgrade, has_own_paths=has_own_paths, doubts=tuple(doubts))


def _describe_other_copy(
    result: PastScenario, tested: EnvironmentDescription, required: EnvironmentDescription, sources: ScenarioSources
) -> str:
    """Describe source outside the repository that stood in for the build's, but has other content. Otherwise return ""."""
    if not result.context.tree or result.context.checkout or result.context.uncommitted:  # see `check_run_settings`
        return ""
    used, digests = binary_paths(tested), _deployed_digests(result)
    for name, own in binary_paths(required).items():
        path, is_inside = from_root(sources.directory, own), from_root(sources.directory, used.get(name, own))
        if not path or is_inside or required.binaries[name].build or name not in digests:
            continue
        if sources.committed_digest(result.context.tree, str(path)) not in ("", digests[name]):
            return f"{used[name]}, which differs from this build's {own}"
    return ""


def _deployed_digests(result: PastScenario) -> dict[str, str]:
    return {one.name: one.digest for run in result.runs for one in run.executables}


def _find_required_environments(
    evidence: Evidence, policy: Policy, sources: ScenarioSources, result: PastScenario, ran: EnvironmentDescription
) -> list[EnvironmentDescription]:
    """Return the build's files that define a result's upgrade. A listed file or a cluster's file defines its own."""
    path, names = os.path.normpath(ran.path), (result.scenario, *evidence.names.get(result.scenario, ()))
    paths = [one.built_environment for one in (evidence.files.defined if evidence.files else ()) if one.scenario.id in names]
    if cluster_of(result) or path in policy.environments.paths or not any(paths):
        paths = [path]
    return [one for one in map(sources.own_environment, filter(None, dict.fromkeys(paths))) if one is not None]


def _starts_from_build(ran: EnvironmentDescription, required: EnvironmentDescription) -> bool:
    """Return whether a run deployed what the required file upgrades to, and then replaced it."""
    if not required.upgrade or settings_of(required, "new") != UNCHANGED or settings_of(ran, "old") != UNCHANGED:
        return False
    own, used, new = binary_paths(required), binary_paths(without_run_options(ran, required)), settings_of(ran, "new")
    if new.binaries:
        return any(own.get(name) == used.get(name) != locate(ran, path) for name, path in new.binaries.items())
    return new != UNCHANGED and (own, required.kind, required.settings) == (used, ran.kind, ran.settings)


def _only_upgrades_to_build(ran: EnvironmentDescription, required: EnvironmentDescription) -> bool:
    """Return whether a run's file names the required file's binaries under ``upgrade.to``, and starts other ones."""
    new, first = settings_of(ran, "new"), binary_paths(ran)
    upgraded = structs.replace(ran, vars=ran.vars | new.vars)
    paths = {name: locate(upgraded, new.binaries.get(name, binary.path)) for name, binary in ran.binaries.items()}
    return any(own == paths.get(name) != first.get(name) for name, own in binary_paths(required).items())


def _describe_doubts(ran: EnvironmentDescription, required: list[EnvironmentDescription], *, is_upgrade: bool) -> Iterator[str]:
    """Describe a new version that did not run or that git does not have, and an old version other than the required one."""
    old, new = settings_of(ran, "old"), settings_of(ran, "new")
    if not is_upgrade:
        yield from [f"the first version in {ran.path}, and not the one under `upgrade.to`"] * (new != UNCHANGED)
        return
    outside = [path for path in new.binaries.values() if locate(ran, path).startswith(("/", "../"))]
    if unknown := [*outside, *filter(None, [new.image])]:
        yield f"the new version {format_list(unknown)}, which the gate cannot match with the commit"
    wanted = [settings_of(one, "old") for one in required if one.upgrade]
    if wanted and not any(one == old or (one.release and old.release) for one in wanted):
        yield f"another old version than `upgrade.from` in {required[0].path}"
