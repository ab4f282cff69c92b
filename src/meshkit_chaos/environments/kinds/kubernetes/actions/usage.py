"""Measures from its cgroup's counters whether a member reaches its CPU or memory limit.

The kubelet's own metrics are no substitute: they are up to 20 s old, and the right to read them (``nodes/proxy``) also allows
running commands in every pod of the node.
"""

import asyncio
import contextlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib.resources import files
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, fail_after
from meshkit_chaos.environments.kinds.kubernetes.actions.pause import build_node_pod
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.injector.limit_ranges import create_within_limits
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod

# Parses the cgroup counters that ``meter.sh`` prints, and computes a container's usage between two samples.
#
# A pod's cgroup is limited to the sum of its containers' limits. With one container both limits are equal, and the kernel may
# count a hit on either cgroup, so the counts of both are added. Ephemeral containers share the pod's limit, and can reach it
# too.

_UPTIME: Final = re.compile(r"\d+\.\d+(?= )")
_COUNTER: Final = re.compile(r"(\S+)/([\w.]+):(?:([a-z_]+) )?(\d+)")
_POD_CGROUP: Final = "."
_MEMORY_HIT_COUNTERS: Final = ("max", "memory.failcnt", "memory.memsw.failcnt")
_CPU_PERIOD_S: Final = 0.1
"""The kubelet's default ``cpuCFSQuotaPeriod``."""


@dataclass(frozen=True, slots=True)
class CgroupSample:
    """One sample of a pod's cgroup counters, for cgroup v1 or v2.

    ``at`` is the node's uptime in seconds. ``groups`` holds the counters of each cgroup.
    """

    at: float
    groups: Mapping[str, Mapping[str, int]]

    @classmethod
    def parse(cls, line: str) -> CgroupSample | None:
        """Parse a line of ``meter.sh`` output. Return None if the line is not a sample."""
        if (uptime := _UPTIME.match(line)) is None:
            return None
        groups: dict[str, dict[str, int]] = {}
        for group, file, key, value in _COUNTER.findall(line):
            if "conmon" not in group:  # the cgroup of CRI-O's monitor also has the container's id in its name
                groups.setdefault(group, {})[key or file] = int(value)
        return cls(float(uptime[0]), groups)

    def counters_of(self, container_id: str) -> Mapping[str, int]:
        """Return a container's counters. Empty if it has no cgroup, such as between a crash and the restart."""
        return next((counters for name, counters in self.groups.items() if container_id and container_id in name), {})

    def cpu_seconds(self, container_id: str) -> float:
        """Return the total CPU time that a container has used, in seconds."""
        return _cpu_seconds(self.counters_of(container_id))

    def working_set(self, container_id: str) -> int:
        """Return a container's memory use in bytes without idle cache, as metrics-server reports it."""
        return self.memory_usage(container_id) - self.counters_of(container_id).get("inactive_file", 0)

    def memory_usage(self, container_id: str) -> int:
        """Return a container's memory use in bytes, including the page cache."""
        counters = self.counters_of(container_id)
        return counters.get("memory.current", counters.get("memory.usage_in_bytes", 0))

    def memory_hits_since(self, first: CgroupSample, container_id: str) -> int:
        """Return how many allocations of a container have reached its limit since the ``first`` sample."""
        return sum(group.get(key, 0) for group in self._increases(first, container_id) for key in _MEMORY_HIT_COUNTERS)

    def throttled_periods_since(self, first: CgroupSample, container_id: str, *, limit: float) -> int:
        """Return in how many periods since the ``first`` sample a container reached its ``limit``, which is in CPUs.

        The pod's count is reduced by the number of periods in which its other containers could have used half of the quota.
        """
        own, pod = self._increases(first, container_id)
        others_s = max(0.0, _cpu_seconds(pod) - _cpu_seconds(own))
        by_others = int(others_s / (limit * _CPU_PERIOD_S / 2)) if limit else 0
        return own.get("nr_throttled", 0) + max(0, pod.get("nr_throttled", 0) - by_others)

    def _increases(self, first: CgroupSample, container_id: str) -> list[dict[str, int]]:
        """Return how much the counters of a container, and of its pod, have grown since the ``first`` sample."""
        pairs = (
            (first.counters_of(container_id), self.counters_of(container_id)),
            (first.groups.get(_POD_CGROUP, {}), self.groups.get(_POD_CGROUP, {})),
        )
        return [{key: max(0, value - before.get(key, 0)) for key, value in after.items()} for before, after in pairs]


