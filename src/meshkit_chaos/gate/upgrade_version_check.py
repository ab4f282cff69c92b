"""The check that a run in an environment with two versions tested the one that is the build."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterator
from pathlib import PurePosixPath

from msgspec import structs

from meshkit_chaos.campaign.invocation_event_log import EDITED_SUFFIX
from meshkit_chaos.environments.version_overrides import settings_of
from meshkit_chaos.gate.deployed_settings_check import disown_results, settings_key
from meshkit_chaos.gate.environment_file_diff import without_run_options
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.experiment_failures import without_failures_of_old_version
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.plan.upgrade_steps import has_upgrade
from meshkit_chaos.scenario.binary_references import expand_variables
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.upgrade_settings import UNCHANGED
from meshkit_chaos.text_formatting import format_list


def check_upgrade_versions(evidence: Evidence, policy: Policy, sources: ScenarioSources) -> Evidence:
    """Disown the results that tested the other one of an environment's two versions, and remark on doubtful versions.

    An upgrade tests the new version, and any other scenario the first one. With ``match: digest``, the tested version's
    digest already decides which build a result belongs to.
    """
    for name, results in evidence.tested.items() if policy.match == "commit" else ():
        groups: dict[object, list[PastScenario]] = {}
        for result in (one for one in results if one.runs and one.verdict in ("pass", "fail")):
            # The same path may hold another old version in each run, and a failed upgrade may not have taken effect.
            may_upgrade = result.verdict == "fail" or any("upgrade" in run.faults for run in result.runs)
            groups.setdefault(result.invocation if may_upgrade else settings_key(result), []).append(result)
        for group in groups.values():
            evidence = _check_results(evidence, policy, sources, name, tuple(group))
    return evidence


def _check_results(
    evidence: Evidence, policy: Policy, sources: ScenarioSources, name: str, results: tuple[PastScenario, ...]
) -> Evidence:
    """Check results of the scenario ``name`` that ran with the same settings."""
    sample = results[0]
    record = sources.recorded(sample.invocation)
    if record is None or sample.scenario not in record.scenarios:
        return evidence
    if (ran := record.environments.get(sample.scenario)) is None or not ran.upgrade:
        return evidence
    is_upgrade = has_upgrade(record.scenarios[sample.scenario])
    required = _find_required_environments(evidence, policy, sources, sample, ran)
    tests_other_version = _starts_from_build if is_upgrade else _only_upgrades_to_build
    release, is_release = _compare_with_release(record.old_commit, sample, required, sources) if is_upgrade else ("", False)
    if required and all(tests_other_version(ran, one) for one in required):
        used = f"{ran.path}, in which this build is only {'the old version' if is_upgrade else 'the version to upgrade to'}"
    elif release and not is_release:
        edits = " with uncommitted changes" * record.old_commit.endswith(EDITED_SUFFIX)
        used = f"commit {record.old_commit[:12]}{edits} as the old version, and the last release is {release}"
    else:
        doubts = _describe_doubts(ran, [] if is_release else required, is_upgrade=is_upgrade)
        notes = (f"{name} ran with {doubt}" for doubt in doubts)
        return structs.replace(evidence, other_settings=tuple(dict.fromkeys((*evidence.other_settings, *notes))))
    evidence = disown_results(evidence, name, results, used=used)
    foreign = evidence.foreign_environments | {sample.context.environment} - {""}
    evidence = structs.replace(evidence, foreign_environments=foreign)
    return evidence if is_upgrade else without_failures_of_old_version(evidence, name, results)


def _find_required_environments(
    evidence: Evidence, policy: Policy, sources: ScenarioSources, result: PastScenario, ran: EnvironmentDescription
) -> list[EnvironmentDescription]:
    """Return the build's files that define a result's upgrade. A listed file or a cluster's file defines its own."""
    path, names = os.path.normpath(ran.path), (result.scenario, *evidence.names.get(result.scenario, ()))
    paths = [one.built_environment for one in (evidence.files.defined if evidence.files else ()) if one.scenario.id in names]
    if cluster_of(result) or path in policy.environments.paths or not any(paths):
        paths = [path]
    return [one for one in map(sources.own_environment, filter(None, dict.fromkeys(paths))) if one is not None]


