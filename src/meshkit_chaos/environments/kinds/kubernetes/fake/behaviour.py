"""What a fake cluster has installed, how slow it is, and what goes wrong in it. All of it may be changed while it runs."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal


@dataclass(slots=True, kw_only=True)
class ClusterBehaviour:
    """The times are those of a real cluster with one node.

    ``chaos_mesh``: with ``hung`` its controller does nothing; with ``no netem`` faults that need it never inject and never go.
    ``least_ready``: a disruption budget. ``baseline``: Pod Security refuses helpers. ``watch_errors``: 410 or 504 for each
    of the next watches. ``throttled``: so many requests get 429. ``ahead_s``: its clock, which ends durations and Leases.
    ``stalled``: the API server does not respond. ``cpu_demand`` and ``memory_demand``: a container meets any limit below these.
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
