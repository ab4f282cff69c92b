"""When a member's pod restarted, and how long its readiness lags behind the member."""

import asyncio
import sys
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import EVENTS, KubeObject, dig, parse_timestamp
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod, WorkloadPods, container_exits
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo.probe import ReadyCheck

_SECOND: Final = 10**9
_MAX_REPORT_DELAY_NS: Final = 3 * _SECOND
"""A kubelet reports a start within about two seconds."""


class PodStartTimes:
    """Tracks when member pods restarted after a kill or stop.

    Each member's start time lies between its entries in ``earliest`` and ``latest``, in monotonic nanoseconds.
    """

    def __init__(self, clock: Clock) -> None:
        self.earliest: dict[str, int] = {}
        self.latest: dict[str, int] = {}
        self._clock = clock
        self._stopped_pod_uids: dict[str, str] = {}
        self._stopping_since: dict[str, int] = {}
        self._earlier_containers: dict[str, set[str]] = {}

    def record_stopping(self, member: str, pod: MemberPod | None) -> None:
        """Record that a member is about to be killed or stopped."""
        self._stopped_pod_uids[member] = pod.uid if pod is not None else ""
        self._earlier_containers[member] = _container_ids(pod) if pod is not None else set()
        self._stopping_since[member] = self._clock.monotonic_ns()

    def record_replacing(self, member: str, pod: MemberPod) -> None:
        """Record that a revert is about to delete a member's pod.

        A running member has already begun to recover, so the new pod's start is no lower bound for the start of its recovery.
        """
        self.record_stopping(member, pod)
        if pod.running:
            del self._stopping_since[member]

    def expect_start(self, member: str, pod: MemberPod | None = None) -> None:
        """Clear a member's previous start time, because the member is about to be started."""
        self.earliest.pop(member, None)
        self.latest.pop(member, None)
        if pod is not None and pod.held:  # it may have restarted once before the hold took effect
            self._earlier_containers.setdefault(member, set()).update(_container_ids(pod))

    def check_started(self, member: str, pod: MemberPod | None, *, seen_running: Mapping[str, int] | None = None) -> bool:
        """Return whether the pod shows that the member has started, and record the start time if so.

        In a pod that was not replaced, only the member's own container counts. ``seen_running`` bounds a new pod's start.
        """
        if pod is None:
            return False
        containers = [pod.status] if pod.running else []
        if replaced := self._stopped_pod_uids.get(member, pod.uid) != pod.uid:
            containers = [*dig(pod.raw, "status.initContainerStatuses", ()), *dig(pod.raw, "status.containerStatuses", ())]
        states = [entry.get("state", {}) for entry in containers]
        states += [entry.get("lastState", {}) for entry in containers] if replaced else []
        started = [state[name] for state in states for name in ("running", "terminated") if name in state]
        if (earlier := self._earlier_containers.get(member)) is not None:  # a container may crash before it is seen running
            started += [end for end in container_exits(pod.status) if end.get("containerID", "") not in earlier]
        if not started:
            return False
        self._earlier_containers.pop(member, None)
        now = self.latest[member] = self._clock.monotonic_ns()
        stamps = [datetime.fromisoformat(entry["startedAt"]).timestamp() for entry in started if entry.get("startedAt")]
        if stamps and member in self._stopping_since:
            by_node = round(min(stamps)) * _SECOND - self._clock.wall_ns() + now
            # `startedAt` is rounded down to seconds. If it lies in the future, the node's clock is ahead.
            self.earliest[member] = max(by_node if by_node <= now else now - _MAX_REPORT_DELAY_NS, self._stopping_since[member])
            if replaced and self.earliest[member] <= (seen := (seen_running or {}).get(pod.uid, now)):
                self.latest[member] = seen
        return True


def _container_ids(pod: MemberPod) -> set[str]:
    return {"", *(one.get("containerID", "") for one in (pod.status, *container_exits(pod.status)))}


