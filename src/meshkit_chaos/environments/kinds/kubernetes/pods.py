"""Which pod is which member, and what its status says of the member's process.

A member is a slot of a workload. A StatefulSet names its pods after their slots. A Deployment does not: a pod keeps the slot
that it was first seen in, and a new one takes a slot that became free.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, WORKLOADS, Object, at, name_of
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import MemberState
from meshkit_chaos.scenario.kinds.kubernetes.settings import KubernetesMesh

DOWN: Final = MemberState(up=False, paused=False)
_SLOTS: Final = "slots.json"
_OPERATORS: Final = {
    "In": "{key} in ({values})",
    "NotIn": "{key} notin ({values})",
    "Exists": "{key}",
    "DoesNotExist": "!{key}",
}


@dataclass(frozen=True, slots=True)
class MemberPod:
    """A pod as the API server has it, and the name of the container that is the member."""

    found: Object
    container: str

    @property
    def name(self) -> str:
        return name_of(self.found)

    @property
    def uid(self) -> str:
        return str(self.found["metadata"]["uid"])

    @property
    def address(self) -> str:
        return str(at(self.found, "status.podIP", ""))

    @property
    def spec(self) -> Object:
        return self._own("spec.containers")

    @property
    def status(self) -> Object:
        return self._own("status.containerStatuses")

    def _own(self, path: str) -> Object:
        return next((one for one in at(self.found, path, ()) if one["name"] == self.container), {})

    @property
    def container_id(self) -> str:
        return str(self.status.get("containerID", "")).rpartition("//")[2]

    @property
    def identity(self) -> str:
        """The first half changes with the pod, the second with its process."""
        return f"pod {self.uid} container {self.container_id[:12]}"

    @property
    def running(self) -> bool:
        """Chaos Mesh holds a member down by giving it an image called pause, which may well run."""
        stand_in = str(self.status.get("image", "")).rpartition("/")[2].partition("@")[0].partition(":")[0] == "pause"
        return "running" in self.status.get("state", {}) and not stand_in

    @property
    def ready(self) -> bool:
        return self.running and bool(self.status.get("ready")) and not at(self.found, "metadata.deletionTimestamp")

    @property
    def trouble(self) -> str:
        """Why it is not ready, as ``kubectl describe`` would tell."""
        unmet = [one for one in at(self.found, "status.conditions", ()) if one["status"] != "True"]
        why = at(self.status, "state.waiting") or at(self.status, "state.terminated") or (unmet[0] if unmet else {})
        told = ": ".join(filter(None, (why.get("reason"), why.get("message"))))
        return f"pod {self.name}: {told or at(self.found, 'status.phase', 'Pending')}"

    @property
    def state(self) -> MemberState:
        if not self.running:
            return DOWN
        started_with = json.dumps([self.spec.get(key) for key in ("command", "args", "env", "envFrom")], sort_keys=True)
        return MemberState(
            up=True,
            paused=False,
            identity=self.identity,
            binary_digest=str(self.status.get("imageID", "")).rpartition(":")[2],
            configuration_digest=hashlib.sha256(started_with.encode()).hexdigest(),
        )


class WorkloadPods:
    """The pods of one workload, by member. ``folder``: where a Deployment's slots are noted for the watchdog."""

    def __init__(self, api: KubeApi, mesh: KubernetesMesh, *, members: Sequence[str], folder: Path | None) -> None:
        self.last: dict[str, MemberPod] = {}
        self.members = tuple(members)
        self.path = WORKLOADS[mesh.workload_kind].path(mesh.namespace, mesh.workload)
        self._api, self._mesh = api, mesh
        self._file = folder / _SLOTS if folder is not None else None
        self._selector = ""
        self._container = mesh.container
        self._slots: dict[str, str] = {}
        with contextlib.suppress(OSError, ValueError):
            self._slots = json.loads(self._file.read_bytes()) if self._file is not None else {}

    async def workload(self) -> Object | None:
        found = await self._api.find(self.path)
        if found is not None:
            template = found["spec"]["template"]
            default = at(template, "metadata.annotations", {}).get("kubectl.kubernetes.io/default-container")
            self._container = self._container or default or template["spec"]["containers"][0]["name"]
            self._selector = label_selector(found["spec"]["selector"])
        return found

    @property
    def missing(self) -> str:
        """What to say where there is no such workload."""
        mesh, server = self._mesh, self._api.connection.context.cluster.server
        return f"there is no {mesh.workload_kind} {mesh.workload} in namespace {mesh.namespace} of {server}"

    async def look(self) -> dict[str, MemberPod]:
        """Of the members that have a pod now."""
        if not self._selector and await self.workload() is None:
            if self._mesh.deploy is None:
                raise EnvironmentProblem(self.missing)
            return {}
        return self._assign(await self._api.items(PODS.path(self._mesh.namespace), self._selector))

    async def of(self, member: str) -> MemberPod:
        """Raises EnvironmentProblem where it has none."""
        if (pod := (await self.look()).get(member)) is None:
            raise EnvironmentProblem(f"{member} has no pod in namespace {self._mesh.namespace}")
        return pod

    async def until(self, member: str, holds: Callable[[MemberPod | None], bool]) -> None:
        if not self._selector and await self.workload() is None:
            raise EnvironmentProblem(self.missing)
        selector = {"labelSelector": self._selector}
        await self._api.until(PODS.path(self._mesh.namespace), selector, lambda pods: holds(self._assign(pods).get(member)))

    def _assign(self, listed: list[Object]) -> dict[str, MemberPod]:
        pods = {name_of(one): MemberPod(one, self._container) for one in listed if self._owns(one)}
        if self._mesh.workload_kind == "statefulset":
            slots = {member: member for member in self.members}
        else:
            slots = self._keep(assign_slots(self.members, self._slots, pods))
        self.last = {member: pods[name] for member, name in slots.items() if name in pods}
        return self.last

    def _owns(self, pod: Object) -> bool:
        """Labels are not enough: a backup job or a canary may bear the same ones."""
        owner = ("StatefulSet", self._mesh.workload)
        if self._mesh.workload_kind == "deployment":
            owner = ("ReplicaSet", f"{self._mesh.workload}-{at(pod, 'metadata.labels.pod-template-hash')}")
        return any((one["kind"], one["name"]) == owner for one in at(pod, "metadata.ownerReferences", ()))

    def _keep(self, slots: dict[str, str]) -> dict[str, str]:
        if slots != self._slots and self._file is not None:
            with contextlib.suppress(OSError):  # faults bear their member's name, so they are undone without it, too
                self._file.write_text(json.dumps(slots), encoding="utf-8")
        self._slots = slots
        return slots


def assign_slots(members: Sequence[str], before: Mapping[str, str], pods: Mapping[str, MemberPod]) -> dict[str, str]:
    """Member → the name of its pod, for a Deployment. Free slots go to the oldest pods that have none."""
    alive = {name: pod.found for name, pod in pods.items() if at(pod.found, "status.phase") not in {"Failed", "Succeeded"}}
    kept = {member: name for member, name in before.items() if name in alive and member in members}
    new = [name for name, pod in alive.items() if name not in kept.values() and not at(pod, "metadata.deletionTimestamp")]
    new.sort(key=lambda name: (at(alive[name], "metadata.creationTimestamp", ""), name))
    return kept | dict(zip((member for member in members if member not in kept), new, strict=False))


def label_selector(selector: Object) -> str:
    terms = [f"{key}={value}" for key, value in selector.get("matchLabels", {}).items()]
    for one in selector.get("matchExpressions", ()):
        terms.append(_OPERATORS[one["operator"]].format(key=one["key"], values=",".join(one.get("values", ()))))
    return ",".join(terms)
