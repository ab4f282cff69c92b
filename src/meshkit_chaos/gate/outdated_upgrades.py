"""The check that an upgrade from the last release started from the release that is the last one now."""

from __future__ import annotations

from msgspec import structs

from meshkit_chaos.environments.version_overrides import settings_of
from meshkit_chaos.gate.deployed_settings_check import disown_results
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.history.data_model import PastScenario


def without_outdated_upgrades(evidence: Evidence, sources: ScenarioSources) -> Evidence:
    """Remove the passes whose old version is not the last release, because a tag has since been added, moved or deleted."""
    for name, results in evidence.tested.items():
        for result in (one for one in results if one.verdict == "pass" and any("upgrade" in run.faults for run in one.runs)):
            if (tag := _find_untested_release(result, sources)) is None:
                note = f"{name} was not checked for a newer release to upgrade from, which needs the commit and the git tags"
                evidence = structs.replace(evidence, other_settings=tuple(dict.fromkeys((*evidence.other_settings, note))))
            elif tag:
                used = f"another old version, and the last release is {tag} according to this clone's tags"
                evidence = disown_results(evidence, name, (result,), used=used)
    return evidence


def _find_untested_release(result: PastScenario, sources: ScenarioSources) -> str | None:
    """Return the tag that a run would now upgrade from, or "" if ``result`` has tested it. Return None without tags."""
    record = sources.recorded(result.invocation)
    if record is None or result.scenario not in record.release_trees:
        return ""
    *skipped, tested = record.release_trees[result.scenario]
    pattern = settings_of(record.environments[result.scenario], "old").release
    for tag, tree in sources.earlier_releases(pattern).items():
        if tree not in skipped:
            return "" if tree == tested else tag
    return None
