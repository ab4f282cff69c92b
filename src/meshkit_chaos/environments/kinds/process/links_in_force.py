"""What is in force on the links of a lab's members, where its switch can be asked."""

from __future__ import annotations

from collections.abc import Callable

from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import PacketCounts
from meshkit_chaos.network.lab import Lab


async def links_in_force(lab: Lab | None, switched: Callable[[], bool]) -> dict[str, dict[str, PacketCounts]]:
    """Return the packet counts of each active network fault layer by member, or nothing if the switch is gone.

    Raises EnvironmentProblem if the switch is running but does not respond.
    """
    if lab is None or not switched():
        return {}
    try:
        return await lab.in_force()
    except EnvironmentProblem:
        if switched():
            raise
        return {}
