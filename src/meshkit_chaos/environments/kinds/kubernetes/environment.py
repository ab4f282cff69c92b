"""The environment whose members are Kubernetes pods. Injecting faults requires the namespace's Lease; observing does not."""

from __future__ import annotations

import asyncio
import contextlib
import os
from functools import partial
from pathlib import Path
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.clock import SystemClock, boot_id
from meshkit_chaos.environments import permission
from meshkit_chaos.environments.acts.layers import MemberActs
from meshkit_chaos.environments.commands import end_left_commands
from meshkit_chaos.environments.draining import drain
from meshkit_chaos.environments.kinds.kubernetes.asking import PodAsking
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.lease import NamespaceLease
from meshkit_chaos.environments.kinds.kubernetes.levers.pulling import PodLevers
from meshkit_chaos.environments.kinds.kubernetes.levers.scope import MeshScope, in_time, side_by_side
from meshkit_chaos.environments.kinds.kubernetes.locating import mesh_of, pinned_context
from meshkit_chaos.environments.kinds.kubernetes.manifests import placed_manifests
from meshkit_chaos.environments.kinds.kubernetes.needs import needs_of
from meshkit_chaos.environments.kinds.kubernetes.own_namespace import (
    create_namespace,
    delete_abandoned,
    delete_namespace,
    latest_warning,
)
from meshkit_chaos.environments.kinds.kubernetes.pods import WorkloadPods
from meshkit_chaos.environments.kinds.kubernetes.preflight import cluster_lacks, mesh_lacks
from meshkit_chaos.environments.kinds.kubernetes.starts import PodStarts
from meshkit_chaos.environments.role_holders import role_holders
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import EnvironmentState, save_state
from meshkit_chaos.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.faults import (
    Impose,
    Kill,
    LeverCall,
    Lift,
    MemberState,
    NamedLever,
    Resume,
    Start,
    Stop,
    Unshape,
    lever_name,
)
from meshkit_chaos.journal.events import MemberUp
from meshkit_chaos.plan import Capabilities, Plan, capabilities_of
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration

_ASK_WITHIN: Final = Duration(2 * 10**9)
_ASK_EVERY_S: Final = 0.1
_UNPLANNED_HOLD: Final = Duration(300 * 10**9)
"""The maximum duration of a fault whose action is run outside a run."""


