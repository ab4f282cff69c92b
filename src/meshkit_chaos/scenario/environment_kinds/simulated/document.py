"""The schema, builder and linter of ``kind: simulated`` environment files."""

from typing import Final

from msgspec import structs

from meshkit_chaos.scenario.environment.model import EnvironmentDescription, SimulatedMesh
from meshkit_chaos.scenario.environment_kinds.process.document import build_programs, lint_programs
from meshkit_chaos.scenario.environment_kinds.process.schema import ProcessText
from meshkit_chaos.scenario.schema.environment import KindFileFormat
from meshkit_chaos.scenario.schema.lease import LeaseText, lint_lease
from meshkit_chaos.scenario.yaml.bindings import build_value, field_default
from meshkit_chaos.scenario.yaml.field_types import PositiveDuration, optional_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo import Duration


class SimulatedText(StrictModel):
    """The behaviour of a simulated system, which runs in virtual time."""

    election: PositiveDuration | None = optional_key(
        "How long the simulated system has no leader after it loses one. With a lease, this time starts when the lease "
        "expires, and the default is zero.",
        default=field_default(SimulatedMesh.election),
    )
    rejoin: PositiveDuration | None = optional_key("How long a restarted member takes to rejoin.", SimulatedMesh.rejoin)
    lease: LeaseText | None = optional_key(
        "Simulate leadership by a lease. The outage after a crash then depends on when in the lease cycle the crash happens.",
        examples=[{"for": "8s", "renewed": "5s"}],
    )


class SimulationText(ProcessText):
    """An environment file of `kind: simulated`. It accepts the keys of `kind: process`, so one file can serve both."""

    simulated: SimulatedText | None = optional_key("How the simulated system behaves (only `kind: simulated`).")


def _build_description(text: SimulationText, shared: EnvironmentDescription) -> EnvironmentDescription:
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
