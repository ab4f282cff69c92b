"""The lifecycle of Chaos Mesh objects, and the network faults that use them.

The status of a NetworkChaos is unreliable: it still reports ``AllInjected`` after the pod was replaced and the fault is gone.
The evidence is instead the current pod's ``podnetworkchaos``, with the receivers' current addresses. Chaos Mesh does not count
packets.
"""

import asyncio
import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import (
    ActionContext,
    fail_after,
    gather_all,
    read_metadata,
)
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    NETWORK_CHAOS,
    POD_NETWORKS,
    ApiResource,
    KubeObject,
    dig,
    name_of,
)
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.faults import LinkPolicy, Shape
from meshkit_chaos.scenario.environment_kinds.kubernetes.kind import chaos_mesh_limitation
from meshkit_chaos.slo import Duration, Ratio

# The lifecycle of a Chaos Mesh object: create it, wait for injection, delete it, and wait until it is gone.
#
# Its finalizer is never removed, because the fault would then stay in the pod with no object to record it.

_CHECK_HINT: Final = "check the pods chaos-controller-manager and chaos-daemon"
_NETEM_HINT: Final = "latency, loss, duplication, corruption and reordering need the kernel module sch_netem on every node"


def build_pod_selector(namespace: str, pods: Iterable[str]) -> KubeObject:
    """Return the Chaos Mesh spec fields that select these pods.

    Pods are selected by name, never by label, so that a fault affects exactly the pods that the blast radius counted.
    """
    names = sorted(pods)
    assert names, "an empty selector would mean every pod of the namespace"
    return {"mode": "all", "selector": {"namespaces": [namespace], "pods": {namespace: names}}}


def format_whole_seconds(duration: Duration) -> str:
    """Format a duration as whole seconds, rounded up, such as ``30s``."""
    return f"{math.ceil(duration.seconds)}s"


def has_condition(fault: KubeObject | None, name: str) -> bool:
    """Return whether the named status condition of a chaos object is true."""
    return any(condition["type"] == name and condition["status"] == "True" for condition in dig(fault, "status.conditions", ()))


def is_injected(fault: KubeObject | None) -> bool:
    """Return whether Chaos Mesh has injected a fault. Older versions report ``AllInjected`` even with no pod selected."""
    return has_condition(fault, "Selected") and has_condition(fault, "AllInjected")


def last_failure(fault: KubeObject | None) -> str:
    """Return Chaos Mesh's error message if its latest attempt on a fault failed, otherwise ""."""
    last = [record["events"][-1] for record in dig(fault, "status.experiment.containerRecords", ()) if record.get("events")]
    return next((str(event.get("message", "it failed")) for event in last if event["type"] == "Failed"), "")


def explain_not_injected(fault: KubeObject | None) -> str:
    if fault is None:
        return "it was deleted"
    if failure := last_failure(fault):
        return f"{failure} ({_NETEM_HINT})" if "tcs" in failure else failure
    if dig(fault, "status.conditions") and not has_condition(fault, "Selected"):
        return "Chaos Mesh selected no pod (does the namespace need the annotation chaos-mesh.org/inject=enabled?)"
    return f"Chaos Mesh did not process it ({_CHECK_HINT})"


