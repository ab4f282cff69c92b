"""The fake cluster's workload controllers and single kubelet. A pod's first container is a member of another environment."""

import asyncio
import contextlib
import copy
import hashlib
import ipaddress
import itertools
import secrets
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    PODS,
    KubeObject,
    dig,
    format_timestamp,
    name_of,
)
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import Kill, Start, Stop
from meshkit_chaos.slo import Duration
from tests.support.environments.kubernetes.fake_cluster.object_store import ObjectStore, owned_by

PAUSE_IMAGE: Final = "gcr.io/google-containers/pause:latest"
FOREVER: Final = Duration(24 * 3600 * 10**9)
_TEMPLATE_HASH: Final = "5d4f8b"
_POD_ADDRESS_BASE: Final = ipaddress.ip_address("127.42.0.0")


def first_container_status(pod: KubeObject) -> KubeObject:
    found: KubeObject = dig(pod, "status.containerStatuses", [{"state": {}}])[0]
    return found


def is_running(pod: KubeObject) -> bool:
    """Return whether the pod's first container is running."""
    return "running" in first_container_status(pod)["state"]


class FakeNode:
    """A fake kubelet, with workload controllers, that runs pods as members of the ``backing`` environment.

    ``pods`` maps each member to its pod. Additional pods stay pending.
    """

    def __init__(self, objects: ObjectStore, backing: Environment) -> None:
        self.backing = backing
        self.pods: dict[str, KubeObject] = {}
        self._objects = objects
        self._members = backing.capabilities().members
        self._numbers = itertools.count(1)
        objects.controllers.update(StatefulSet=self._reconcile_replicas, Deployment=self._reconcile_replicas, Pod=self._run_pod)

    def member_of(self, pod: KubeObject | None) -> str:
        """Return the name of the member (of the environment behind the fake cluster) that runs this pod, or ""."""
        return next((member for member, member_pod in self.pods.items() if member_pod is pod), "")

    async def crash(self, pod: KubeObject, reason: str = "Error") -> None:
        """Kill the member behind a pod, and mark the pod's container as terminated with exit code 137."""
        if member := self.member_of(pod):
            await self.backing.pull(Kill(member))
        self._mark_terminated(pod, 137, reason=reason)

    async def _reconcile_replicas(self, workload: KubeObject) -> None:
        """Create and delete pods to keep a workload at its replica count.

        A StatefulSet waits until a pod is gone. A Deployment replaces a pod as soon as its deletion starts.
        """
        objects, owner, pods = self._objects, workload, dict[int, KubeObject]()
        if workload["kind"] == "Deployment":
            metadata = {"name": f"{name_of(workload)}-{_TEMPLATE_HASH}", **owned_by(workload)}
            owner = objects.create({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata})
        is_counted = objects.exists if owner is workload else objects.is_live

        def mismatched_slots() -> list[int]:
            """Return the replica indexes of the workload whose pod is missing or surplus."""
            return sorted(
                {slot for slot, pod in pods.items() if is_counted(pod)} ^ set(range(dig(workload, "spec.replicas", 1)))
            )

        while objects.is_live(workload):
            for slot in mismatched_slots():
                if slot in pods and is_counted(pods[slot]):
                    objects.delete(pods[slot])
                    continue
                template = copy.deepcopy(workload["spec"]["template"])
                template["metadata"]["labels"]["pod-template-hash"] = _TEMPLATE_HASH
                name = f"{name_of(owner)}-{slot if owner is workload else secrets.token_hex(3)}"
                metadata = {**template["metadata"], "name": name, **owned_by(owner)}
                pods[slot] = objects.create(PODS.new(metadata, spec=template["spec"], status={"phase": "Pending"}))
            await asyncio.sleep(0.02)
            await objects.until(mismatched_slots)

    async def _run_pod(self, pod: KubeObject) -> None:
        """Schedule a pod, run it as a member, and remove it once it is deleted."""
        objects, container = self._objects, pod["spec"]["containers"][0]
        await objects.until(lambda: len(self.pods) < len(self._members) or not objects.is_live(pod))
        if objects.is_live(pod):
            pod["spec"]["nodeName"] = "node-1"
            status = {"name": container["name"], "state": {}, "ready": False, "restartCount": 0, "image": "", "imageID": ""}
            pod["status"] = {
                "phase": "Running",
                "podIP": str(_POD_ADDRESS_BASE + next(self._numbers)),
                "containerStatuses": [status],
            }
            await self._run_member(pod)
        await objects.until(lambda: not objects.is_live(pod))
        objects.remove(pod)

    async def _run_member(self, pod: KubeObject) -> None:
        """Assign a free member to a pod, and keep restarting its container until the pod is deleted."""
        objects, container = self._objects, pod["spec"]["containers"][0]
        member = next(member for member in self._members if member not in self.pods)
        self.pods[member] = pod
        while objects.is_live(pod):
            if container["image"] == PAUSE_IMAGE:
                self._set_container_state(pod, {"waiting": {"reason": "ErrImagePull"}})
                await objects.until(lambda: container["image"] != PAUSE_IMAGE or not objects.is_live(pod))
                continue
            await self._run_container(pod, member)
            if objects.is_live(pod):
                await asyncio.sleep(0.02)
        del self.pods[member]

    async def _run_container(self, pod: KubeObject, member: str) -> None:
        """Run a member as a pod's container until it crashes, its image changes or the pod is deleted."""
        objects, container = self._objects, pod["spec"]["containers"][0]
        image = container["image"]
        starting = objects.spawn(self._start_with_retries(member))
        await self._wait_until_up(member)
        self._mark_started(pod, image)
        tasks = [
            starting,
            objects.spawn(self._mark_ready_after_start(pod, starting)),
        ]
        await objects.until(lambda: not (is_running(pod) and objects.is_live(pod) and container["image"] == image))
        for task in tasks:
            task.cancel()
        with contextlib.suppress(EnvironmentProblem):  # the grace period is over
            await self.backing.pull(Stop(member))
        await self.backing.pull(Kill(member))
        self._mark_terminated(pod, 0)

    async def _start_with_retries(self, member: str) -> None:
        while True:
            with contextlib.suppress(EnvironmentProblem):
                return await self.backing.pull(Start(member))
            await asyncio.sleep(1)

    async def _wait_until_up(self, member: str) -> None:
        while True:
            await asyncio.sleep(0.02)
            with contextlib.suppress(EnvironmentProblem):  # a busy machine responds late
                if (await self.backing.observe())[member].up:
                    return

    async def _mark_ready_after_start(self, pod: KubeObject, starting: asyncio.Task[None]) -> None:
        await starting
        first_container_status(pod)["ready"] = is_running(pod)
        self._objects.touch(pod)

    def _mark_started(self, pod: KubeObject, image: str) -> None:
        """Record in a pod's status and events that a new container has started."""
        status = first_container_status(pod)
        status.update(
            restartCount=status["restartCount"] + ("containerID" in status),
            containerID=f"containerd://{secrets.token_hex(32)}",
            image=image,
            imageID=f"sha256:{hashlib.sha256(image.encode()).hexdigest()}",
            resources=copy.deepcopy(pod["spec"]["containers"][0].get("resources", {})),
        )
        self._set_container_state(pod, {"running": {"startedAt": format_timestamp(self._objects.now())}})

    def _mark_terminated(self, pod: KubeObject, code: int, **fields: str) -> None:
        if is_running(pod):
            status = first_container_status(pod)
            self._set_container_state(
                pod,
                {
                    "terminated": {
                        "exitCode": code,
                        "containerID": status["containerID"],
                        **status["state"]["running"],
                        **fields,
                    }
                },
            )

    def _set_container_state(self, pod: KubeObject, state: KubeObject) -> None:
        status = first_container_status(pod)
        if "terminated" in status["state"]:
            status["lastState"] = status["state"]
        status.update(state=state, ready=False)
        self._objects.touch(pod)
