"""Merging of a build's results under several ids of one renamed scenario, so that the gate evaluates them together."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TypeVar

from msgspec import structs

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.scenario_filter_by_branch import BranchScenarioLookup, candidate_branches, rename_scenarios
from meshkit_chaos.history.data_model import HistoryReader, PastScenario, RecordedScenarios

_T = TypeVar("_T")


def merge_renamed_results(
    evidence: Evidence, reader: HistoryReader, policy: Policy, subject: Subject, sources: ScenarioSources
) -> Evidence:
    """Add to each required scenario the build's results under the scenario's other ids."""
    lookup = BranchScenarioLookup(reader, sources, policy.trunks)
    merged = _find_ids_to_merge(evidence, lookup, candidate_branches(evidence, policy, subject))
    tested, trail = dict(evidence.tested), dict(evidence.trail)
    against, vanished = dict(evidence.against), dict(evidence.vanished)
    for other, name in merged.items():
        moved = {result.invocation for result in tested[other]}
        tested[name] = _under_id(name, *tested[name], *tested.pop(other))
        trail[name] = _under_id(name, *trail.get(name, ()), *trail.get(other, ()))
        vanished[name] = (*vanished.get(name, ()), *vanished.get(other, ()))
        against[name] = tuple(one for one in against.get(name, ()) if one.result.invocation not in moved)
    selections = tuple(rename_scenarios(selection, merged) for selection in evidence.selections)
    return structs.replace(
        evidence, selections=selections, tested=tested, trail=trail, against=against, vanished=vanished, merged_ids=merged
    )


def with_merged_ids(sources: ScenarioSources, merged: Mapping[str, str]) -> ScenarioSources:
    """Return lookups whose run records also list each merged scenario under the id that the gate evaluates."""

    def add_ids(by_id: dict[str, _T]) -> dict[str, _T]:
        return {merged[name]: value for name, value in by_id.items() if name in merged} | by_id

    def recorded(invocation: str) -> RecordedScenarios | None:
        if (record := sources.recorded(invocation)) is None:
            return None
        return structs.replace(record, scenarios=add_ids(record.scenarios), environments=add_ids(record.environments))

    return replace(sources, recorded=recorded) if merged else sources


def _find_ids_to_merge(evidence: Evidence, lookup: BranchScenarioLookup, branches: tuple[str, ...]) -> dict[str, str]:
    """Map the ids that the build ran, and that its branch does not have, to the required scenario that they belong to."""

    def is_replaced(other: str, current: str) -> bool:
        if evidence.files is not None and evidence.files.find(current) is not None:
            return evidence.files.find(other) is None
        return lookup.exists_on_any(other, branches) is False and bool(lookup.exists_on_any(current, branches))

    merged: dict[str, str] = {}
    for name in dict.fromkeys(name for one in evidence.selections for name in one.scenarios if name in evidence.tested):
        invocations = {result.invocation for result in evidence.tested[name]}
        for other in evidence.names.get(name, ()):
            of_other = {result.invocation for result in evidence.tested.get(other, ())}
            # Two ids that one invocation ran side by side are different scenarios.
            taken = other in merged or other in evidence.stands_for or not invocations.isdisjoint(of_other)
            if of_other and not taken and is_replaced(other, evidence.stands_for.get(name, name)):
                merged[other] = name
                invocations |= of_other
    return merged


def _under_id(name: str, *results: PastScenario) -> tuple[PastScenario, ...]:
    """Return the results with the scenario id ``name``, newest first."""
    renamed = (structs.replace(result, scenario=name) for result in results)
    return tuple(sorted(renamed, key=lambda result: (result.at, result.invocation), reverse=True))