class ChaosObjects:
    """Creates, lists and removes the Chaos Mesh objects of one kind."""

    def __init__(self, scope: ActionContext, resource: ApiResource) -> None:
        self._scope, self._resource = scope, resource
        self._path = resource.path(scope.namespace)
        self._replacing = asyncio.Lock()

    async def list_faults(self, member: str = "") -> list[KubeObject]:
        """List this environment's chaos objects for one member or, without a member, those of every run in the namespace."""
        if not self._scope.mesh.helper_image:
            return await self._scope.api.items(self._path, self._scope.fault_selector(member))
        return []  # its role may not list them, and those of another run go with that run's Lease

    async def inject(self, metadata: KubeObject, spec: KubeObject) -> None:
        """Create a chaos object, and wait until Chaos Mesh has injected it.

        On a timeout the object is deleted, so that it cannot take effect later. The revert waits until it is gone.
        """
        api, name = self._scope.api, metadata["name"]
        last: KubeObject | None = await api.create(self._path, self._resource.new(metadata, spec=spec))

        def check_injected(fault: KubeObject | None) -> bool:
            nonlocal last
            last = fault
            return is_injected(fault)

        failure = f"{self._resource.kind} {name} was not injected"
        try:
            async with fail_after(self._scope.action_timeout, failure, lambda: explain_not_injected(last)):
                await api.wait_for_object(self._path, name, check_injected)
        except EnvironmentProblem:
            await api.delete(f"{self._path}/{name}")
            raise

    async def remove(self, fault: KubeObject) -> None:
        """Delete a chaos object and wait until it is gone. If Chaos Mesh fails to revert the fault, replace the pod."""
        path = f"{self._path}/{name_of(fault)}"
        await self._scope.api.delete(path)
        try:
            await self._wait_until_gone(fault)
        except EnvironmentProblem:
            async with self._replacing:
                remaining = await self._scope.api.find(path)
                if remaining is not None and not (last_failure(remaining) and await self._replace_pod(remaining)):
                    raise
            await self._wait_until_gone(fault)

    async def _wait_until_gone(self, fault: KubeObject) -> None:
        failure = f"Chaos Mesh did not revert {self._resource.kind} {name_of(fault)}"
        async with fail_after(self._scope.action_timeout, failure, hint=f"{_CHECK_HINT}; do not remove the finalizer"):
            await self._scope.api.wait_for_object(self._path, name_of(fault), lambda found: found is None)

    async def _replace_pod(self, fault: KubeObject) -> bool:
        """Delete the pod that has the fault, wait for its replacement, and return whether the pod was replaced.

        Only the original pod is deleted, and only while all other members are ready, so that the revert is not worse than the
        fault.
        """
        scope, member = self._scope, read_metadata(fault, "member")
        pods = await scope.pods.fetch_pods()
        others_ready = all(other in pods and pods[other].ready for other in scope.pods.members if other != member)
        if (old := pods.get(member)) is None or old.uid != read_metadata(fault, "pod") or not others_ready:
            return False
        await scope.replace_pod(old, "Chaos Mesh could not revert its fault")
        async with fail_after(
            scope.stop_within + scope.ready_within,
            f"no new pod was created for {member}",
            lambda: scope.explain_not_ready(member),
        ):
            await scope.pods.until(member, lambda pod: pod is not None and pod.uid != old.uid and pod.ready)
        return True


ONE_QUEUE_PER_LINK: Final = "Chaos Mesh applies only one fault other than a partition to a link"
_LARGEST_PACKET: Final = 9216
"""A token bucket that is smaller than a packet lets nothing through, and clouds use jumbo frames."""
_INT32_MAX: Final = 2**31 - 1


