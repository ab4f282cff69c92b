"""Settings of the fake cluster: its installed components, delays and failures. All can change while it runs."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal


@dataclass(slots=True, kw_only=True)
class ClusterBehaviour:
    """The installed components, delays and simulated failures of a fake cluster.

    The default delays are those of a real single-node cluster.

    With ``chaos_mesh="hung"`` the controller does nothing, and with ``"no netem"`` faults that need netem are never injected
    and never removed. ``least_ready`` is a disruption budget. ``baseline`` makes Pod Security reject helper pods.
    ``watch_errors`` lists a status, 410 or 504, for each of the next watches. ``throttled`` is the number of requests that get
    a 429. ``ahead_s`` advances the cluster's clock, which ends durations and Leases. ``stalled`` stops the API server from
    responding. A container reaches any limit below ``cpu_demand`` or ``memory_demand``.
    """

    chaos_mesh: Literal["works", "absent", "hung", "no netem", "webhook down"] = "works"
    metrics_server: bool = True
    resizes: bool = True
    injects_after_s: float = 0.2
    restarts_after_s: float = 0.7
    webhook_timeout_s: float = 5
    least_ready: int = 0
    baseline: bool = False
    watch_errors: list[int] = field(default_factory=list)
    throttled: int = 0
    stalled: bool = False
    ahead_s: float = 0
    cpu_demand: str = "500m"
    memory_demand: str = "128Mi"
