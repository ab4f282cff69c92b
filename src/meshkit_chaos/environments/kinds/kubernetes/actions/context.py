"""The shared context of actions on pods: the namespace, its pods, its Lease, and the labels that identify faults."""

import asyncio
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.lease import NamespaceLease
from meshkit_chaos.environments.kinds.kubernetes.pods.incidents import PodIncidents
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod, WorkloadPods
from meshkit_chaos.environments.kinds.kubernetes.pods.timing import PodStartTimes
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings
from meshkit_chaos.slo import Duration

LABEL_PREFIX: Final = "meshkit-chaos/"
_READY_WITHIN: Final = Duration(5 * 10**9)


@dataclass(frozen=True, slots=True, kw_only=True)
class ActionContext:
    """The Kubernetes API client, pods, Lease and timeouts that all fault actions on one environment's pods share.

    ``action_timeout`` limits how long the cluster may take to carry out an action. ``stop_within`` and ``ready_within`` limit
    how long a member may take to exit and to become ready.
    """

    api: KubeApi
    mesh: KubernetesSettings
    pods: WorkloadPods
    starts: PodStartTimes
    lease: NamespaceLease
    incidents: PodIncidents
    marker: str
    action_timeout: Duration
    stop_within: Duration
    ready_within: Duration
    wait_until_ready: Callable[[str, Duration], Awaitable[None]]
    """Waits for a member's readiness probe and the environment's own check. Raises EnvironmentProblem after the timeout."""

    @property
    def namespace(self) -> str:
        return self.mesh.namespace

    def metadata(self, prefix: str, member: str, **annotations: str) -> KubeObject:
        """Return the Kubernetes metadata for a new object that injects a fault into a member.

        It has a random name that starts with ``prefix``, labels, annotations, and the run's Lease as its owner. The name is
        short, because Chaos Mesh builds annotation keys from it.
        """
        labels = {"namespace": self.namespace, "marker": self.marker, "member": member}
        return {
            "name": f"{prefix}-{secrets.token_hex(4)}",
            "labels": {LABEL_PREFIX + key: value for key, value in labels.items()},
            "annotations": {LABEL_PREFIX + key: value for key, value in annotations.items()},
            "ownerReferences": [self.lease.owner_reference],
        }

    def helper_metadata(self, prefix: str, member: str, **annotations: str) -> KubeObject:
        """Return the Kubernetes metadata for a new helper pod, which pauses or measures a member.

        A helper in another namespace has no owner, because the cluster would treat that owner as gone.
        """
        metadata = self.metadata(prefix, member, **annotations)
        if self.mesh.helper_namespace != self.namespace:
            del metadata["ownerReferences"]
        return metadata

    def fault_selector(self, member: str = "") -> str:
        """Return the label selector for this environment's faults on a member or, without one, all faults in the namespace."""
        return (
            f"{LABEL_PREFIX}marker={self.marker},{LABEL_PREFIX}member={member}"
            if member
            else f"{LABEL_PREFIX}namespace={self.namespace}"
        )

    async def replace_pod(self, pod: MemberPod, reason: str) -> None:
        """Delete a pod so that its workload creates a new one, and wait until it is gone. The report gives the ``reason``."""
        broken = await self._fails_to_start(pod)
        members = {name: one for name, one in (await self.pods.fetch_pods()).items() if one.uid == pod.uid}
        for member, one in members.items():
            self.starts.record_replacing(member, one)
        self.incidents.expect_deletion(pod)
        began, running = SystemClock().monotonic_ns(), pod.running or any(one.running for one in members.values())
        await self.api.delete(pod.path, uid=pod.uid)
        self.incidents.note_replacement(pod, reason, at=began, running=running, broken=broken)
        emptied = f" and emptying its volumes {', '.join(pod.temporary_volumes)}" if pod.temporary_volumes else ""
        logger.warning(f"replacing pod {pod.name}{emptied}, because {reason}")  # `recover` writes no report
        async with fail_after(self.stop_within, f"pod {pod.name} was not deleted"):
            await self.api.wait_for_object(PODS.path(self.namespace), pod.name, lambda now: dig(now, "metadata.uid") != pod.uid)

    async def _fails_to_start(self, pod: MemberPod) -> bool:
        """Return whether a member's container runs, but then stays unready or exits by itself."""
        member = next(
            (name for name, one in self.pods.last.items() if (one.uid, one.container) == (pod.uid, pod.container)), ""
        )
        if not (member and pod.running):
            return False
        try:
            await self.wait_until_ready(member, _READY_WITHIN)
        except EnvironmentProblem:
            now = self.pods.last.get(member)
            return now is not None and ((now.identity == pod.identity and now.running) or self.incidents.restart_failed(now))
        return False

    def explain_not_ready(self, member: str) -> str:
        """Return the reason why a member's pod is not ready."""
        pod = self.pods.last.get(member)
        return pod.not_ready_reason if pod is not None else "it has no pod"


async def explain_missing_pod(scope: ActionContext, member: str) -> str:
    """Return a hint if a StatefulSet is waiting for earlier pods before it creates this member's, or else an empty string."""
    group, pods = scope.mesh.group_of(member), scope.pods.last
    earlier = group.members[: group.members.index(member)]
    unready = ", ".join(name for name in earlier if name not in pods or not pods[name].all_ready)
    with suppress(EnvironmentProblem):
        if unready and dig(await scope.pods.fetch_workload(group), "spec.podManagementPolicy") == "OrderedReady":
            return f"{group.label} is OrderedReady, so it creates this pod only when the earlier ones ({unready}) are ready"
    return ""


def read_metadata(obj: KubeObject, key: str) -> str:
    """Return the value of one of this tool's labels or annotations on an object, or "" if it is missing."""
    return str({**dig(obj, "metadata.labels", {}), **dig(obj, "metadata.annotations", {})}.get(LABEL_PREFIX + key, ""))


@asynccontextmanager
async def fail_after(limit: Duration, failure: str, explain: Callable[[], str] = str, *, hint: str = "") -> AsyncIterator[None]:
    """Limit the duration of the block, and raise EnvironmentProblem with ``failure`` and ``explain()`` on a timeout.

    If the block is cancelled earlier, the same message is added to the cancellation as a note.
    """
    try:
        async with asyncio.timeout(limit.seconds):
            yield
    except TimeoutError as timeout:
        reason = "; ".join(filter(None, (explain(), *getattr(timeout.__cause__, "__notes__", ()))))
        raise EnvironmentProblem(f"{failure} within {limit}: {reason}".removesuffix(": "), hint=hint) from None
    except asyncio.CancelledError as error:
        error.add_note(f"{failure}: {explain()}".removesuffix(": "))
        raise


async def gather_all[T](awaitables: Iterable[Awaitable[T]]) -> list[T]:
    """Like ``asyncio.gather``, but raise a failure only after all awaitables have finished.

    This ensures that no injection is still in progress when the revert starts.
    """
    results = []
    for result in await asyncio.gather(*awaitables, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        results.append(result)
    return results
