"""A fake Chaos Mesh controller, which injects faults by running actions on the environment behind the pods.

Like the real controller, it acts with a delay, counts a duration from creation, keeps a deleted fault until it has recovered,
and keeps reporting ``AllInjected`` for a pod that was replaced.
"""

import math

from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    POD_NETWORKS,
    KubeObject,
    dig,
    name_of,
    parse_timestamp,
)
from meshkit_chaos.faults import LinkPolicy, Shape, Unshape
from meshkit_chaos.slo import Duration, Ratio
from tests.support.environments.kubernetes.fake_cluster.kubelet_and_controllers import FOREVER, PAUSE_IMAGE, FakeNode
from tests.support.environments.kubernetes.fake_cluster.object_store import ObjectStore, owned_by


def parse_link_policy(spec: KubeObject) -> LinkPolicy:
    """Convert a Chaos Mesh NetworkChaos spec to this tool's network fault settings (partition, delay, loss, rate)."""

    def read_ratio(path: str) -> Ratio:
        return Ratio.parse(f"{dig(spec, path, 0)}%")

    return LinkPolicy(
        cut=spec["action"] == "partition",
        delay=Duration.parse(dig(spec, "delay.latency", "0s")),
        jitter=Duration.parse(dig(spec, "delay.jitter", "0s")),
        loss=read_ratio("loss.loss"),
        duplicate=read_ratio("duplicate.duplicate"),
        corrupt=read_ratio("corrupt.corrupt"),
        reorder=read_ratio("delay.reorder.reorder"),
        rate=int(dig(spec, "bandwidth.rate", "0").removesuffix("bit")),
    )


class FakeChaosMesh:
    """A fake controller for PodChaos and NetworkChaos objects. Like this tool's faults, each must select one pod."""

    def __init__(self, objects: ObjectStore, node: FakeNode) -> None:
        self._objects, self._node, self._behaviour = objects, node, objects.behaviour
        objects.controllers.update(PodChaos=self._reconcile, NetworkChaos=self._reconcile)

    async def _reconcile(self, fault: KubeObject) -> None:
        """Act as Chaos Mesh for one chaos object: select its pod, inject the fault, revert it, and remove the object."""
        objects = self._objects
        await objects.until(lambda: self._behaviour.chaos_mesh != "hung")
        pods = self._selected_pods(fault["spec"])
        fault["metadata"]["finalizers"] = ["chaos-mesh/records"]
        self._set_status(fault, Selected=bool(pods))
        if pods and not self._has_ended(fault):
            inject = {"container-kill": self._inject_container_kill, "pod-failure": self._inject_pod_failure}.get(
                fault["spec"]["action"], self._inject_network_fault
            )
            await inject(fault, pods[0])
            await objects.until(lambda: self._has_ended(fault))
            self._set_status(fault, Selected=True, AllRecovered=True)
        await objects.until(lambda: not objects.is_live(fault))
        objects.remove(fault)

    def _selected_pods(self, selection: KubeObject) -> list[KubeObject]:
        named = [(namespace, name) for namespace, names in dig(selection, "selector.pods", {}).items() for name in names]
        return [pod for place in named if (pod := self._objects.find("Pod", *place)) and self._node.member_of(pod)]

    def _has_ended(self, fault: KubeObject) -> bool:
        """Return whether a Chaos Mesh object has expired or been deleted. Always false while the fake controller is hung."""
        duration_s = Duration.parse(fault["spec"]["duration"]).seconds if "duration" in fault["spec"] else math.inf
        expired = self._objects.now() >= parse_timestamp(fault["metadata"]["creationTimestamp"]) + duration_s
        return self._behaviour.chaos_mesh != "hung" and (expired or not self._objects.is_live(fault))

    def _set_status(self, fault: KubeObject, failure: str = "", **flags: bool) -> None:
        """Set a chaos object's status conditions, and add a failure event if a message is given."""
        conditions = [
            {"type": name, "status": str(flags.get(name, False))} for name in ("Selected", "AllInjected", "AllRecovered")
        ]
        events = [{"type": "Failed", "operation": "Apply", "message": failure}] if failure else []
        fault["status"] = {"conditions": conditions, "experiment": {"containerRecords": [{"events": events}]}}
        self._objects.touch(fault)

    async def _inject_container_kill(self, fault: KubeObject, pod: KubeObject) -> None:
        await self._node.crash(pod)
        self._set_status(fault, Selected=True, AllInjected=True)

    async def _inject_pod_failure(self, fault: KubeObject, pod: KubeObject) -> None:
        """Replace the pod's image with the pause image until the fault ends."""
        container = pod["spec"]["containers"][0]
        image, container["image"] = container["image"], PAUSE_IMAGE
        self._objects.touch(pod)
        self._set_status(fault, Selected=True, AllInjected=True)
        await self._objects.until(lambda: self._has_ended(fault))
        container["image"] = image
        self._objects.touch(pod)

    async def _inject_network_fault(self, fault: KubeObject, pod: KubeObject) -> None:
        """Apply a NetworkChaos to the member behind a pod, and remove it when the fault ends."""
        objects, node, policy = self._objects, self._node, parse_link_policy(fault["spec"])
        member, receivers = node.member_of(pod), self._selected_pods(fault["spec"].get("target", {}))
        lacks_netem = self._behaviour.chaos_mesh == "no netem" and not (policy.cut or policy.rate)
        if lacks_netem or not member or "shape" not in node.backing.capabilities().levers:
            self._set_status(fault, f"unable to set tcs for pod {name_of(pod)}", Selected=True)
            await objects.until(lambda: not objects.exists(pod))
            return
        source = f"{fault['metadata']['namespace']}/{name_of(fault)}"
        towards = tuple(map(node.member_of, receivers))
        await node.backing.pull(Shape(member=member, towards=towards, policy=policy, layer=source, lasting=FOREVER))
        ends = [(pod, receivers), *((end_pod, [pod]) for end_pod in receivers if policy.cut)]
        networks = [
            self._add_rule(end_pod, peers, source=source, table="iptables" if policy.cut else "tcs") for end_pod, peers in ends
        ]
        self._set_status(fault, Selected=True, AllInjected=True)
        await objects.until(lambda: self._has_ended(fault) or not objects.exists(pod))
        await node.backing.pull(Unshape(member=member, layer=source))
        await objects.until(lambda: self._has_ended(fault))
        for network in networks:
            rest = {key: [rule for rule in rules if rule["source"] != source] for key, rules in network["spec"].items()}
            network["spec"] = {key: rules for key, rules in rest.items() if rules}
            objects.touch(network)

    def _add_rule(self, pod: KubeObject, peers: list[KubeObject], *, source: str, table: str) -> KubeObject:
        """Add a fault's rule and peer addresses to the pod's PodNetworkChaos object, and return that object."""
        network = self._objects.find(POD_NETWORKS.kind, pod["metadata"]["namespace"], name_of(pod))
        network = network or self._objects.create(POD_NETWORKS.new({"name": name_of(pod), **owned_by(pod)}, spec={}))
        addresses = [f"{peer['status']['podIP']}/32" for peer in peers]
        network["spec"].setdefault("ipsets", []).append({"source": source, "cidrs": addresses})
        network["spec"].setdefault(table, []).append({"source": source})
        return self._objects.touch(network)
