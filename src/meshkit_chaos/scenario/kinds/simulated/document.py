"""Building and linting of ``kind: simulated`` environment files."""

from __future__ import annotations

from typing import Final

from msgspec import structs

from meshkit_chaos.scenario.environment import (
    EnvironmentDescription,
    SimulatedMesh,
)
from meshkit_chaos.scenario.filling import filled, usual
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_environment import KindDocument
from meshkit_chaos.scenario.grammar_lease import lint_lease
from meshkit_chaos.scenario.kinds.process.document import built_programs, lint_programs
from meshkit_chaos.scenario.kinds.simulated.grammar import SimulatedText, SimulationText
from meshkit_chaos.slo import Duration


def _built(text: SimulationText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the programs and timing of a simulated system."""
    given = text.simulated or SimulatedText()
    lease = given.lease.value() if given.lease else None
    election = given.election or (Duration(0) if lease else usual(SimulatedMesh.election))
    return structs.replace(built_programs(text, shared), simulated=filled(SimulatedMesh, given, election=election, lease=lease))


def _lint(text: SimulationText, description: EnvironmentDescription, at: At) -> None:
    """Report problems in the programs and the leader lease of a simulated environment."""
    assert description.simulated is not None
    lint_programs(text, description, at)
    lint_lease(description.simulated.lease, description.services, at=at.below("simulated", "lease"))


DOCUMENT: Final = KindDocument(
    summary="a simulated system, with no real processes", grammar=SimulationText, build=_built, lint=_lint
)
