"""Measures whether a member reaches its CPU or memory limit, with a helper pod on its node that runs ``meter.sh``.

The kubelet's own metrics are no substitute: they are up to 20 s old, and the right to read them (``nodes/proxy``) also allows
running commands in every pod of the node.
"""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass, field
from importlib.resources import files
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.action_context import ActionContext, fail_after
from meshkit_chaos.environments.kinds.kubernetes.actions.cgroup_counters import CgroupSample
from meshkit_chaos.environments.kinds.kubernetes.actions.pause import build_node_pod
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import PODS, KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.injector.limit_ranges import create_within_limits
from meshkit_chaos.environments.kinds.kubernetes.member_pods import MemberPod
from meshkit_chaos.errors import EnvironmentProblem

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
