"""A fake Chaos Mesh controller, which injects faults by running actions on the environment behind the pods.

Like the real controller, it acts with a delay, counts a duration from creation, keeps a deleted fault until it has recovered,
and keeps reporting ``AllInjected`` for a pod that was replaced.
"""

from __future__ import annotations

import asyncio
import math

from meshkit_chaos.environments.kinds.kubernetes.client.resources import POD_NETWORKS, Object, at, name_of, seconds_of
from meshkit_chaos.environments.kinds.kubernetes.fake.node import FOR_EVER, STAND_IN, FakeNode
from meshkit_chaos.environments.kinds.kubernetes.fake.store import ClusterObjects, owned_by
from meshkit_chaos.faults import LinkPolicy, Shape, Unshape
from meshkit_chaos.slo import Duration, Ratio


def policy_of(spec: Object) -> LinkPolicy:
    """Convert a NetworkChaos spec to a link policy."""

    def share(path: str) -> Ratio:
        return Ratio.parse(f"{at(spec, path, 0)}%")

    return LinkPolicy(
        cut=spec["action"] == "partition",
        delay=Duration.parse(at(spec, "delay.latency", "0s")),
        jitter=Duration.parse(at(spec, "delay.jitter", "0s")),
        loss=share("loss.loss"),
        duplicate=share("duplicate.duplicate"),
        corrupt=share("corrupt.corrupt"),
        reorder=share("delay.reorder.reorder"),
        rate=8 * int(at(spec, "bandwidth.rate", "0").removesuffix("bps")),
    )


class FakeChaosMesh:
    """A fake controller for PodChaos and NetworkChaos objects. Like this tool's faults, each must select one pod."""

    def __init__(self, objects: ClusterObjects, node: FakeNode) -> None:
        self._objects, self._node, self._behaviour = objects, node, objects.behaviour
        objects.controllers.update(PodChaos=self._run, NetworkChaos=self._run)

    async def _run(self, fault: Object) -> None:
        """Take one chaos object through selection, injection, recovery and removal."""
        objects = self._objects
        await objects.until(lambda: self._behaviour.chaos_mesh != "hung")
        pods = self._selected(fault["spec"])
        fault["metadata"]["finalizers"] = ["chaos-mesh/records"]
        self._say(fault, Selected=bool(pods))
        await asyncio.sleep(self._behaviour.injects_after_s)
        if pods and not self._is_over(fault):
            act = {"container-kill": self._crash, "pod-failure": self._hold}.get(fault["spec"]["action"], self._shape)
            await act(fault, pods[0])
            await objects.until(lambda: self._is_over(fault))
            self._say(fault, Selected=True, AllRecovered=True)
        await objects.until(lambda: not objects.lives(fault))
        objects.remove(fault)

    def _selected(self, selection: Object) -> list[Object]:
        named = [(namespace, name) for namespace, names in at(selection, "selector.pods", {}).items() for name in names]
        return [pod for place in named if (pod := self._objects.find("Pod", *place)) and self._node.member_of(pod)]

    def _is_over(self, fault: Object) -> bool:
        """Return whether a fault has expired or been deleted. Always false while the controller is hung."""
        lasting = Duration.parse(fault["spec"]["duration"]).seconds if "duration" in fault["spec"] else math.inf
        expired = self._objects.now() >= seconds_of(fault["metadata"]["creationTimestamp"]) + lasting
        return self._behaviour.chaos_mesh != "hung" and (expired or not self._objects.lives(fault))

    def _say(self, fault: Object, failure: str = "", **true: bool) -> None:
        """Set a chaos object's status conditions, and add a failure event if a message is given."""
        conditions = [
            {"type": name, "status": str(true.get(name, False))} for name in ("Selected", "AllInjected", "AllRecovered")
        ]
        events = [{"type": "Failed", "operation": "Apply", "message": failure}] if failure else []
        fault["status"] = {"conditions": conditions, "experiment": {"containerRecords": [{"events": events}]}}
        self._objects.touch(fault)

    async def _crash(self, fault: Object, pod: Object) -> None:
        await self._node.crash(pod)
        self._say(fault, Selected=True, AllInjected=True)

    async def _hold(self, fault: Object, pod: Object) -> None:
        """Replace the pod's image with the pause image until the fault ends."""
        container = pod["spec"]["containers"][0]
        image, container["image"] = container["image"], STAND_IN
        self._objects.touch(pod)
        self._say(fault, Selected=True, AllInjected=True)
        await self._objects.until(lambda: self._is_over(fault))
        container["image"] = image
        self._objects.touch(pod)

    async def _shape(self, fault: Object, pod: Object) -> None:
        """Apply a NetworkChaos to the member behind a pod, and remove it when the fault ends."""
        objects, node, policy = self._objects, self._node, policy_of(fault["spec"])
        member, receivers = node.member_of(pod), self._selected(fault["spec"].get("target", {}))
        lacks_netem = self._behaviour.chaos_mesh == "no netem" and not (policy.cut or policy.rate)
        if lacks_netem or not member or "shape" not in node.backing.capabilities().levers:
            self._say(fault, f"unable to set tcs for pod {name_of(pod)}", Selected=True)
            await objects.until(lambda: not objects.exists(pod))
            return
        source = f"{fault['metadata']['namespace']}/{name_of(fault)}"
        towards = tuple(map(node.member_of, receivers))
        await node.backing.pull(Shape(member=member, towards=towards, policy=policy, layer=source, lasting=FOR_EVER))
        ends = [(pod, receivers), *((one, [pod]) for one in receivers if policy.cut)]
        networks = [self._add_rule(one, peers, source=source, table="iptables" if policy.cut else "tcs") for one, peers in ends]
        self._say(fault, Selected=True, AllInjected=True)
        await objects.until(lambda: self._is_over(fault) or not objects.exists(pod))
        await node.backing.pull(Unshape(member=member, layer=source))
        await objects.until(lambda: self._is_over(fault))
        for network in networks:
            rest = {key: [rule for rule in rules if rule["source"] != source] for key, rules in network["spec"].items()}
            network["spec"] = {key: rules for key, rules in rest.items() if rules}
            objects.touch(network)

    def _add_rule(self, pod: Object, peers: list[Object], *, source: str, table: str) -> Object:
        """Add a fault's rule and peer addresses to the pod's PodNetworkChaos object, and return that object."""
        network = self._objects.find(POD_NETWORKS.kind, pod["metadata"]["namespace"], name_of(pod))
        network = network or self._objects.create(POD_NETWORKS.new({"name": name_of(pod), **owned_by(pod)}, spec={}))
        addresses = [f"{one['status']['podIP']}/32" for one in peers]
        network["spec"].setdefault("ipsets", []).append({"source": source, "cidrs": addresses})
        network["spec"].setdefault(table, []).append({"source": source})
        return self._objects.touch(network)
