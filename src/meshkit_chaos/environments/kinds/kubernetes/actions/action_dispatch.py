"""Dispatches actions on pods to their implementations, observes the active faults, and reverts them all."""

from __future__ import annotations

import asyncio

from msgspec import structs

from meshkit_chaos.environments.kinds.kubernetes.actions.action_context import ActionContext, gather_all
from meshkit_chaos.environments.kinds.kubernetes.actions.kill_and_stop import PodStopper
from meshkit_chaos.environments.kinds.kubernetes.actions.network_faults import PodLinks
from meshkit_chaos.environments.kinds.kubernetes.actions.pause import PodPauser
from meshkit_chaos.environments.kinds.kubernetes.actions.resource_limits import PodLimits
from meshkit_chaos.environments.kinds.kubernetes.member_pods import DOWN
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
    """Runs, observes and reverts all fault actions on member pods: kill, stop, pause, network faults and limits.

    Only measurements are kept in memory. The active faults are always read from the cluster.
    """

    def __init__(self, scope: ActionContext) -> None:
        self._scope = scope
        self._stopper, self._pauser = PodStopper(scope), PodPauser(scope)
        self._links, self._limits = PodLinks(scope), PodLimits(scope)

    async def pull(self, call: LeverCall, *, max_duration: Duration, restarts: bool) -> None:
        """Run one fault action, such as kill, pause or a network fault, or its revert, on a member's pod.

        The cluster ends the fault by itself after ``max_duration``. With ``restarts``, a killed or stopped member restarts
        immediately.
        """
        match call:
            case Kill():
                await self._stopper.crash(call.member, max_duration=None if restarts else max_duration)
            case Stop():
                await self._stopper.stop(call.member, max_duration=None if restarts else max_duration)
            case Start():
                await self._stopper.release(call.member)
            case Pause():
                await self._pauser.pause(call.member, max_duration=max_duration)
            case Resume():
                await self._pauser.resume(call.member)
            case Shape():
                await self._links.shape(call, max_duration=min(max_duration, call.lasting))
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
        pods = await self._scope.pods.fetch_pods()
        paused, layers, limits = await asyncio.gather(
            self._pauser.find_paused_members(pods), self._links.layers(pods), self._limits.read_limits(pods)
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
        """Revert the faults of every run in the Kubernetes namespace.

        Only the holder of the namespace's Lease, which locks it for one run, may call this.
        """
        try:
            await gather_all((self._pauser.resume(), self._stopper.release(), self._limits.lift()))
        finally:
            await self._links.unshape()  # last: Chaos Mesh enters a pod's network through a running container
