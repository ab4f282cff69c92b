"""Collects Kubernetes' own reasons for what happened to the members' pods during a run, for the report."""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Final

from msgspec import UNSET

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import EVENTS, KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.pods.members import SIGKILL_EXIT_CODE, MemberPod, WorkloadPods, container_exits
from meshkit_chaos.verdict.journal.events import ProblemNoted

_EXIT_REPORT_S: Final = 2
"""How long after its preStop hook a dead pod can still be listed as ready."""
_CHECK_EVERY_S: Final = 1


class PodIncidents:
    """Notices OOM kills, other exits, failed liveness probes, evictions and back-off, in the members' pods."""

    def __init__(self, api: KubeApi, namespace: str, pods: WorkloadPods) -> None:
        self._api, self._namespace, self._pods = api, namespace, pods
        self._notes: dict[tuple[str, str], ProblemNoted] = {}
        self._explained: set[str] = set()
        """The ids of containers and pods whose end needs no report, or has had one."""
        self._own_exits: set[str] = set()
        self._crashes: set[str] = set()
        self._nodes: dict[str, str] = {}
        self._places: dict[str, MemberPod] = {}

    def note(self, where: str, message: str, *, outside: bool = False) -> None:
        at = SystemClock().monotonic_ns() if outside else UNSET
        self._notes.setdefault((where, message), ProblemNoted(where=where, message=message, outside_at=at))

    def note_replacement(self, pod: MemberPod, reason: str, *, at: int, running: bool, broken: bool) -> None:
        """Report that a revert deleted a pod. The system is not to blame if a member was running, or if it lost data.

        ``broken`` means that the container was running, but did not become ready.
        """
        emptied = f" and emptied its volumes {', '.join(pod.temporary_volumes)}" if pod.temporary_volumes else ""
        where, message = f"pod {pod.name}", f"meshkit-chaos replaced it{emptied}, because {reason}"
        event = ProblemNoted(
            where=where, message=message, replaced_at=at if emptied or running else UNSET, erased=bool(emptied)
        )
        self._notes.setdefault((where, message), event)
        if broken or (not pod.ready and self.restart_failed(pod)):
            self.rule_out_pass(pod, "it had not recovered from its exit, and the replacement may have repaired it")
        elif pod.mounts_temporary_volume:
            self.rule_out_pass(pod, "emptying its volumes may have repaired it; use `kill` to test its recovery with its data")

    def rule_out_pass(self, pod: MemberPod, message: str) -> None:
        """Report that the run tested less than planned. For example, a new pod loses stale state that can break a restart."""
        where, now = f"pod {pod.name}", SystemClock().monotonic_ns()
        self._notes.setdefault((where, message), ProblemNoted(where=where, message=message, outside_at=now, replaced_at=now))

    def note_delayed_kill(self, pod: MemberPod) -> None:
        """Report how much longer than after a real crash a killed pod can stay in its Services."""
        where, message, now = f"pod {pod.name}", describe_delayed_kill(pod), SystemClock().monotonic_ns()
        delays = (now, now + (pod.pre_stop_sleep_s + _EXIT_REPORT_S) * 10**9)
        self._notes.setdefault((where, message), ProblemNoted(where=where, message=message, delays=delays))

    def note_frozen_probes(self, pod: MemberPod) -> None:
        """Report the risk of a helper that cannot distinguish a member's processes from those of its probes."""
        if any("exec" in pod.spec.get(probe, ()) for probe in ("livenessProbe", "readinessProbe")):
            self.note(
                f"pod {pod.name}", "the pause may have frozen a running exec probe too, which delays the kubelet's reaction"
            )

    def restart_failed(self, pod: MemberPod) -> bool:
        """Return whether a restarted container's last exit was its own, as opposed to a kill by a fault or by its limit."""
        last = next(reversed(container_exits(pod.status)), None)
        if last is None or not pod.restarts or last.get("containerID") in self._own_exits:
            return False
        return last.get("reason") not in {"OOMKilled", "StartError"} and last["exitCode"] != SIGKILL_EXIT_CODE

    def has_crashed(self, pod: MemberPod, status: KubeObject) -> bool:
        """Return whether a container's status shows an exit during this run that the run did not request."""
        if self._places:  # otherwise, exits from before the run are unknown
            self._check_pod(pod, gone=False)
        return any(end.get("containerID") in self._crashes for end in container_exits(status))

    def find_unexpected_exit(self, pod: MemberPod) -> KubeObject | None:
        """Return the last exit of a member's container, unless the run requested it."""
        last = next(reversed(container_exits(pod.status)), None)
        return last if last is not None and last.get("containerID") not in self._own_exits else None

    def expect_exit(self, pod: MemberPod) -> None:
        """Record that a fault ends a member's container on purpose."""
        self._own_exits.add(pod.status.get("containerID", ""))

    def expect_deletion(self, pod: MemberPod) -> None:
        self._explained.add(pod.uid)

    def expect_moves(self, members: Iterable[str]) -> None:
        """Record that these members get new pods, which may run on any node."""
        self._nodes |= dict.fromkeys(members, "")

    def take(self) -> list[ProblemNoted]:
        """Return the incidents since the last call."""
        for member, pod in self._pods.last.items():
            if member in self._nodes:  # the verification may have been the first to see an exit
                self._check_pod(pod, gone=False)
            if (earlier := self._nodes.pop(member, "")) and pod.node not in {"", earlier}:
                self.note(f"pod {pod.name}", f"it now runs on the node {pod.node} instead of {earlier}")
        notes, self._notes = self._notes, {}
        return list(notes.values())

    async def watch(self) -> None:
        """Collect incidents until this call is cancelled."""
        await asyncio.gather(self._watch_pods(), self._watch_events())

    async def _watch_pods(self) -> None:
        """Check the pods as they were last fetched, which a run does at least once a second."""
        for member, pod in self._pods.last.items():
            self._nodes[member] = pod.node
            self._explained.update(end.get("containerID", "") for status in _statuses(pod) for end in container_exits(status))
        self._pods.grown.clear()
        while True:
            for workload in self._pods.grown:
                self.note(workload, "a rollout or scale-up added a pod, which no fault reached", outside=True)
            current = {pod.uid: pod for pod in self._pods.last.values()}
            self._places |= current
            for uid, pod in self._places.items():
                self._check_pod(pod, gone=uid not in current)
            await asyncio.sleep(_CHECK_EVERY_S / 4)

    def _check_pod(self, pod: MemberPod, *, gone: bool) -> None:
        if pod.uid in self._explained:
            return
        conditions = (one for one in dig(pod.raw, "status.conditions", ()) if one["status"] == "True")
        disruption = next((one for one in conditions if one["type"] == "DisruptionTarget"), None)
        if disruption or gone or pod.terminating:
            self._explained.add(pod.uid)
            how = f"evicted ({disruption.get('reason')}: {disruption.get('message')})" if disruption else "deleted"
            by_kubelet = dig(disruption, "reason") == "TerminationByKubelet" or dig(pod.raw, "status.reason") == "Evicted"
            self.note(f"pod {pod.name}", f"it was {how}, but not by this run", outside=not by_kubelet)
            return
        for status in _statuses(pod):
            where = f"pod {pod.name}, container {status['name']}"
            exits = [end for end in container_exits(status) if end.get("containerID", "") not in self._own_exits]
            for end in (end for end in exits if end.get("containerID", "") not in self._explained):
                self._explained.add(end.get("containerID", ""))
                self._crashes.add(end.get("containerID", ""))
                self.note(where, f"it exited with code {end['exitCode']} ({end.get('reason')})")
            # The kubelet can take ten seconds to report a back-off, which follows a second exit in a row.
            crashed_twice = len(exits) > 1 and exits[0].get("containerID") in self._crashes
            if crashed_twice or (exits and dig(status, "state.waiting.reason") == "CrashLoopBackOff"):
                self.note(where, "the kubelet delayed its restart (CrashLoopBackOff)")

    async def _watch_events(self) -> None:
        """Report restarts by probes, which only events show. Roles from earlier versions may not list events."""
        earlier: set[str] | None = None
        while True:
            with contextlib.suppress(EnvironmentProblem):
                listed = await self._api.get(EVENTS.path(self._namespace), {"fieldSelector": "reason=Killing"})
                events = {event["metadata"]["resourceVersion"]: event for event in dig(listed, "items", ())}
                for event in (event for version, event in events.items() if earlier is not None and version not in earlier):
                    if (pod := self._places.get(dig(event, "involvedObject.uid"))) and " probe" in event.get("message", ""):
                        self.note(f"pod {pod.name}", f"the kubelet reported: {event['message']}")
                earlier = set(events)
            await asyncio.sleep(_CHECK_EVERY_S)


def describe_delayed_kill(pod: MemberPod) -> str:
    return (
        f"holding the container {pod.container} down runs its preStop sleep, so the dead pod stays ready for up to "
        f"{pod.pre_stop_sleep_s}s, which can excuse a miss of that size; use `restart` to measure a real crash"
    )


def _statuses(pod: MemberPod) -> list[KubeObject]:
    """Return the statuses of a pod's containers, and of the init containers that were restarted."""
    restarted = (one for one in dig(pod.raw, "status.initContainerStatuses", ()) if one.get("restartCount"))
    return [*dig(pod.raw, "status.containerStatuses", ()), *restarted]
