"""Dispatches actions on pods to their implementations, observes the active faults, and reverts them all."""

import asyncio
from collections.abc import Collection, Mapping, Sequence

from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh import ChaosMeshLinks
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, gather_all
from meshkit_chaos.environments.kinds.kubernetes.actions.kill_and_stop import PodStopper
from meshkit_chaos.environments.kinds.kubernetes.actions.network_faults import PodLinks
from meshkit_chaos.environments.kinds.kubernetes.actions.node_drain import NodeDrains, read_drains
from meshkit_chaos.environments.kinds.kubernetes.actions.pause import PodPauser
from meshkit_chaos.environments.kinds.kubernetes.actions.process_faults import PodProcesses
from meshkit_chaos.environments.kinds.kubernetes.actions.resource_limits import PodLimits
from meshkit_chaos.environments.kinds.kubernetes.actions.restart_backoff import restore_resources
from meshkit_chaos.environments.kinds.kubernetes.actions.upgrade import Rollouts
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import HelperLauncher
from meshkit_chaos.environments.kinds.kubernetes.pods.members import DOWN
from meshkit_chaos.faults import (
    CATALOGUE,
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
from meshkit_chaos.faults.actions import EndRollout
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.slo import Duration


class PodLevers:
    """Runs, observes and reverts all fault actions on member pods: kill, stop, pause, network faults and limits.

    Only measurements are kept in memory. The active faults are always read from the cluster.
    """

    def __init__(
        self, scope: ActionContext, launcher: HelperLauncher, ports: Mapping[str, Mapping[str, int]], rollouts: Rollouts
    ) -> None:
        self._scope, self._launcher, self._built_in = scope, launcher, bool(scope.mesh.helper_image)
        self._processes, self._links = PodProcesses(scope, launcher), PodLinks(scope, launcher, ports)
        self._pauser, self._chaos_mesh_links = PodPauser(scope), ChaosMeshLinks(scope)
        self._stopper, self._limits = PodStopper(scope, self._processes), PodLimits(scope)
        self.drains, self._rollouts = NodeDrains(scope), rollouts

    async def prepare(self, step: FaultStep, members: Collection[str]) -> None:
        """Start the helpers that a step needs if it targets any of these members."""
        actions = CATALOGUE[step.fault].given(step.parameters).pulls if self._built_in else ()
        if "shape" in actions:
            await self._links.prepare()
        if "kill" in actions or "pause" in actions:
            await gather_all(
                self._processes.prepare(member, pod, freezes="pause" in actions)
                for member, pod in (await self._scope.pods.fetch_pods()).items()
                if member in members and pod.running and not (pod.terminating or pod.held)
            )

    async def shape(self, calls: Sequence[Shape], *, max_duration: Duration) -> None:
        """Inject one network fault on all its links. It expires after ``max_duration``."""
        limited = [structs.replace(call, lasting=min(max_duration, call.lasting)) for call in calls]
        if self._built_in:
            await self._links.shape(limited)
        else:
            await gather_all(self._chaos_mesh_links.shape(call, max_duration=call.lasting) for call in limited)

    async def pull(self, call: LeverCall, *, max_duration: Duration, restarts: bool) -> None:
        """Run one fault action, such as kill, pause or a network fault, or its revert, on a member's pod.

        A fault that can expire does so after ``max_duration``. With ``restarts``, a killed or stopped member restarts
        immediately.
        """
        match call:
            case Kill():
                await self._stopper.crash(call.member, max_duration=None if restarts else max_duration)
            case Stop():
                await self._stopper.stop(call.member, max_duration=None if restarts else max_duration)
            case Start():
                await self._limits.replace_restarted_pods(call.member)
                await self._stopper.release(call.member)
            case EndRollout():
                await self._rollouts.undo_restarts(call.member)
            case Pause():
                await (self._processes if self._built_in else self._pauser).pause(call.member, max_duration=max_duration)
            case Resume():
                await (self._processes if self._built_in else self._pauser).resume(call.member)
            case Shape():
                await self.shape([call], max_duration=max_duration)
            case Unshape():
                await (self._links if self._built_in else self._chaos_mesh_links).unshape(call.member, call.layer)
            case Impose(condition=CpuLimit() | MemoryLimit() as limit):
                await self._limits.impose(call.member, limit, call.layer)
            case Lift(condition="drain-node"):
                await self.drains.lift(call.member, call.layer)
            case Lift():
                await self._limits.lift(call.member, call.layer)
            case _:
                raise EnvironmentProblem(f"{lever_name(call)} is not possible on a pod")

    async def observe(self) -> dict[str, MemberState]:
        """Return each member's state, including pauses, network faults and resource limits."""
        pods, notes = await self._scope.pods.fetch_pods(), await self._scope.lease.notes()
        counts, limits = await self._links.read_active_layers(notes), self._limits.read_limits(pods, notes)
        if self._built_in:
            paused = await self._processes.find_paused_members(pods, notes)
            layers = {member: tuple(sorted(names)) for member, names in counts.items()}
        else:
            paused, layers = await asyncio.gather(self._pauser.find_paused_members(pods), self._chaos_mesh_links.layers(pods))
        return {
            member: structs.replace(
                pods[member].state if member in pods else DOWN,
                paused=member in paused,
                layers=layers.get(member, ()),
                counts=counts.get(member, {}),
                conditions=limits.get(member, {}) | read_drains(member, pods.get(member), notes),
                settings={
                    f"the container {name} in the pod of {member}": "ready"
                    for name in (sorted(pods[member].ready_containers) if member in pods else ())
                },
            )
            for member in self._scope.pods.members
        }

    async def close(self) -> None:
        await self._limits.close()
        await self._launcher.close()

    async def undo_all(self) -> None:
        """Revert the faults of every run in the Kubernetes namespace.

        Only the holder of the namespace's Lease, which locks it for one run, may call this.
        """
        try:
            await gather_all(
                (
                    self._pauser.resume(),
                    self._processes.resume(),
                    self._links.unshape(),
                    self.drains.lift(),
                    self._restore_containers(),
                )
            )
            await self._launcher.delete_pods()
            await self._rollouts.undo_restarts()
        finally:
            await self._chaos_mesh_links.unshape()  # last: Chaos Mesh enters a pod's network through a running container

    async def _restore_containers(self) -> None:
        try:
            await self._limits.lift()
            await self._limits.replace_restarted_pods()
        finally:
            await self._stopper.release_all()
            await restore_resources(self._scope)
