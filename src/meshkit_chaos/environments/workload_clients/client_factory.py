"""The choice between the two kinds of workload client."""

from __future__ import annotations

from meshkit_chaos.environments.protocol import WorkloadClient
from meshkit_chaos.environments.workload_clients.access import ClientAccess
from meshkit_chaos.environments.workload_clients.program_client import ProgramClient
from meshkit_chaos.environments.workload_clients.request_client import RequestClient
from meshkit_chaos.slo.workload import Workload


def open_client(workload: Workload, access: ClientAccess) -> WorkloadClient:
    """Return a client that runs the workload's program if it has one, and otherwise sends its request templates."""
    return ProgramClient(workload, access) if workload.command else RequestClient(workload, access)