def to_network_chaos_action(policy: LinkPolicy) -> KubeObject:
    """Convert a network fault's settings (partition, bandwidth, delay, loss) to the fields of a NetworkChaos spec."""
    if policy.cut:
        return {"action": "partition"}
    if policy.rate:
        bytes_per_s = policy.rate // 8
        bucket = max(_LARGEST_PACKET, bytes_per_s // 100)
        queue = min(_INT32_MAX, bucket + bytes_per_s // 4)
        # Before version 2.7, Chaos Mesh rejects `bit`, but would silently take `bps` as bits instead of bytes.
        return {"action": "bandwidth", "bandwidth": {"rate": f"{policy.rate}bit", "buffer": bucket, "limit": queue}}
    shares = {"loss": policy.loss, "duplicate": policy.duplicate, "corrupt": policy.corrupt}
    parts: KubeObject = {
        name: {name: _format_percent(share), "correlation": "0"} for name, share in shares.items() if share.value
    }
    if policy.delay.ns:
        parts["delay"] = {
            "latency": f"{policy.delay.ns // 1000}us",
            "jitter": f"{policy.jitter.ns // 1000}us",
            "correlation": "0",
        }
    if policy.reorder.value:
        parts["delay"]["reorder"] = {"reorder": _format_percent(policy.reorder), "correlation": "0", "gap": 1}
    return {"action": next(iter(parts)) if len(parts) == 1 else "netem", **parts}


def _format_percent(share: Ratio) -> str:
    return f"{share.value * 100:.6g}"


class ChaosMeshLinks:
    """Applies, observes and removes network faults between member pods.

    Faults apply only between members, so they never affect traffic from the API server or the kubelet.
    """

    def __init__(self, scope: ActionContext) -> None:
        self._scope = scope
        self._chaos = ChaosObjects(scope, NETWORK_CHAOS)

    async def shape(self, call: Shape, *, max_duration: Duration) -> None:
        """Inject a network fault on the traffic that one member's pod sends, replacing any earlier fault with the same id.

        A Chaos Mesh NetworkChaos spec cannot be changed. The old object is removed first, because two at once would be a
        stronger fault than requested.
        """
        if reason := chaos_mesh_limitation(call.policy):
            raise EnvironmentProblem(reason)
        await self.unshape(call.member, call.layer)
        scope, pods = self._scope, await self._scope.pods.fetch_pods()
        receivers = [pods[name].name for name in call.towards if name in pods]
        if call.member not in pods or not receivers:
            raise EnvironmentProblem(
                f"the network fault from {call.member} to {', '.join(call.towards)} cannot be injected, "
                "because the sender or all of the receivers have no pod"
            )
        for other in await self._chaos.list_faults(call.member) if not call.policy.cut else ():
            if other["spec"]["action"] != "partition" and set(read_metadata(other, "towards").split(",")) & set(call.towards):
                raise EnvironmentProblem(f"{ONE_QUEUE_PER_LINK}, and {call.member} already has {read_metadata(other, 'layer')}")
        spec = {
            **to_network_chaos_action(call.policy),
            **build_pod_selector(scope.namespace, [pods[call.member].name]),
            "direction": "to",
            "target": build_pod_selector(scope.namespace, receivers),
            "duration": format_whole_seconds(max_duration),
        }
        annotations = {"pod": pods[call.member].uid, "layer": call.layer, "towards": ",".join(call.towards)}
        await self._chaos.inject(scope.metadata("link", call.member, **annotations), spec)

    async def unshape(self, member: str = "", layer: str = "") -> None:
        """Remove the network fault with the id ``layer`` from a member's pod.

        An empty argument selects all members or all network faults.
        """
        faults = await self._chaos.list_faults(member)
        await gather_all(self._chaos.remove(fault) for fault in faults if layer in {"", read_metadata(fault, "layer")})

    async def layers(self, pods: Mapping[str, MemberPod]) -> dict[str, tuple[str, ...]]:
        """Return the ids of the network faults that are in effect on each member's pod, read from the cluster."""
        faults, applied = await gather_all(
            (self._chaos.list_faults(), self._scope.api.items(POD_NETWORKS.path(self._scope.namespace)))
        )
        return {member: find_active_layers(member, pods, faults=faults, applied=applied) for member in self._scope.pods.members}


def find_active_layers(
    member: str, pods: Mapping[str, MemberPod], *, faults: Sequence[KubeObject], applied: Sequence[KubeObject]
) -> tuple[str, ...]:
    """Return the ids of the Chaos Mesh network faults that are in effect on a member's pod.

    ``faults`` holds the NetworkChaos objects, and ``applied`` the PodNetworkChaos objects with each pod's actual rules. The
    result also names inactive faults and rules that none of our faults explains, because neither is a clean state.
    """
    uid = pods[member].uid if member in pods else ""
    network = next(
        (entry for entry in applied if any(owner["uid"] == uid for owner in dig(entry, "metadata.ownerReferences", ()))), {}
    )
    sources = {rule["source"] for rule in (*dig(network, "spec.iptables", ()), *dig(network, "spec.tcs", ()))}
    layers = set()
    for fault in (entry for entry in faults if read_metadata(entry, "member") == member):
        source = _rule_source(fault)
        sets = [entry for entry in dig(network, "spec.ipsets", ()) if entry["source"] == source]
        covered = {cidr.partition("/")[0] for entry in sets for cidr in dig(entry, "cidrs", ())}
        receivers = {pods[name].address for name in read_metadata(fault, "towards").split(",") if name in pods} - {""}
        failed = dig(network, "status.failedMessage") and pods[member].running  # rules cannot be renewed in a stopped pod
        is_active = source in sources and receivers <= covered and not failed
        layers.add(read_metadata(fault, "layer") if is_active else f"NetworkChaos {source}, which is not active")
    unexplained = sources - set(map(_rule_source, faults))  # a partition also has rules in its receivers
    return tuple(sorted(layers | {f"NetworkChaos {source}" for source in unexplained}))


def _rule_source(fault: KubeObject) -> str:
    """Return the ``namespace/name`` by which Chaos Mesh's rules refer to a fault."""
    return f"{fault['metadata']['namespace']}/{name_of(fault)}"
