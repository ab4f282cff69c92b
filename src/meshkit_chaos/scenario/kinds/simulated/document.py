"""Building and linting of ``kind: simulated`` environment files."""

from __future__ import annotations

from typing import Final

from msgspec import structs

from meshkit_chaos.config.field_defaults import build_value, field_default
from meshkit_chaos.config.problem_collector import Location
from meshkit_chaos.scenario.environment import (
    EnvironmentDescription,
    SimulatedMesh,
)
from meshkit_chaos.scenario.grammar.environment import KindFileFormat
from meshkit_chaos.scenario.grammar.simulated_lease import lint_lease
from meshkit_chaos.scenario.kinds.process.document import build_programs, lint_programs
from meshkit_chaos.scenario.kinds.simulated.grammar import SimulatedText, SimulationText
from meshkit_chaos.slo import Duration


def _build_description(text: SimulationText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the programs and timing of a simulated system."""
    settings = text.simulated or SimulatedText()
    lease = settings.lease.value() if settings.lease else None
    election = settings.election or (Duration(0) if lease else field_default(SimulatedMesh.election))
    return structs.replace(
        build_programs(text, shared), simulated=build_value(SimulatedMesh, settings, election=election, lease=lease)
    )


def _lint_description(text: SimulationText, description: EnvironmentDescription, at: Location) -> None:
    """Report problems in the programs and the leader lease of a simulated environment."""
    assert description.simulated is not None
    lint_programs(text, description, at)
    lint_lease(description.simulated.lease, description.dependency_names, at=at.child("simulated", "lease"))


DOCUMENT: Final = KindFileFormat(
    summary="a simulated system, with no real processes",
    grammar=SimulationText,
    build=_build_description,
    lint=_lint_description,
)