def _cpu_seconds(counters: Mapping[str, int]) -> float:
    return counters.get("cpuacct.usage", counters.get("usage_usec", 0) * 1000) / 1e9


METER: Final = "meter"
METER_SCRIPT: Final = files(__package__).joinpath("meter.sh").read_text(encoding="utf-8")
HOST_CGROUP_DIR: Final = "/sys/fs/cgroup"
CGROUP_MOUNT_PATH: Final = "/host/cgroup"
NOBODY_UID: Final = 65534
NO_IMAGE_MESSAGE: Final = 'a helper pod reads the counters: add `pause_helper: {image: "busybox:1.37"}` to the environment file'
_POLL_EVERY_S: Final = 0.2
_SAMPLE_TIMEOUT_S: Final = 3


def build_meter_pod(metadata: KubeObject, *, image: str, node: str, pod_uid: str) -> KubeObject:
    """Return the manifest of an unprivileged pod that prints another pod's cgroup counters on the same node."""
    pattern = pod_uid.replace("-", "?")  # the systemd driver writes underscores
    container = {
        "name": METER,
        "image": image,
        "command": ["sh", "-c", METER_SCRIPT, "meter.sh", pattern],
        "volumeMounts": [{"name": "cgroups", "mountPath": CGROUP_MOUNT_PATH, "readOnly": True}],
    }
    volumes = [{"name": "cgroups", "hostPath": {"path": HOST_CGROUP_DIR, "type": "Directory"}}]
    return build_node_pod(metadata, container, node=node, user=NOBODY_UID, volumes=volumes, terminationGracePeriodSeconds=0)


def is_meter_pod(pod: KubeObject) -> bool:
    """Return whether a pod is a helper that reads cgroup counters."""
    return bool(MemberPod(pod, METER).spec)


@dataclass(slots=True)
class MeteredSpan:
    """The first and the latest sample of a pod's cgroup counters since a CPU or memory limit was set."""

    first: CgroupSample | None = None
    last: CgroupSample | None = None

    def add(self, sample: CgroupSample) -> None:
        """Record a sample of cgroup counters.

        The first sample to arrive may be older than the resource limit, so counting starts with the next.
        """
        if self.first is None and self.last is not None and sample.at > self.last.at:
            self.first = sample
        self.last = sample


@dataclass(slots=True, kw_only=True)
class PodMeter:
    """The cgroup measurements of one member's pod.

    ``spans`` is keyed by resource. ``problem`` explains why there are no current samples.
    """

    uid: str
    latest: CgroupSample | None = None
    problem: str = ""
    spans: dict[str, MeteredSpan] = field(default_factory=dict)


