"""Network faults between pods, with one NetworkChaos for each layer of each sender.

The status of a NetworkChaos is unreliable: it still reports ``AllInjected`` after the pod was replaced and the fault is gone.
The evidence is instead the current pod's ``podnetworkchaos``, with the receivers' current addresses. Chaos Mesh does not count
packets.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client.resources import NETWORK_CHAOS, POD_NETWORKS, Object, at, name_of
from meshkit_chaos.environments.kinds.kubernetes.levers.chaos_objects import ChaosObjects, selecting, whole_seconds
from meshkit_chaos.environments.kinds.kubernetes.levers.scope import MeshScope, noted, side_by_side
from meshkit_chaos.environments.kinds.kubernetes.pods import MemberPod
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import LinkPolicy, Shape
from meshkit_chaos.scenario.kinds.kubernetes.kind import beyond_chaos_mesh
from meshkit_chaos.slo import Duration, Ratio

_LARGEST_PACKET: Final = 9216
"""A token bucket that is smaller than a packet lets nothing through, and clouds use jumbo frames."""
_INT32: Final = 2**31 - 1


def action_of(policy: LinkPolicy) -> Object:
    """Convert a link policy to the action fields of a NetworkChaos spec."""
    if policy.cut:
        return {"action": "partition"}
    if policy.rate:
        each_second = policy.rate // 8  # Chaos Mesh's `bps` means bytes
        bucket = max(_LARGEST_PACKET, each_second // 100)
        queue = min(_INT32, bucket + each_second // 4)
        return {"action": "bandwidth", "bandwidth": {"rate": f"{each_second}bps", "buffer": bucket, "limit": queue}}
    shares = {"loss": policy.loss, "duplicate": policy.duplicate, "corrupt": policy.corrupt}
    parts: Object = {name: {name: _percent(share), "correlation": "0"} for name, share in shares.items() if share.value}
    if policy.delay.ns:
        parts["delay"] = {
            "latency": f"{policy.delay.ns // 1000}us",
            "jitter": f"{policy.jitter.ns // 1000}us",
            "correlation": "0",
        }
    if policy.reorder.value:
        parts["delay"]["reorder"] = {"reorder": _percent(policy.reorder), "correlation": "0", "gap": 1}
    return {"action": next(iter(parts)) if len(parts) == 1 else "netem", **parts}


def _percent(share: Ratio) -> str:
    return f"{share.value * 100:.6g}"


class PodLinks:
    """Applies, observes and removes network faults between member pods.

    Faults apply only between members, so they never affect traffic from the API server or the kubelet.
    """

    def __init__(self, scope: MeshScope) -> None:
        self._scope = scope
        self._chaos = ChaosObjects(scope, NETWORK_CHAOS)

    async def shape(self, call: Shape, *, held: Duration) -> None:
        """Inject a network fault on the links from one member, replacing any earlier fault of the same layer.

        A NetworkChaos spec cannot be changed. The old object is removed first, because two at once would be a stronger fault
        than requested.
        """
        if reason := beyond_chaos_mesh(call.policy):
            raise EnvironmentProblem(reason)
        await self.unshape(call.member, call.layer)
        scope, pods = self._scope, await self._scope.pods.look()
        receivers = [pods[name].name for name in call.towards if name in pods]
        if call.member not in pods or not receivers:
            raise EnvironmentProblem(f"the links from {call.member} to {', '.join(call.towards)} have no pod at one end")
        spec = {
            **action_of(call.policy),
            **selecting(scope.namespace, [pods[call.member].name]),
            "direction": "to",
            "target": selecting(scope.namespace, receivers),
            "duration": whole_seconds(held),
        }
        notes = {"pod": pods[call.member].uid, "layer": call.layer, "towards": ",".join(call.towards)}
        await self._chaos.inject(scope.metadata("link", call.member, **notes), spec)

    async def unshape(self, member: str = "", layer: str = "") -> None:
        """Remove one network fault layer from one member. An empty argument selects all members or all layers."""
        faults = await self._chaos.of(member)
        await side_by_side(self._chaos.remove(fault) for fault in faults if layer in {"", noted(fault, "layer")})

    async def layers(self, pods: Mapping[str, MemberPod]) -> dict[str, tuple[str, ...]]:
        """Return the names of the network fault layers on each member, read from the cluster."""
        faults, applied = await side_by_side(
            (self._chaos.of(), self._scope.api.items(POD_NETWORKS.path(self._scope.namespace)))
        )
        return {member: layers_of(member, pods, faults=faults, applied=applied) for member in self._scope.pods.members}


def layers_of(
    member: str, pods: Mapping[str, MemberPod], *, faults: Sequence[Object], applied: Sequence[Object]
) -> tuple[str, ...]:
    """Return the names of the network fault layers that are in effect on a member's pod.

    The result also names inactive faults and rules that none of our faults explains, because neither is a clean state.
    """
    uid = pods[member].uid if member in pods else ""
    own = next((one for one in applied if any(owner["uid"] == uid for owner in at(one, "metadata.ownerReferences", ()))), {})
    sources = {rule["source"] for rule in (*at(own, "spec.iptables", ()), *at(own, "spec.tcs", ()))}
    layers = set()
    for fault in (one for one in faults if noted(one, "member") == member):
        source = _source(fault)
        sets = [one for one in at(own, "spec.ipsets", ()) if one["source"] == source]
        covered = {cidr.partition("/")[0] for one in sets for cidr in at(one, "cidrs", ())}
        receivers = {pods[name].address for name in noted(fault, "towards").split(",") if name in pods} - {""}
        failed = at(own, "status.failedMessage") and pods[member].running  # rules cannot be renewed in a stopped pod
        bites = source in sources and receivers <= covered and not failed
        layers.add(noted(fault, "layer") if bites else f"NetworkChaos {source}, which is not active")
    unexplained = sources - set(map(_source, faults))  # a partition also has rules in its receivers
    return tuple(sorted(layers | {f"NetworkChaos {source}" for source in unexplained}))


def _source(fault: Object) -> str:
    """Return the ``namespace/name`` by which Chaos Mesh's rules refer to a fault."""
    return f"{fault['metadata']['namespace']}/{name_of(fault)}"
