"""Maps pods to members, and derives a member's state from its pod's status.

A member is a slot of a workload. A StatefulSet names its pods after their slots. In a Deployment, a pod keeps the slot that it
was first seen in, and a new pod takes a slot that has become free.
"""

import contextlib
import hashlib
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, WORKLOADS, KubeObject, dig, name_of
from meshkit_chaos.faults import MemberState
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings, MemberGroup
from meshkit_chaos.verdict.journal.samples import OverlappingPod

DOWN: Final = MemberState(up=False, paused=False)
HELD_SUFFIX: Final = "#held-by-meshkit-chaos"
"""Makes an image name invalid, so that the kubelet neither starts the container nor contacts a registry."""
_SIGTERM_EXIT_CODE: Final = 143
SIGKILL_EXIT_CODE: Final = 137
_SLOTS_FILE: Final = "slots.json"
_REDIRECT: Final[ContextVar[OverlappingPod | None]] = ContextVar("redirect", default=None)
_OPERATORS: Final = {
    "In": "{key} in ({values})",
    "NotIn": "{key} notin ({values})",
    "Exists": "{key}",
    "DoesNotExist": "!{key}",
}


@dataclass(frozen=True, slots=True)
class MemberPod:
    """A pod object from the API server, and the name of the container that is the member."""

    raw: KubeObject
    container: str

    @property
    def name(self) -> str:
        return name_of(self.raw)

    @property
    def uid(self) -> str:
        return str(self.raw["metadata"]["uid"])

    @property
    def address(self) -> str:
        """The pod's IP address, or "" if it has none yet."""
        return str(dig(self.raw, "status.podIP", ""))

    @property
    def addresses(self) -> tuple[str, ...]:
        """The pod's IPv4 and IPv6 addresses."""
        return tuple(entry["ip"] for entry in dig(self.raw, "status.podIPs", ()))

    @property
    def path(self) -> str:
        return PODS.path(self.raw["metadata"]["namespace"], self.name)

    @property
    def node(self) -> str:
        """The name of the pod's node, or "" if the pod has not been scheduled."""
        return str(dig(self.raw, "spec.nodeName", ""))

    @property
    def terminating(self) -> bool:
        return bool(dig(self.raw, "metadata.deletionTimestamp"))

    @property
    def has_network(self) -> bool:
        """Whether the pod has an address and can get a helper, even if its containers are down."""
        return bool(self.address) and not self.terminating and dig(self.raw, "status.phase") in {"Pending", "Running"}

    @property
    def held(self) -> bool:
        """Whether a fault keeps the member's container from starting."""
        return str(self.spec.get("image", "")).endswith(HELD_SUFFIX)

    @property
    def image(self) -> str:
        return str(self.spec["image"]).removesuffix(HELD_SUFFIX)

    @property
    def image_digest(self) -> str:
        """The digest of the container's image, or an empty string until the container has been created."""
        return str((self.failed_migration_status or self.status).get("imageID", "")).rpartition(":")[2]

    @property
    def restarts(self) -> int:
        return int(self.status.get("restartCount", 0))

    @property
    def pre_stop_sleep_s(self) -> int:
        """The length of a ``preStop`` hook of the type ``sleep``, which the kubelet runs even if the container is dead."""
        return int(dig(self.spec, "lifecycle.preStop.sleep.seconds", 0))

    @property
    def temporary_volumes(self) -> list[str]:
        """The volumes whose data survives a restart of the container, but not a replacement of the pod."""
        return [one["name"] for one in dig(self.raw, "spec.volumes", ()) if "emptyDir" in one or "ephemeral" in one]

    @property
    def mounts_temporary_volume(self) -> bool:
        """Whether the member's container would find other data in a new pod than after a restart."""
        return any(mount["name"] in self.temporary_volumes for mount in self.spec.get("volumeMounts", ()))

    @property
    def spec(self) -> KubeObject:
        """The spec of the member's container."""
        return self._container_entry("spec.containers")

    @property
    def status(self) -> KubeObject:
        """The status of the member's container."""
        return self._container_entry("status.containerStatuses")

    @property
    def pending_init_status(self) -> KubeObject:
        """The status of the init container for which the member is waiting, if there is one."""
        statuses = dig(self.raw, "status.initContainerStatuses", ())
        is_waiting = dig(self.status, "state.waiting.reason") == "PodInitializing"
        return next((one for one in statuses if is_waiting and not one.get("ready")), {})

    @property
    def failed_migration_status(self) -> KubeObject:
        """The status of a pending init container that has the member's image and has exited with an error, if there is one."""
        status = self.pending_init_status
        own = {one["name"] for one in dig(self.raw, "spec.initContainers", ()) if one["image"] == self.image}
        return status if status.get("name") in own and dig(status, "lastState.terminated.exitCode") else {}

    @property
    def long_running_statuses(self) -> list[KubeObject]:
        """The statuses of all the pod's containers and native sidecars."""
        sidecars = {one["name"] for one in dig(self.raw, "spec.initContainers", ()) if one.get("restartPolicy") == "Always"}
        of_sidecars = (one for one in dig(self.raw, "status.initContainerStatuses", ()) if one["name"] in sidecars)
        return [*dig(self.raw, "status.containerStatuses", ()), *of_sidecars]

    def _container_entry(self, path: str) -> KubeObject:
        """Return the entry for the member's container from the list at this dotted path in the pod."""
        return next((one for one in dig(self.raw, path, ()) if one["name"] == self.container), {})

    @property
    def container_id(self) -> str:
        return str(self.status.get("containerID", "")).rpartition("//")[2]

    @property
    def identity(self) -> str:
        """The pod's uid and the container's id, a value that changes when the pod is replaced or its process restarts."""
        return f"pod {self.uid} container {self.container_id[:12]}"

    @property
    def running(self) -> bool:
        """Whether the member's container is running, not counting the pause image that Chaos Mesh uses to keep it down."""
        is_pause_image = str(self.status.get("image", "")).rpartition("/")[2].partition("@")[0].partition(":")[0] == "pause"
        return "running" in self.status.get("state", {}) and not is_pause_image

    @property
    def ready(self) -> bool:
        return self.running and bool(self.status.get("ready")) and not self.terminating

    @property
    def all_ready(self) -> bool:
        return any((one["type"], one["status"]) == ("Ready", "True") for one in dig(self.raw, "status.conditions", ()))

    @property
    def ready_containers(self) -> set[str]:
        """The names of the pod's containers and sidecars that are running and pass their readiness probes."""
        statuses = (*dig(self.raw, "status.initContainerStatuses", ()), *dig(self.raw, "status.containerStatuses", ()))
        return {one["name"] for one in statuses if one.get("ready") and "running" in one["state"] and not self.terminating}

    @property
    def not_ready_reason(self) -> str:
        """The reason why the pod is not ready, as ``kubectl describe`` would show it."""
        unmet = [condition for condition in dig(self.raw, "status.conditions", ()) if condition["status"] != "True"]
        status = self.pending_init_status or self.status
        cause = dig(status, "state.waiting") or dig(status, "state.terminated") or (unmet[0] if unmet else {})
        place = f"init container {status['name']}" if self.pending_init_status else ""
        text = ": ".join(filter(None, (place, cause.get("reason"), cause.get("message"))))
        if "waiting" in status.get("state", {}) and (last := dig(status, "lastState.terminated")):
            text += f" (last exit: {last.get('reason')}, code {last['exitCode']})"
        return f"pod {self.name}: {text or dig(self.raw, 'status.phase', 'Pending')}"

    @property
    def state(self) -> MemberState:
        """The member's state according to the pod: whether it is up, its identity, and its image and configuration digests."""
        if not self.running:
            return DOWN
        started_with = json.dumps([self.spec.get(key) for key in ("command", "args", "env", "envFrom")], sort_keys=True)
        return MemberState(
            up=True,
            paused=False,
            identity=self.identity,
            binary_digest=self.image_digest,
            configuration_digest=hashlib.sha256(started_with.encode()).hexdigest(),
        )


