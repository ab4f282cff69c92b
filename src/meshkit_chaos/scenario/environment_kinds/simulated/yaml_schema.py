"""The YAML schema of ``kind: simulated`` environment files."""

from __future__ import annotations

from meshkit_chaos.scenario.environment_file_model import SimulatedMesh
from meshkit_chaos.scenario.environment_kinds.process.yaml_schema import ProcessText
from meshkit_chaos.scenario.yaml_schema.simulated_lease import LeaseText
from meshkit_chaos.yaml_loading.field_types import PositiveDuration, optional_key
from meshkit_chaos.yaml_loading.key_to_field_bindings import field_default
from meshkit_chaos.yaml_loading.strict_model import StrictModel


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
