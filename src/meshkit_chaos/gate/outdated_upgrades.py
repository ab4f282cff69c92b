"""The check that an upgrade from the last release started from the release that is the last one now."""

from __future__ import annotations

from meshkit_chaos.gate.deployed_settings_check import disown_results
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.project.release_tags import sort_releases


def without_outdated_upgrades(evidence: Evidence, sources: ScenarioSources) -> Evidence:
    """Remove the passes that did not know the last release, because it was tagged later or had not been fetched."""
    for name, results in evidence.tested.items():
        for result in (one for one in results if one.verdict == "pass" and any("upgrade" in run.faults for run in one.runs)):
            if used := _describe_outdated_release(result, sources):
                evidence = disown_results(evidence, name, (result,), used=used)
    return evidence


def _describe_outdated_release(result: PastScenario, sources: ScenarioSources) -> str:
    record = sources.recorded(result.invocation)
    if record is None or result.scenario not in record.releases:
        return ""
    upgrade, (tested, *skipped) = record.environments[result.scenario].upgrade, record.releases[result.scenario]
    pattern = upgrade.old.release if upgrade else ""
    releases = [tag for tag in sources.earlier_releases(pattern) if tag not in skipped]
    last = (releases if tested in releases else sort_releases([*releases, tested], pattern) or [tested])[0]
    if last == tested or sources.changed_files(f"refs/tags/{last}", f"refs/tags/{tested}") == ():
        return ""
    return f"{tested} as the old version, but the last release is {last}"