_EVENT_DELAY_S: Final = 3
"""The time for an event to arrive, and for the rounding of its timestamp to seconds."""
_POLL_INTERVAL_S: Final = 1


def readiness_probes(pod: KubeObject) -> dict[str, KubeObject]:
    """Return the readiness probes of a pod's containers and sidecars, by container name."""
    specs = (*pod["spec"]["containers"], *pod["spec"].get("initContainers", ()))
    return {spec["name"]: spec["readinessProbe"] for spec in specs if "readinessProbe" in spec}


def readiness_lag_s(probes: Iterable[KubeObject]) -> int:
    """Return how long one of these probes can fail before its pod is unready."""
    return max((probe.get("failureThreshold", 3) * _interval_s(probe) for probe in probes), default=0)


def _interval_s(probe: KubeObject) -> int:
    return int(max(probe.get("periodSeconds", 10), probe.get("timeoutSeconds", 1)))


def _longest_lag_s(pods: Mapping[str, MemberPod]) -> int:
    return readiness_lag_s(probe for pod in pods.values() for probe in readiness_probes(pod.raw).values())


def warn_about_readiness_lag(scenario: Scenario, pods: Mapping[str, MemberPod]) -> Iterator[str]:
    """Yield a warning if a scenario's time limits rest on the Ready status alone, and do not allow for its lag."""
    lagging = {one.name for one in scenario.indicators if one.probe and isinstance(one.probe.check, ReadyCheck)}
    timed = [(one, one.within) for one in scenario.objectives if one.within is not None and not one.on_workload]
    if (lag_s := _longest_lag_s(pods)) and all(one.indicator in lagging for one, _ in timed):
        yield from (
            f"{scenario.id}: a pod stays Ready for up to {lag_s}s after its probe begins to fail, so {one.id} may miss an "
            f"outage; set `onset_within: {within.seconds + lag_s:g}s`, or probe the members directly"
            for one, within in timed
            if one.onset_within is None and one.settle.seconds < lag_s
        )


async def wait_for_failing_probes(api: KubeApi, namespace: str, pods: WorkloadPods) -> None:
    """Wait until no Ready container has a failing readiness probe. Raises EnvironmentProblem or TimeoutError."""
    if (lag_s := _longest_lag_s(pods.last)) and (failing := await _find_failing_pods(api, namespace, pods)):
        sys.stderr.write(f"waiting for the next readiness probes of {', '.join(sorted(failing))}\n")
        async with asyncio.timeout(lag_s + _EVENT_DELAY_S):
            while await _find_failing_pods(api, namespace, pods):  # noqa: ASYNC110  # a probe that passes causes no event
                await asyncio.sleep(_POLL_INTERVAL_S)


async def _find_failing_pods(api: KubeApi, namespace: str, pods: WorkloadPods) -> set[str]:
    """Return the pods in which a container is ready, although its last readiness probe may have failed."""
    events = dig(await api.get(EVENTS.path(namespace), {"fieldSelector": "reason=Unhealthy"}), "items", ())
    by_uid, failing = {pod.uid: pod for pod in (await pods.fetch_pods()).values()}, set()
    for event in (one for one in events if one.get("lastTimestamp") and "Readiness probe" in one.get("message", "")):
        container = dig(event, "involvedObject.fieldPath", "").partition("{")[2].removesuffix("}")
        if (pod := by_uid.get(dig(event, "involvedObject.uid"))) and container in pod.ready_containers:
            probe, failed_at = readiness_probes(pod.raw).get(container, {}), parse_timestamp(event["lastTimestamp"])
            if failed_at > max(_ready_since(pod), api.now() - _interval_s(probe) - _EVENT_DELAY_S):
                failing.add(pod.name)
    return failing


def _ready_since(pod: MemberPod) -> float:
    conditions = (one for one in dig(pod.raw, "status.conditions", ()) if (one["type"], one["status"]) == ("Ready", "True"))
    return max((parse_timestamp(one["lastTransitionTime"]) for one in conditions), default=0)