class WorkloadPods:
    """The pods of an environment's StatefulSets and Deployments, by member name.

    For a Deployment, the assignment of pods to members is saved in ``folder``, so that the watchdog process sees the same one.
    """

    def __init__(self, api: KubeApi, mesh: KubernetesSettings, *, folder: Path | None) -> None:
        self.last: dict[str, MemberPod] = {}
        self.members = tuple(member for group in mesh.groups for member in group.members)
        self.seen_running: dict[str, int] = {}
        """When each pod was first seen running, by uid. A Deployment's new pod can run long before it becomes a member."""
        self.grown: set[str] = set()
        """The workloads that were seen with more pods than members."""
        self.rolling_out: set[str] = set()
        """The workloads whose additional pods come from the run's own rollout."""
        self._overlaps: dict[OverlappingPod, MemberPod] = {}
        self._current_overlaps: dict[str, list[OverlappingPod]] = {}
        self._former_slots: dict[str, str] = {}
        self._api, self._mesh = api, mesh
        self._file = folder / _SLOTS_FILE if folder is not None else None
        self._workloads: dict[str, KubeObject] = {}
        self._slots: dict[str, str] = {}
        with contextlib.suppress(OSError, ValueError):
            self._slots = json.loads(self._file.read_bytes()) if self._file is not None else {}

    @property
    def overlapping(self) -> tuple[OverlappingPod, ...]:
        """The pods of Deployments that run beside the member that they replace, or that has replaced them."""
        return tuple(pod for pods in self._current_overlaps.values() for pod in pods)

    def addressed(self, member: str) -> MemberPod | None:
        """Return the pod that the current task's requests to a member go to."""
        other = _REDIRECT.get()
        return self._overlaps[other] if other is not None and other.member == member else self.last.get(member)

    async def fetch_workload(self, group: MemberGroup | None = None) -> KubeObject | None:
        """Fetch a StatefulSet or Deployment, by default the first one. Return None if it does not exist."""
        group = group or self._mesh.groups[0]
        found = await self._api.find(WORKLOADS[group.kind].path(self._mesh.namespace, group.workload))
        if found is not None:
            self._workloads[group.label] = found
        return found

    def describe_missing(self, group: MemberGroup) -> str:
        """Return the error message for a StatefulSet or Deployment that does not exist."""
        return f"there is no {group.label} in namespace {self._mesh.namespace} of {self._api.connection.context.cluster.server}"

    async def fetch_pods(self) -> dict[str, MemberPod]:
        """Fetch the current pod of each member from the Kubernetes API. Members without a pod are left out."""
        for group in {group.label: group for group in self._mesh.groups}.values():
            if selector := await self._selector_of(group):
                self._assign_to_members(group, await self._api.items(PODS.path(self._mesh.namespace), selector))
            elif self._mesh.deploy is None:
                raise EnvironmentProblem(self.describe_missing(group))
        return self.last

    async def list_workload_pods(self, group: MemberGroup) -> list[MemberPod]:
        """Fetch all pods of a workload, including those that are no member yet or any more."""
        listed = await self._api.items(PODS.path(self._mesh.namespace), await self._selector_of(group))
        self._assign_to_members(group, listed)
        container = group.container or default_container(self._workloads[group.label])
        return [MemberPod(pod, container) for pod in listed if _is_owner(group, pod)]

    async def fetch_pod(self, member: str) -> MemberPod | None:
        """Fetch a member's current pod. All pods are listed only if another one may have taken its place."""
        known = self.last.get(member)
        if known and (raw := await self._api.find(known.path)) and (pod := MemberPod(raw, known.container)).ready:
            return pod
        return (await self.fetch_pods()).get(member)

    async def require_pod(self, member: str) -> MemberPod:
        """Fetch a member's current pod. Raises EnvironmentProblem if it has none."""
        if (pod := (await self.fetch_pods()).get(member)) is None:
            raise EnvironmentProblem(f"{member} has no pod in namespace {self._mesh.namespace}")
        return pod

    async def until(self, member: str, predicate: Callable[[MemberPod | None], bool]) -> None:
        """Watch a member's pod until the predicate is true. The predicate gets None if the member has no pod."""
        group = self._mesh.group_of(member)
        if not (selector := await self._selector_of(group)):
            raise EnvironmentProblem(self.describe_missing(group))
        await self._api.until(
            PODS.path(self._mesh.namespace),
            {"labelSelector": selector},
            lambda pods: predicate(self._assign_to_members(group, pods).get(member)),
        )

    async def _selector_of(self, group: MemberGroup) -> str:
        workload = self._workloads.get(group.label) or await self.fetch_workload(group)
        return format_label_selector(workload["spec"]["selector"]) if workload is not None else ""

    def _assign_to_members(self, group: MemberGroup, listed: list[KubeObject]) -> dict[str, MemberPod]:
        """Map the pods of one workload to members, and return ``last`` with the result."""
        pods = {name_of(pod): MemberPod(pod, "") for pod in listed if _is_owner(group, pod)}
        groups = [one for one in self._mesh.groups if one.label == group.label]
        slots = groups[0].members
        if group.kind == "statefulset":
            names = {slot: f"{group.workload}-{number}" for number, slot in enumerate(slots)}
        else:
            names = assign_slots(slots, self._slots, pods)
            self._save_slots({slot: name for slot, name in self._slots.items() if slot not in slots} | names)
            self._track_overlaps(groups, names, pods)
        for pod in (pod for pod in pods.values() if dig(pod.raw, "status.phase") == "Running"):
            self.seen_running.setdefault(pod.uid, SystemClock().monotonic_ns())
        if sum(pod.has_network for pod in pods.values()) > len(slots) and group.label not in self.rolling_out:
            self.grown.add(group.label)
        found = {member: pod for member, pod in self.last.items() if not any(member in one.members for one in groups)}
        for one in groups:
            container = one.container or default_container(self._workloads[group.label])
            for member, slot in zip(one.members, slots, strict=True):
                if names.get(slot) in pods:
                    found[member] = MemberPod(pods[names[slot]].raw, container)
        self.last = {member: found[member] for member in self.members if member in found}
        return self.last

    def _track_overlaps(self, groups: Sequence[MemberGroup], names: Mapping[str, str], pods: Mapping[str, MemberPod]) -> None:
        """Pair each unassigned pod of a Deployment with the slot that it had, or with one whose pod is terminating."""
        self._former_slots |= {name: slot for slot, name in names.items()}
        others = sorted(pods.keys() - names.values())
        leaving = (slot for slot, name in names.items() if pods[name].terminating)
        alive = (name for name in others if dig(pods[name].raw, "status.phase") not in {"Failed", "Succeeded"})
        slots = dict(zip((name for name in alive if not pods[name].terminating), leaving, strict=False))
        slots |= {name: self._former_slots[name] for name in others if name in self._former_slots}
        found = {}
        for group in groups:
            members = dict(zip(groups[0].members, group.members, strict=True))
            for name, slot in slots.items():
                pod = MemberPod(pods[name].raw, group.container or default_container(self._workloads[group.label]))
                if pod.running or name not in self._former_slots:
                    outgoing, current = name in self._former_slots, names.get(slot, "")
                    found[OverlappingPod(name=name, member=members[slot], member_pod=current, outgoing=outgoing)] = pod
        self._overlaps |= found  # a request may still be about to start for an earlier one
        self._current_overlaps[groups[0].label] = list(found)

    def _save_slots(self, slots: dict[str, str]) -> None:
        """Remember which pod name belongs to each member, and save that assignment to disk if it changed."""
        if slots != self._slots and self._file is not None:
            with contextlib.suppress(OSError):  # faults are labelled by member, so a revert works without it
                self._file.write_text(json.dumps(slots), encoding="utf-8")
        self._slots = slots


