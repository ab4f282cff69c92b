"""Match results with scenario files that have since moved, when several files define the same scenario id."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import structs

from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario, closest_definition
from meshkit_chaos.history.data_model import PastScenario


def with_moved_files(evidence: Evidence, sources: ScenarioSources) -> Evidence:
    """Match results whose scenario file has since moved in git with the current definition that they most resemble.

    This matters only if several files define the same scenario id.
    """
    if (files := evidence.files) is None:
        return evidence
    adopted: dict[tuple[str, str], set[str]] = {}
    for name, results in (*evidence.tested.items(), *evidence.nights.items()):
        variants = files.variants(evidence.stands_for.get(name, name))
        for result in results if len(variants) > 1 else ():
            if (definition := _find_moved_definition(result, variants, sources)) is not None:
                adopted.setdefault((definition.file, definition.scenario.id), set()).add(result.invocation)
    defined = tuple(
        structs.replace(definition, moved_results=frozenset(adopted.get((definition.file, definition.scenario.id), ())))
        for definition in files.defined
    )
    return structs.replace(evidence, files=structs.replace(files, defined=defined))


def _find_moved_definition(
    result: PastScenario, variants: Sequence[DefinedScenario], sources: ScenarioSources
) -> DefinedScenario | None:
    """Return the definition among ``variants`` that most resembles the scenario of a result whose file has moved.

    Returns None if the result already matches one of them, or if its record is unavailable.
    """
    if not result.runs or not result.context.settings or any(definition.produced(result) for definition in variants):
        return None
    recorded = sources.recorded(result.invocation)
    name = next((name for name in (result.scenario, result.was) if recorded and name in recorded.scenarios), None)
    if recorded is None or name is None:
        return None
    return closest_definition(variants, recorded.scenarios[name], recorded.environments.get(name))
