"""Dispatches actions on pods to their implementations, observes the active faults, and reverts them all."""

from __future__ import annotations

import asyncio

from msgspec import structs

from meshkit_chaos.environments.kinds.kubernetes.levers.ending import PodEnding
from meshkit_chaos.environments.kinds.kubernetes.levers.limits import PodLimits
from meshkit_chaos.environments.kinds.kubernetes.levers.links import PodLinks
from meshkit_chaos.environments.kinds.kubernetes.levers.pausing import PodPausing
from meshkit_chaos.environments.kinds.kubernetes.levers.scope import MeshScope, side_by_side
from meshkit_chaos.environments.kinds.kubernetes.pods import DOWN
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import (
    CpuLimit,
    Impose,
    Kill,
    LeverCall,
    Lift,
    MemberState,
    MemoryLimit,
    Pause,
    Resume,
    Shape,
    Start,
    Stop,
    Unshape,
    lever_name,
)
from meshkit_chaos.slo import Duration


class PodLevers:
    """Runs, observes and reverts all actions on member pods.

    Only measurements are kept in memory. The active faults are always read from the cluster.
    """

    def __init__(self, scope: MeshScope) -> None:
        self._scope = scope
        self._ending, self._pausing = PodEnding(scope), PodPausing(scope)
        self._links, self._limits = PodLinks(scope), PodLimits(scope)

    async def pull(self, call: LeverCall, *, held: Duration, restarts: bool) -> None:
        """Run one action on a member's pod.

        The cluster ends the fault by itself after ``max_duration``. With ``restarts``, a killed or stopped member restarts
        immediately.
        """
        match call:
            case Kill():
                await self._ending.crash(call.member, held=None if restarts else held)
            case Stop():
                await self._ending.stop(call.member, held=None if restarts else held)
            case Start():
                await self._ending.let_go(call.member)
            case Pause():
                await self._pausing.pause(call.member, held=held)
            case Resume():
                await self._pausing.resume(call.member)
            case Shape():
                await self._links.shape(call, held=min(held, call.lasting))
            case Unshape():
                await self._links.unshape(call.member, call.layer)
            case Impose(condition=CpuLimit() | MemoryLimit() as limit):
                await self._limits.impose(call.member, limit, call.layer)
            case Lift():
                await self._limits.lift(call.member, call.layer)
            case _:
                raise EnvironmentProblem(f"{lever_name(call)} is not possible on a pod")

    async def observe(self) -> dict[str, MemberState]:
        """Return each member's state, including pauses, network faults and resource limits."""
        pods = await self._scope.pods.look()
        paused, layers, limits = await asyncio.gather(
            self._pausing.paused(pods), self._links.layers(pods), self._limits.readings(pods)
        )
        return {
            member: structs.replace(
                pods[member].state if member in pods else DOWN,
                paused=member in paused,
                layers=layers[member],
                conditions=limits.get(member, {}),
            )
            for member in self._scope.pods.members
        }

    async def close(self) -> None:
        await self._limits.close()

    async def undo_all(self) -> None:
        """Revert the faults of every run in the namespace. Only the holder of the Lease may call this."""
        try:
            await side_by_side((self._pausing.resume(), self._ending.let_go(), self._limits.lift()))
        finally:
            await self._links.unshape()  # last: Chaos Mesh enters a pod's network through a running container
