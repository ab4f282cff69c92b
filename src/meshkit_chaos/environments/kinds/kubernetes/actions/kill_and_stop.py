"""Kills or stops a member's process, and keeps it down until it is released.

Deleting a pod is never a crash, even without a grace period, because the process gets SIGTERM first. A crash therefore needs a
helper, or Chaos Mesh's ``container-kill``. Kubernetes restarts an exited container immediately, so keeping a member down needs
an image that cannot start, or a smaller workload.
"""

import asyncio
import contextlib
from collections.abc import Mapping
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh import (
    ChaosObjects,
    build_pod_selector,
    format_whole_seconds,
)
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, fail_after, gather_all
from meshkit_chaos.environments.kinds.kubernetes.actions.network_faults import LINKS_NOTE
from meshkit_chaos.environments.kinds.kubernetes.actions.process_faults import PodProcesses
from meshkit_chaos.environments.kinds.kubernetes.actions.resource_limits import is_limited
from meshkit_chaos.environments.kinds.kubernetes.actions.restart_backoff import is_replaceable, skip_backoff, starts_soon
from meshkit_chaos.environments.kinds.kubernetes.client.api import DRY_RUN
from meshkit_chaos.environments.kinds.kubernetes.client.resources import POD_CHAOS, PODS, WORKLOADS, KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.pods.members import HELD_SUFFIX, SIGKILL_EXIT_CODE, MemberPod
from meshkit_chaos.slo import Duration

_REPLICAS_NOTE: Final = "replicas"
"""The key of the undo record, on the Lease, for a StatefulSet that was scaled down by one. It reads ``name=3``."""


