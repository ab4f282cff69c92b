"""Network faults with Chaos Mesh, with one NetworkChaos for each fault injection (layer) on each sending member.

The status of a NetworkChaos is unreliable: it still reports ``AllInjected`` after the pod was replaced and the fault is gone.
The evidence is instead the current pod's ``podnetworkchaos``, with the receivers' current addresses. Chaos Mesh does not count
packets.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.action_context import ActionContext, gather_all, read_metadata
from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh_objects import (
    ChaosObjects,
    build_pod_selector,
    format_whole_seconds,
)
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import (
    NETWORK_CHAOS,
    POD_NETWORKS,
    KubeObject,
    dig,
    name_of,
)
from meshkit_chaos.environments.kinds.kubernetes.member_pods import MemberPod
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import LinkPolicy, Shape
from meshkit_chaos.scenario.environment_kinds.kubernetes.kind import chaos_mesh_limitation
from meshkit_chaos.slo import Duration, Ratio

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
