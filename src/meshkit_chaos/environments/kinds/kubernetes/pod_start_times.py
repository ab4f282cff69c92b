"""Estimates when a member's pod restarted, which is when its first container or init container started."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import dig
from meshkit_chaos.environments.kinds.kubernetes.member_pods import MemberPod, container_exits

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
