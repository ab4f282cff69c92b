"""The keys of a simulated mesh."""

from __future__ import annotations

from meshkit_chaos.scenario.environment import (
    SimulatedMesh,
)
from meshkit_chaos.scenario.filling import usual
from meshkit_chaos.scenario.grammar_lease import LeaseText
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Span, key
from meshkit_chaos.scenario.kinds.process.grammar import ProcessText


class SimulatedText(Strict):
    """How the simulated mesh behaves, in virtual time."""

    election: Span | None = key(
        "How long it is without a leader when the leader is lost. With a lease: after that has ended, and by default no time.",
        default=usual(SimulatedMesh.election),
    )
    rejoin: Span | None = key("How long a member needs to come back.", SimulatedMesh.rejoin)
    lease: LeaseText | None = key(
        "The leader leads by a lease. How long it is missed after a crash then depends on the moment of the crash.",
        examples=[{"for": "8s", "renewed": "5s"}],
    )


class SimulationText(ProcessText):
    """A whole document of `kind: simulated`. It may say how it would be started, so that one document serves both kinds."""

    simulated: SimulatedText | None = key("How the simulated mesh behaves (only `kind: simulated`).")