@contextlib.contextmanager
def redirect_requests(pod: OverlappingPod) -> Iterator[None]:
    """Send the current task's requests for a member to its second pod. The host name stays, so certificates still match."""
    token = _REDIRECT.set(pod)
    try:
        yield
    finally:
        _REDIRECT.reset(token)


def last_exit_was_a_crash(status: KubeObject) -> bool:
    """Return whether a container last exited in a way that no fault's signal explains."""
    return any(
        end.get("reason") == "OOMKilled"
        or (end.get("reason") != "StartError" and end["exitCode"] not in {0, SIGKILL_EXIT_CODE, _SIGTERM_EXIT_CODE})
        for end in container_exits(status)[-1:]
    )


def container_exits(status: KubeObject) -> list[KubeObject]:
    """Return the exits that a container's status records, oldest first."""
    return [end for when in ("lastState", "state") if (end := dig(status, f"{when}.terminated"))]


def default_container(workload: KubeObject) -> str:
    """Return the name of the container that ``kubectl logs`` shows for the pods of a workload."""
    template = workload["spec"]["template"]
    default = dig(template, "metadata.annotations", {}).get("kubectl.kubernetes.io/default-container")
    return str(default or template["spec"]["containers"][0]["name"])


def _is_owner(group: MemberGroup, pod: KubeObject) -> bool:
    """Return whether a workload owns a pod. Labels are not enough, because a backup job or a canary may share them."""
    owner = ("StatefulSet", group.workload)
    if group.kind == "deployment":
        owner = ("ReplicaSet", f"{group.workload}-{dig(pod, 'metadata.labels.pod-template-hash')}")
    return any((reference["kind"], reference["name"]) == owner for reference in dig(pod, "metadata.ownerReferences", ()))


