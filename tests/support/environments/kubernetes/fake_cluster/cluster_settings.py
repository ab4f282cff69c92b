"""Settings of the fake cluster, which can change while it runs."""

from dataclasses import dataclass, field
from typing import Literal


@dataclass(slots=True, kw_only=True)
class ClusterBehaviour:
    """The simulated failures of a fake cluster.

    With ``chaos_mesh="hung"`` the controller does nothing, and with ``"no netem"`` faults that need netem are never injected
    and never removed. ``watch_errors`` lists a status, 410 or 504, for each of the next watches. ``ahead_s`` advances the
    cluster's clock, which ends durations and Leases.
    """

    chaos_mesh: Literal["works", "absent", "hung", "no netem", "webhook down"] = "works"
    watch_errors: list[int] = field(default_factory=list)
    ahead_s: float = 0