class PodStopper:
    """Kills and stops member pods, and lets them start again.

    ``max_duration`` is the longest time that a member stays down. With None, Kubernetes restarts it immediately.
    """

    def __init__(self, scope: ActionContext, processes: PodProcesses) -> None:
        self._scope, self._processes = scope, processes
        self._ending: dict[str, MemberPod] = {}
        """The members whose containers have ended, which their pods' status shows only after about a second."""
        self._chaos = ChaosObjects(scope, POD_CHAOS)

    async def crash(self, member: str, *, max_duration: Duration | None) -> None:
        """Kill a member's container with SIGKILL, and keep it down for up to ``max_duration``, if given."""
        pod = (await self._scope.pods.fetch_pods()).get(member)
        if pod is None or not pod.running:
            return
        self._scope.incidents.expect_exit(pod)
        if self._scope.mesh.helper_image:
            if delayed := max_duration is not None and pod.pre_stop_sleep_s > 0:
                self._scope.incidents.note_delayed_kill(pod)
            await self._processes.kill(member, pod, lambda: self._set_held(pod, held=True), stays_down=max_duration is not None)
            self._ending[member] = pod
            if delayed:
                await self._wait_until_exited(member, pod, stays_down=True)
            return
        await self._inject("crash", member, pod, {"action": "container-kill", "containerNames": [pod.container]})
        if max_duration is not None:
            await self._keep_down(member, pod, max_duration)
        await self._wait_until_exited(member, pod, stays_down=max_duration is not None)
        if (status := find_exit_code(self._scope.pods.last.get(member), earlier=pod)) not in {None, SIGKILL_EXIT_CODE}:
            raise EnvironmentProblem(
                f"{member} exited with code {status}, not by SIGKILL ({SIGKILL_EXIT_CODE}), so it did not crash"
            )

    async def stop(self, member: str, *, max_duration: Duration | None) -> None:
        """Stop a member's pod gracefully, and keep it down for up to ``max_duration``, if given.

        The setting ``stop_by`` selects deletion, eviction or scaling.
        """
        scope = self._scope
        pod = (await scope.pods.fetch_pods()).get(member)
        if pod is None or not pod.running:
            return
        if max_duration is None and len({one.container for one in scope.pods.last.values() if one.uid == pod.uid}) > 1:
            scope.incidents.expect_exit(pod)
            await self._set_held(pod, held=True)  # deleting the pod would also stop the other members in it
            await self._wait_until_exited(member, pod, stays_down=True)
            return
        scope.incidents.expect_exit(pod)
        if max_duration is None or scope.mesh.stop_by == "scaling":
            scope.incidents.expect_deletion(pod)
        if scope.mesh.stop_by == "eviction":  # check the disruption budget even if the pod stays
            await evict(scope, pod, DRY_RUN if max_duration is not None else {})
        elif max_duration is None:
            await scope.api.delete(PODS.path(scope.namespace, pod.name), uid=pod.uid)
        if max_duration is not None:
            await (
                self._scale_down(member)
                if scope.mesh.stop_by == "scaling"
                else self._keep_down(member, pod, max_duration + scope.stop_within)
            )
        await self._wait_until_exited(member, pod, stays_down=max_duration is not None)

    async def release(self, member: str) -> None:
        """Let a stopped member start again."""
        await gather_all(map(self._chaos.remove, await self._chaos.list_faults(member)))
        if member == self._scope.pods.members[-1]:
            await self._restore_replicas()
        if (killed := self._ending.pop(member, None)) is not None:
            await self._wait_until_exited(member, killed, stays_down=False)
        pod = (await self._scope.pods.fetch_pods()).get(member)
        if pod is not None and not pod.terminating and (pod.held or (killed is not None and not pod.running)):
            await self._release_container(member, pod)

    async def release_all(self) -> None:
        """Let the stopped members of every run in the namespace start again."""
        await gather_all(map(self._chaos.remove, await self._chaos.list_faults()))
        await self._restore_replicas()
        listed = await self._scope.api.items(PODS.path(self._scope.namespace))
        pods = [MemberPod(pod, container["name"]) for pod in listed for container in pod["spec"]["containers"]]
        await gather_all(self._release_and_start(pod) for pod in pods if pod.held and not pod.terminating)

    async def _release_and_start(self, pod: MemberPod) -> None:
        """Release a container, and wait briefly for its start, after which its resources can be restored."""
        await self._release_container(pod.name, pod)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._scope.action_timeout.seconds):
                await self._scope.api.wait_for_object(
                    PODS.path(self._scope.namespace), pod.name, lambda now: now is None or MemberPod(now, pod.container).running
                )

    async def _release_container(self, member: str, pod: MemberPod) -> None:
        """Let the kubelet restart a container that the built-in injector has ended, without its back-off if possible."""
        scope, notes = self._scope, await self._scope.lease.notes()
        if pod.held and pod.running:  # the status would show a container that is shutting down as ready
            with contextlib.suppress(EnvironmentProblem):
                async with fail_after(scope.stop_within, f"{member} did not exit"):
                    await scope.api.wait_for_object(
                        PODS.path(scope.namespace), pod.name, lambda now: not MemberPod(now or {}, pod.container).running
                    )
        may_back_off = pod.restarts and not is_limited(pod, notes) and not await skip_backoff(scope, member, pod)
        if pod.held:
            await self._set_held(pod, held=False)
        if not may_back_off:
            return
        if pod.restarts > 1 and is_replaceable(pod) and LINKS_NOTE not in notes and not await starts_soon(scope, pod):
            scope.incidents.rule_out_pass(
                pod, "its restart was not tested, because a new pod starts afresh; give it a memory request, or run again"
            )
            await scope.replace_pod(pod, "the kubelet's back-off delayed its restart")
        else:
            scope.incidents.note(
                f"pod {pod.name}", "the kubelet's back-off may have delayed its restart, and prolonged the fault"
            )

    async def _set_held(self, pod: MemberPod, *, held: bool) -> None:
        container = {"name": pod.container, "image": pod.image + (HELD_SUFFIX if held else "")}
        await self._scope.api.patch(pod.path, {"metadata": {"uid": pod.uid}, "spec": {"containers": [container]}})

    async def _keep_down(self, member: str, pod: MemberPod, max_duration: Duration) -> None:
        """Make the kubelet stop a member's container, and keep it down."""
        if self._scope.mesh.helper_image:
            await self._set_held(pod, held=True)
            return
        await self._inject("hold", member, pod, {"action": "pod-failure", "duration": format_whole_seconds(max_duration)})

    async def _inject(self, prefix: str, member: str, pod: MemberPod, spec: KubeObject) -> None:
        """Inject a PodChaos with this spec into a member's pod. ``prefix`` starts the object's name."""
        metadata = self._scope.metadata(prefix, member, pod=pod.uid)
        await self._chaos.inject(metadata, {**spec, **build_pod_selector(self._scope.namespace, [pod.name])})

    async def _wait_until_exited(self, member: str, old: MemberPod, *, stays_down: bool) -> None:
        """Wait until a member's container is not running or, unless it ``stays_down``, has been replaced."""

        def has_exited(found: KubeObject | None) -> bool:
            pod = MemberPod(found or {}, old.container)
            return not pod.running or (not stays_down and pod.identity != old.identity)

        hint = "`stop_within` must be longer than the pod's terminationGracePeriodSeconds"
        async with fail_after(self._scope.stop_within, f"{member} did not exit", hint=hint):
            await self._scope.api.wait_for_object(PODS.path(self._scope.namespace), old.name, has_exited)
        await self._scope.pods.fetch_pods()

    async def _scale_down(self, member: str) -> None:
        """Stop the last member by scaling its StatefulSet down by one.

        The original size is first saved on the run's Kubernetes Lease, so that it can be restored.
        """
        scope, members = self._scope, self._scope.pods.members
        path = WORKLOADS["statefulset"].path(scope.namespace, scope.mesh.workload, "scale")
        scale = await scope.api.get(path)
        if member != members[-1] or dig(scale, "spec.replicas") != len(members):
            raise EnvironmentProblem(
                f"scaling {scope.mesh.workload} down by one would stop a different pod than that of {member}"
            )
        await scope.lease.renew({_REPLICAS_NOTE: f"{scope.mesh.workload}={len(members)}"})
        await scope.api.patch(path, {"spec": {"replicas": len(members) - 1}})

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


async def evict(scope: ActionContext, pod: MemberPod, query: Mapping[str, str]) -> None:
    """Evict a pod. Raises ApiRefusal with status 429 if a disruption budget forbids that."""
    eviction = {
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": pod.name},
        "deleteOptions": {"preconditions": {"uid": pod.uid}},
    }
    await scope.api.create(PODS.path(scope.namespace, pod.name, "eviction"), eviction, query)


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