def assign_slots(members: Sequence[str], before: Mapping[str, str], pods: Mapping[str, MemberPod]) -> dict[str, str]:
    """Assign the pods of a Deployment to members, and return the pod name for each member.

    A member keeps its pod from ``before`` while that pod is alive. Members without a pod get the oldest unassigned pods.
    A terminating pod gives way as soon as its replacement is ready, because clients then use the replacement.
    """
    alive = {name: pod.raw for name, pod in pods.items() if dig(pod.raw, "status.phase") not in {"Failed", "Succeeded"}}
    kept = {member: name for member, name in before.items() if name in alive and member in members}
    new = [name for name, pod in alive.items() if name not in kept.values() and not dig(pod, "metadata.deletionTimestamp")]
    new.sort(key=lambda name: (dig(alive[name], "metadata.creationTimestamp", ""), name))
    free = [member for member in members if member not in kept]
    leaving = [member for member, name in kept.items() if pods[name].terminating]
    ready = [name for name in new[len(free) :] if pods[name].all_ready]
    return kept | dict(zip(free, new, strict=False)) | dict(zip(leaving, ready, strict=False))


def format_label_selector(selector: KubeObject) -> str:
    """Convert a workload's ``selector`` object to the string form of a label selector."""
    terms = [f"{key}={value}" for key, value in selector.get("matchLabels", {}).items()]
    for expression in selector.get("matchExpressions", ()):
        terms.append(
            _OPERATORS[expression["operator"]].format(key=expression["key"], values=",".join(expression.get("values", ())))
        )
    return ",".join(terms)