def _compare_with_release(
    old_commit: str, result: PastScenario, required: list[EnvironmentDescription], sources: ScenarioSources
) -> tuple[str, bool]:
    """Return the tag that the required file upgrades from, and whether a commit has its source. The tag is "" if unknown."""
    if not old_commit or len(required) != 1 or not (pattern := settings_of(required[0], "old").release):
        return "", False
    paths = [
        PurePosixPath(posixpath.normpath(f"{sources.directory or '.'}/{one}")) for one in _binary_paths(required[0]).values()
    ]

    def differs(one: str, other: str) -> bool | None:
        files = sources.changed_files(one, other)
        return None if files is None else any(PurePosixPath(file).is_relative_to(path) for file in files for path in paths)

    for tag, tree in sources.earlier_releases(pattern).items():
        if differs(tree, result.context.tree):  # a release with the build's own source is skipped
            is_other = old_commit.endswith(EDITED_SUFFIX) or differs(tree, old_commit)
            return ("", False) if is_other is None else (tag, not is_other)
    return "", False


def _starts_from_build(ran: EnvironmentDescription, required: EnvironmentDescription) -> bool:
    """Return whether a run deployed what the required file upgrades to, and then replaced it."""
    if not required.upgrade or settings_of(required, "new") != UNCHANGED or settings_of(ran, "old") != UNCHANGED:
        return False
    own, used, new = _binary_paths(required), _binary_paths(without_run_options(ran, required)), settings_of(ran, "new")
    if new.binaries:
        return any(own.get(name) == used.get(name) != _locate(ran, path) for name, path in new.binaries.items())
    return new != UNCHANGED and (own, required.kind, required.settings) == (used, ran.kind, ran.settings)


def _only_upgrades_to_build(ran: EnvironmentDescription, required: EnvironmentDescription) -> bool:
    """Return whether a run's file names the required file's binaries under ``upgrade.to``, and starts other ones."""
    new, first = settings_of(ran, "new"), _binary_paths(ran)
    upgraded = structs.replace(ran, vars=ran.vars | new.vars)
    paths = {name: _locate(upgraded, new.binaries.get(name, binary.path)) for name, binary in ran.binaries.items()}
    return any(own == paths.get(name) != first.get(name) for name, own in _binary_paths(required).items())


def _describe_doubts(ran: EnvironmentDescription, required: list[EnvironmentDescription], *, is_upgrade: bool) -> Iterator[str]:
    """Describe a new version that did not run or that git does not have, and an old version other than the required one."""
    old, new = settings_of(ran, "old"), settings_of(ran, "new")
    if not is_upgrade:
        yield from [f"the first version in {ran.path}, and not the one under `upgrade.to`"] * (new != UNCHANGED)
        return
    outside = [path for path in new.binaries.values() if _locate(ran, path).startswith(("/", "../"))]
    if unknown := [*outside, *filter(None, [new.image])]:
        yield f"the new version {format_list(unknown)}, which the gate cannot match with the commit"
    wanted = [settings_of(one, "old") for one in required if one.upgrade]
    if wanted and not any(one == old or (one.release and old.release) for one in wanted):
        yield f"another old version than `upgrade.from` in {required[0].path}"


def _binary_paths(environment: EnvironmentDescription) -> dict[str, str]:
    return {name: _locate(environment, binary.path) for name, binary in environment.binaries.items()}


def _locate(environment: EnvironmentDescription, path: str) -> str:
    """Return a path in an environment file as seen from where that file's own path starts."""
    path = expand_variables(environment, path).replace("${environment.dir}", ".")
    return posixpath.normpath(posixpath.join(posixpath.dirname(environment.path), path))
