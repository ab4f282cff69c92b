"""Kills or stops a member's process, and keeps it down until it is released.

Deleting a pod is never a crash, even without a grace period, because the process gets SIGTERM first. A crash therefore uses
Chaos Mesh's ``container-kill``. Kubernetes restarts an exited container immediately, so keeping a member down needs either
``pod-failure``, which swaps the pod's images, or a smaller workload.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.action_context import ActionContext, fail_after, gather_all
from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh_objects import (
    ChaosObjects,
    build_pod_selector,
    format_whole_seconds,
)
from meshkit_chaos.environments.kinds.kubernetes.client.api import DRY_RUN
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import POD_CHAOS, PODS, WORKLOADS, KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.member_pods import MemberPod
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

_SIGKILL_EXIT_CODE: Final = 137
_REPLICAS_NOTE: Final = "replicas"
"""The key of the undo record, on the Lease, for a StatefulSet that was scaled down by one. It reads ``name=3``."""


class PodStopper:
    """Kills and stops member pods, and lets them start again.

    ``max_duration`` is the longest time that a member stays down. With None, Kubernetes restarts it immediately.
    """

    def __init__(self, scope: ActionContext) -> None:
        self._scope = scope
        self._chaos = ChaosObjects(scope, POD_CHAOS)

    async def crash(self, member: str, *, max_duration: Duration | None) -> None:
        """Kill a member's container with SIGKILL, and keep it down for up to ``max_duration``, if given."""
        pod = (await self._scope.pods.fetch_pods()).get(member)
        if pod is None or not pod.running:
            return
        await self._inject("crash", member, pod, {"action": "container-kill", "containerNames": [pod.container]})
        if max_duration is not None:
            await self._keep_down(member, pod, max_duration)
        await self._wait_until_exited(member, pod, stays_down=max_duration is not None)
        if (status := find_exit_code(self._scope.pods.last.get(member), earlier=pod)) not in {None, _SIGKILL_EXIT_CODE}:
            raise EnvironmentProblem(
                f"{member} exited with code {status}, not by SIGKILL ({_SIGKILL_EXIT_CODE}), so it did not crash"
            )

    async def stop(self, member: str, *, max_duration: Duration | None) -> None:
        """Stop a member's pod gracefully, and keep it down for up to ``max_duration``, if given.

        The setting ``stop_by`` selects deletion, eviction or scaling.
        """
        scope = self._scope
        pod = (await scope.pods.fetch_pods()).get(member)
        if pod is None or not pod.running:
            return
        if scope.mesh.stop_by == "eviction":  # check the disruption budget even if the pod stays
            await self._evict(pod, DRY_RUN if max_duration is not None else {})
        elif max_duration is None:
            await scope.api.delete(PODS.path(scope.namespace, pod.name), uid=pod.uid)
        if max_duration is not None:
            await (
                self._scale_down(member)
                if scope.mesh.stop_by == "scaling"
                else self._keep_down(member, pod, max_duration + scope.stop_within)
            )
        await self._wait_until_exited(member, pod, stays_down=max_duration is not None)

    async def release(self, member: str = "") -> None:
        """Let a stopped member start again, or all members if none is given."""
        await gather_all(map(self._chaos.remove, await self._chaos.list_faults(member)))
        if member in {"", self._scope.pods.members[-1]}:
            await self._restore_replicas()

    async def _keep_down(self, member: str, pod: MemberPod, max_duration: Duration) -> None:
        """Keep a member's pod down with a ``pod-failure`` fault."""
        await self._inject("hold", member, pod, {"action": "pod-failure", "duration": format_whole_seconds(max_duration)})

    async def _inject(self, prefix: str, member: str, pod: MemberPod, spec: KubeObject) -> None:
        """Inject a PodChaos with this spec into a member's pod. ``prefix`` starts the object's name."""
        metadata = self._scope.metadata(prefix, member, pod=pod.uid)
        await self._chaos.inject(metadata, {**spec, **build_pod_selector(self._scope.namespace, [pod.name])})

    async def _evict(self, pod: MemberPod, query: Mapping[str, str]) -> None:
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod.name},
            "deleteOptions": {"preconditions": {"uid": pod.uid}},
        }
        await self._scope.api.create(PODS.path(self._scope.namespace, pod.name, "eviction"), eviction, query)

    async def _wait_until_exited(self, member: str, old: MemberPod, *, stays_down: bool) -> None:
        """Wait until a member's container is not running or, unless it ``stays_down``, has been replaced."""

        def has_exited(pod: MemberPod | None) -> bool:
            return pod is None or not pod.running or (not stays_down and pod.identity != old.identity)

        hint = "`stop_within` must be longer than the pod's terminationGracePeriodSeconds"
        async with fail_after(self._scope.stop_within, f"{member} did not exit", hint=hint):
            await self._scope.pods.until(member, has_exited)

    async def _scale_down(self, member: str) -> None:
        """Stop the last member by scaling its StatefulSet down by one.

        The original size is first saved on the run's Kubernetes Lease, so that it can be restored.
        """
        scope, members = self._scope, self._scope.pods.members
        scale = await scope.api.get(f"{scope.pods.path}/scale")
        if member != members[-1] or dig(scale, "spec.replicas") != len(members):
            raise EnvironmentProblem(
                f"scaling {scope.mesh.workload} down by one would stop a different pod than that of {member}"
            )
        await scope.lease.renew({_REPLICAS_NOTE: f"{scope.mesh.workload}={len(members)}"})
        await scope.api.patch(f"{scope.pods.path}/scale", {"spec": {"replicas": len(members) - 1}})

    async def _restore_replicas(self) -> None:
        """Scale the StatefulSet back to the original size that was saved on the run's Kubernetes Lease.

        Nothing is scaled if the size was changed externally since.
        """
        scope = self._scope
        name, _, replicas = (await scope.lease.notes()).get(_REPLICAS_NOTE, "").partition("=")
        if replicas.isdecimal():
            path = WORKLOADS["statefulset"].path(scope.namespace, name, "scale")
            if (scale := await scope.api.find(path)) is not None and dig(scale, "spec.replicas", 0) == int(replicas) - 1:
                await scope.api.patch(path, {"spec": {"replicas": int(replicas)}})
            await scope.lease.renew({_REPLICAS_NOTE: ""})


def find_exit_code(current: MemberPod | None, *, earlier: MemberPod) -> int | None:
    """Return the exit code of the container that ran in ``earlier``, or None if the current pod does not record it."""
    terminations = (
        [dig(current.status, f"{when}.terminated", {}) for when in ("state", "lastState")] if current is not None else []
    )
    return next(
        (
            int(termination["exitCode"])
            for termination in terminations
            if termination.get("containerID") == earlier.status["containerID"]
        ),
        None,
    )