class PodMeters:
    """Runs one helper pod that reads cgroup counters for each member whose CPU or memory is limited by a fault.

    Samples are fetched in the background, so a slow kubelet delays nothing else.
    """

    def __init__(self, scope: ActionContext) -> None:
        self._scope = scope
        self._path = PODS.path(scope.mesh.helper_namespace)
        self._meters: dict[str, PodMeter] = {}
        self._polling: dict[str, asyncio.Task[None]] = {}

    def meter_for(self, member: str, uid: str) -> PodMeter:
        """Return the cgroup measurements of a member's pod, or empty ones if this process did not set its resource limit."""
        meter = self._meters.get(member)
        return meter if meter is not None and meter.uid == uid else PodMeter(uid=uid, problem="another process set the limit")

    async def start(self, member: str, pod: MemberPod) -> PodMeter:
        """Start a helper pod that reads a member's cgroup counters, and return the object that collects its samples.

        A helper that cannot run does not prevent the fault. The returned meter then only has a ``problem``.
        """
        if member in self._meters and self._meters[member].uid == pod.uid:
            return self._meters[member]
        await self.stop(member)
        meter = PodMeter(uid=pod.uid)
        try:
            name = await self._create_helper(member, pod)
            meter.latest = await self._wait_for_first_sample(name, pod)
        except EnvironmentProblem as error:
            meter.problem = error.with_hint
        else:
            self._polling[member] = asyncio.create_task(self._poll(name, meter))
        self._meters[member] = meter
        return meter

    async def stop(self, member: str = "") -> None:
        """Delete the helper pod that measures one member's resource usage, and wait until it is gone.

        Without a member, the measuring helper pods of every run in the namespace are deleted.
        """
        await self.stop_polling(member)
        for name in await self._list_helper_names(member):
            await self._scope.api.delete(f"{self._path}/{name}")
        async with fail_after(self._scope.action_timeout, "the helper pods that measure limits were not deleted"):
            while await self._list_helper_names(member):  # noqa: ASYNC110  # the role for metering may list pods, but not watch them
                await asyncio.sleep(_POLL_EVERY_S)

    async def _list_helper_names(self, member: str) -> list[str]:
        return [
            name_of(pod)
            for pod in await self._scope.api.items(self._path, self._scope.fault_selector(member))
            if is_meter_pod(pod)
        ]

    async def stop_polling(self, member: str = "") -> None:
        """Stop fetching cgroup samples for one member or all, without sending a request to the cluster."""
        self._meters = {name: meter for name, meter in self._meters.items() if member not in {"", name}}
        tasks = [self._polling.pop(name) for name in list(self._polling) if member in {"", name}]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _create_helper(self, member: str, pod: MemberPod) -> str:
        """Create the measuring helper pod on a member's node, and return its name."""
        if not (image := self._scope.mesh.node_helper_image):
            raise EnvironmentProblem(NO_IMAGE_MESSAGE)
        metadata, node = self._scope.helper_metadata(METER, member), dig(pod.raw, "spec.nodeName", "")
        if not pod.running:
            raise EnvironmentProblem(f"the effect of the limit cannot be measured, because {member} was not running")
        manifest = build_meter_pod(metadata, image=image, node=node, pod_uid=pod.uid)
        return name_of(await create_within_limits(self._scope.api, self._path, manifest))

    async def _wait_for_first_sample(self, name: str, pod: MemberPod) -> CgroupSample:
        helper = MemberPod({"metadata": {"name": name}}, METER)
        async with fail_after(self._scope.action_timeout, "the helper pod did not start", lambda: helper.not_ready_reason):
            while (sample := await self._fetch_sample(name)) is None:
                helper = MemberPod(await self._scope.api.get(f"{self._path}/{name}"), METER)
                if dig(helper.raw, "status.phase") == "Failed":
                    raise EnvironmentProblem(
                        f"the helper pod failed: {dig(helper.raw, 'status.message', helper.not_ready_reason)}"
                    )
                await asyncio.sleep(_POLL_EVERY_S)
        if not sample.counters_of(pod.container_id):
            raise EnvironmentProblem(f"the container of pod {pod.name} has no cgroup of its own, as in a sandboxed runtime")
        return sample

    async def _fetch_sample(self, name: str) -> CgroupSample | None:
        """Return the latest cgroup sample from the log of the named helper pod, or None if there is none yet.

        Raises EnvironmentProblem if the pod printed an error.
        """
        log = await self._scope.api.log(f"{self._path}/{name}", {"container": METER, "tailLines": "1"})
        line = log.decode(errors="replace").strip()
        if (sample := CgroupSample.parse(line)) is None and line:
            raise EnvironmentProblem(f"the helper pod {name} reported: {line}")
        return sample

    async def _poll(self, name: str, meter: PodMeter) -> None:
        """Keep updating ``meter`` with the cgroup samples of the named helper pod, and record an error if they stop."""
        while True:
            try:
                async with asyncio.timeout(_SAMPLE_TIMEOUT_S):
                    await self._wait_for_new_sample(name, meter)
            except TimeoutError:
                meter.problem = f"the helper pod {name} delivered no sample for {_SAMPLE_TIMEOUT_S} s"

    async def _wait_for_new_sample(self, name: str, meter: PodMeter) -> None:
        while True:
            await asyncio.sleep(_POLL_EVERY_S)
            spans = list(meter.spans.values())  # a span that starts during the request must not get its sample
            with contextlib.suppress(EnvironmentProblem):
                if (sample := await self._fetch_sample(name)) is not None and sample != meter.latest:
                    meter.latest, meter.problem = sample, ""
                    for span in spans:
                        span.add(sample)
                    return