class KubernetesEnvironment:
    """An environment whose members are the pods of a Kubernetes workload.

    With ``for_one_run``, other runs may delete the deployed namespace once its Lease has expired.
    """

    data_folder = ""
    same_boot = True
    gateway = "the API server"

    def __init__(self, state: EnvironmentState, folder: Path, *, for_one_run: bool = False) -> None:
        self.state, self.marker = state, state.marker
        self._description = description = state.description
        self._folder, self._for_one_run = folder, for_one_run
        self._specs = {spec.name: spec for spec in state.members}
        self._starts = PodStarts(SystemClock())
        self._clock = SystemClock()
        self._taking = asyncio.Lock()
        self.secrets = Secrets.of(description)
        api, mesh = KubeApi(lambda: pinned_context(state), self._clock), mesh_of(description, state.marker)
        # The holder includes the machine, because a state directory can be copied to a machine where its lock has no effect.
        holder = f"{state.id} on {os.uname().nodename} ({state.marker}/{boot_id()[:8]})"
        self.scope = MeshScope(
            api=api,
            mesh=mesh,
            pods=WorkloadPods(api, mesh, members=tuple(self._specs), folder=folder),
            lease=NamespaceLease(api, mesh.namespace, holder=holder),
            marker=state.marker,
            patience=description.lever_timeout,
            ends_within=description.stop_within,
            ready_within=description.ready.within if description.ready else description.stop_within,
        )
        self._levers = PodLevers(self.scope)
        self._asking = PodAsking(state, self.scope, secrets=self.secrets, folder=folder)
        self._acts = MemberActs(folder, description, dict, self._asking)

    def capabilities(self) -> Capabilities:
        return capabilities_of(self._description)

    def allow(self, more: permission.Allowed) -> None:
        self._asking.may_run |= more

    async def claim(self, plan: Plan) -> None:
        """Take the namespace's Lease and check that the cluster can run the plan. Raises CannotRun otherwise.

        The workload is checked last, because a crashed run may have left it scaled down.
        """
        api, mesh, pods = self.scope.api, self.scope.mesh, self.scope.pods
        try:
            needs = needs_of(self._description, mesh.seen_from(inside=api.connection.context.inside), [plan.scenario])
            await self.scope.lease.refuse_if_held()
            reasons = await cluster_lacks(api, mesh, needs)
            if not reasons and await pods.workload() is not None:
                await self.scope.lease.take(self._clean_up_after_others)
            reasons = reasons or await mesh_lacks(api, mesh, pods, needs)
        except EnvironmentProblem as error:
            raise CannotRun(error.message, hint=error.hint) from None
        if reasons:
            raise CannotRun("; ".join(reasons))

    async def _clean_up_after_others(self) -> None:
        """Revert the faults that an earlier holder of the Lease left, and give the members time to become ready."""
        await self._levers.undo_all()
        with contextlib.suppress(EnvironmentProblem):  # the steady-state check will report it
            await side_by_side(self._until_ready(member, self.scope.ready_within) for member in self._specs)

    async def _hold_lease(self) -> None:
        async with self._taking:
            lease = self.scope.lease
            await (lease.renew() if lease.taken else lease.take(self._levers.undo_all))

    async def quiesce(self) -> tuple[str, ...]:
        """End leftover commands and take the Lease, and return a description of anything that failed.

        With a new Lease, any object that a dead runner is still creating has no owner. Raises EnvironmentBusy if a later run
        holds the Lease.
        """
        left = await end_left_commands(self._folder)
        try:
            await self._hold_lease()
        except EnvironmentProblem as error:
            return (*left, error.message)
        return left

    async def deploy(self) -> tuple[MemberUp, ...]:
        """Create the run's namespace and the objects of its manifests, and wait until all members are ready."""
        api, mesh = self.scope.api, self.scope.mesh
        if mesh.deploy is None:
            raise EnvironmentProblem(
                f"environment {self.state.id} is already running in {mesh.namespace}, so it cannot be deployed"
            )
        manifests = await placed_manifests(api, mesh, (), count=len(self._specs))
        save_state(self._folder, self.state)
        await delete_abandoned(api)
        await create_namespace(api, self.marker, for_one_run=self._for_one_run)
        await self._hold_lease()
        for resource, manifest in manifests:
            await api.create(resource.path(mesh.namespace), manifest.body)
        try:
            await side_by_side(self._until_ready(member, mesh.deploy.within) for member in self._specs)
        except EnvironmentProblem as error:
            raise EnvironmentProblem(error.message, hint=error.hint or await latest_warning(api, mesh.namespace)) from None
        return await self.members()

    async def teardown(self) -> tuple[str, ...]:
        """Revert all faults, delete the namespace if this tool deployed it, and describe what remains.

        Faults are reverted first, while Chaos Mesh can still reach their pods.
        """
        left = await end_left_commands(self._folder)
        try:
            if self.scope.mesh.deploy is None:
                await self.scope.lease.give_back(self._levers.undo_all)
                return left
            with contextlib.suppress(EnvironmentProblem):  # a leftover fault blocks the deletion, which reports it
                await self._levers.undo_all()
            await delete_namespace(self.scope.api, self.marker)
        except EnvironmentProblem as error:
            return (*left, error.message)
        return left

    async def close(self) -> None:
        with contextlib.suppress(EnvironmentProblem):  # the Lease then expires, and the next run cleans up
            await self.scope.lease.give_back(self._levers.undo_all)
        await self._levers.close()
        await self._asking.close()
        await self.scope.api.close()

    async def members(self) -> tuple[MemberUp, ...]:
        return tuple(
            MemberUp(
                name=member,
                pid=0,
                binary=pod.spec["image"],
                binary_digest=pod.state.binary_digest,
                configuration_digest=pod.state.configuration_digest,
                metrics=self._specs[member].metrics,
            )
            for member, pod in (await self.scope.pods.look()).items()
        )

    async def pull(self, call: LeverCall) -> None:
        await self.pull_together((call,), lasting=_UNPLANNED_HOLD)

    async def pull_together(self, calls: tuple[LeverCall, ...], *, lasting: Duration) -> None:
        """Run several actions, in order for each member and concurrently across members.

        ``lasting`` is the planned duration of the fault. The cluster ends the fault by itself soon after that time.
        """
        for call in calls:
            if call.member not in self._specs:
                raise EnvironmentProblem(f"there is no member {call.member!r} in environment {self._description.name}")
            if lever_name(call) not in self.capabilities().all_levers:
                raise EnvironmentProblem(f"environment {self._description.name} has no action {lever_name(call)}")
        if not all(isinstance(call, Start | Resume | Unshape | Lift) for call in calls):
            await self._hold_lease()
        held = lasting + self.scope.patience * 2  # a duration starts at creation, a hold once all took effect

        async def pull_on(member: str) -> None:
            for call in calls:
                if call.member == member:
                    await self._pull(call, held=held, restarts=Start(member) in calls)

        await side_by_side(map(pull_on, dict.fromkeys(call.member for call in calls)))

    async def _pull(self, call: LeverCall, *, held: Duration, restarts: bool) -> None:
        """Run one action on a member, with a drain before a stop and a wait for readiness after a start."""
        match call:
            case Impose(condition=NamedLever()) | Lift(condition="named-lever"):
                await self._acts.change(call, self._specs[call.member])
                return
            case Stop(drain=True) if (await self.observe())[call.member].up:
                await drain(call.member, self._description.drain, self.check)
        if isinstance(call, Kill | Stop):
            self._starts.ending(call.member, (await self.scope.pods.look()).get(call.member))
        if isinstance(call, Start):
            self._starts.expect(call.member)
        await self._levers.pull(call, held=held, restarts=restarts)
        if isinstance(call, Start):
            await self._until_ready(call.member, self.scope.ready_within)

    async def _until_ready(self, member: str, within: Duration) -> None:
        """Wait until a member's pod is ready, and then until the environment's own readiness check passes."""
        ready, last = self._description.ready, CheckResult(False)
        async with in_time(within, f"member {member} was not ready", lambda: last.detail or self.scope.trouble(member)):
            await self.scope.pods.until(member, partial(self._starts.has_started, member))
            await self.scope.pods.until(member, lambda pod: pod is not None and pod.ready)
            while ready is not None and not last.ok:
                last = await self.check(member, ready.check, self._timeout_of(ready.check))
                await asyncio.sleep(0 if last.ok else _ASK_EVERY_S)

    def running_since(self, member: str) -> int | None:
        return self._starts.latest.get(member)

    def started_after(self, member: str) -> int | None:
        return self._starts.earliest.get(member)

    async def observe(self) -> dict[str, MemberState]:
        return {
            member: structs.replace(
                state, conditions=state.conditions | await self._acts.seen(self._specs[member], frozen=state.paused)
            )
            for member, state in (await self._levers.observe()).items()
        }

    async def observe_each(self) -> dict[str, MemberState | EnvironmentProblem]:
        try:
            return {**await self._levers.observe()}
        except EnvironmentProblem as error:
            return dict.fromkeys(self._specs, error)

    async def holders(self, role: str) -> frozenset[str]:
        return await role_holders(role, self._description, ask=self.check, timeout_of=self._timeout_of)

    def _timeout_of(self, check: Check) -> Duration:
        return self.scope.patience if isinstance(check, CommandCheck) else _ASK_WITHIN

    async def ping_gateway(self) -> None:
        """Send a request to the API server to check that it responds, unless pods are reached directly."""
        if not self._asking.reach.direct:
            await self.scope.pods.workload()

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        return await self._asking.check(member, check, timeout)

    def scrape_targets(self) -> dict[str, str]:
        return {member: spec.metrics for member, spec in self._specs.items() if spec.metrics}

    def client(self) -> httpx2.AsyncClient:
        return self._asking.client
