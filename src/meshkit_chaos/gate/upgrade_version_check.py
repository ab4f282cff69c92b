"""The check that an upgrade went to the build, and came from the version that the required scenario names."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterator

from msgspec import structs

from meshkit_chaos.environments.version_overrides import settings_of
from meshkit_chaos.gate.deployed_settings_check import disown_results
from meshkit_chaos.gate.environment_file_diff import without_run_options
from meshkit_chaos.gate.evidence_collection import Evidence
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
    """Disown the results in which the build was only the old version, and add a remark on versions that are doubtful.

    With ``match: digest``, the new version's digest already decides which build a result belongs to.
    """
    for name, results in evidence.tested.items() if policy.match == "commit" else ():
        for result in filter(_may_be_upgrade, results):
            record = sources.recorded(result.invocation)
            if record is None or (ran := record.environments.get(result.scenario)) is None or not ran.upgrade:
                continue
            if result.scenario not in record.scenarios or not has_upgrade(record.scenarios[result.scenario]):
                continue
            required = _find_required_environments(evidence, policy, sources, result, ran)
            if required and all(_starts_from_build(ran, one) for one in required):
                used = f"this build only as the old version, unlike {required[0].path}"
                evidence = disown_results(evidence, name, (result,), used=used)
                foreign = evidence.foreign_environments | {result.context.environment} - {""}
                evidence = structs.replace(evidence, foreign_environments=foreign)
            else:
                notes = (f"{name} ran with {doubt}" for doubt in _describe_doubts(ran, required))
                evidence = structs.replace(evidence, other_settings=tuple(dict.fromkeys((*evidence.other_settings, *notes))))
    return evidence


def _may_be_upgrade(result: PastScenario) -> bool:
    """Return whether a result's record must be read. A failed upgrade may not have taken effect."""
    return result.verdict == "fail" or (result.verdict == "pass" and any("upgrade" in run.faults for run in result.runs))


def _find_required_environments(
    evidence: Evidence, policy: Policy, sources: ScenarioSources, result: PastScenario, ran: EnvironmentDescription
) -> list[EnvironmentDescription]:
    """Return the build's files that define a result's upgrade. A listed file or a cluster's file defines its own."""
    path, names = os.path.normpath(ran.path), (result.scenario, *evidence.names.get(result.scenario, ()))
    paths = [one.built_environment for one in (evidence.files.defined if evidence.files else ()) if one.scenario.id in names]
    if cluster_of(result) or path in policy.environments.paths or not any(paths):
        paths = [path]
    return [one for one in map(sources.own_environment, filter(None, dict.fromkeys(paths))) if one and one.upgrade]


def _starts_from_build(ran: EnvironmentDescription, required: EnvironmentDescription) -> bool:
    """Return whether a run deployed what the required file upgrades to, and then replaced it."""
    if settings_of(required, "new") != UNCHANGED or settings_of(ran, "old") != UNCHANGED:
        return False
    own, used, new = _binary_paths(required), _binary_paths(without_run_options(ran, required)), settings_of(ran, "new")
    if new.binaries:
        return any(own.get(name) == used.get(name) != _locate(ran, path) for name, path in new.binaries.items())
    return new != UNCHANGED and (own, required.kind, required.settings) == (used, ran.kind, ran.settings)


def _describe_doubts(ran: EnvironmentDescription, required: list[EnvironmentDescription]) -> Iterator[str]:
    """Describe a new version that git does not have, and an old version other than the required one."""
    old, new = settings_of(ran, "old"), settings_of(ran, "new")
    outside = [path for path in new.binaries.values() if _locate(ran, path).startswith(("/", "../"))]
    if unknown := [*outside, *filter(None, [new.image])]:
        yield f"the new version {format_list(unknown)}, which the gate cannot match with the commit"
    wanted = [settings_of(one, "old") for one in required]
    if wanted and not any(one == old or (one.release and old.release) for one in wanted):
        yield f"another old version than `upgrade.from` in {required[0].path}"


def _binary_paths(environment: EnvironmentDescription) -> dict[str, str]:
    return {name: _locate(environment, binary.path) for name, binary in environment.binaries.items()}


def _locate(environment: EnvironmentDescription, path: str) -> str:
    """Return a path in an environment file as seen from where that file's own path starts."""
    path = expand_variables(environment, path).replace("${environment.dir}", ".")
    return posixpath.normpath(posixpath.join(posixpath.dirname(environment.path), path))
