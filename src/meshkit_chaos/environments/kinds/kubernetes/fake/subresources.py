"""The fake API server's subresources of pods and workloads: proxy, port-forward, log, eviction, resize and scale."""

from __future__ import annotations

import copy
from collections.abc import Awaitable, Callable
from pathlib import Path

import httpx2

from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, Object, at, name_of
from meshkit_chaos.environments.kinds.kubernetes.fake.admission import check_schema
from meshkit_chaos.environments.kinds.kubernetes.fake.node import FakeNode, status_of
from meshkit_chaos.environments.kinds.kubernetes.fake.store import ClusterObjects, StatusFailure
from meshkit_chaos.environments.kinds.kubernetes.fake.wire import ApiExchange
from meshkit_chaos.environments.kinds.kubernetes.levers.limits import amount
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.state import MemberSpec, ports_of
from meshkit_chaos.network.lab import Streams


class FakeSubresources:
    """The handlers for the subresources of pods and workloads.

    A container's port maps to the port of the same name of the process behind the pod.
    """

    def __init__(self, objects: ClusterObjects, node: FakeNode) -> None:
        self._objects, self._node = objects, node
        self.by_name: dict[str, Callable[[ApiExchange, Object], Awaitable[None]]] = {
            "proxy": self._proxy,
            "portforward": self._port_forward,
            "log": self._log,
            "eviction": self._evict,
            "resize": self._resize,
            "scale": self._scale,
        }

    def _process(self, pod: Object) -> MemberSpec | None:
        """Return the spec of the local process behind a pod, or None if there is none."""
        specs = self._node.backing.state.members if isinstance(self._node.backing, ProcessEnvironment) else ()
        return next((spec for spec in specs if spec.name == self._node.member_of(pod)), None)

    def _address(self, pod: Object, port: int) -> tuple[str, int]:
        """Return the host and port of the local process that serves a pod's container port."""
        names = {one["containerPort"]: one.get("name") for one in pod["spec"]["containers"][0].get("ports", ())}
        if (spec := self._process(pod)) is None or names.get(port) not in ports_of(spec):
            raise ConnectionRefusedError("connection refused")
        return spec.values["member.host"], ports_of(spec)[names[port]]

    async def _proxy(self, asked: ApiExchange, pod: Object) -> None:
        """Forward an HTTP request to the process behind a pod, and relay the response."""
        before, _, rest = asked.target.partition("/proxy/")
        headers = {name: value for name, value in asked.headers.items() if name not in {"host", "authorization"}}
        try:
            host, port = self._address(pod, int(before.partition(":")[2] or 80))
            url = f"http://{host}:{port}/{rest}"
            asking = self._node.backing.client().request(asked.method, url, headers=headers, content=asked.content)
            answer = await asked.unless_abandoned(asking)
        except (OSError, httpx2.HTTPError) as error:
            raise StatusFailure(503, "ServiceUnavailable", f"error trying to reach service: {error}") from None
        asked.answer(answer.content, answer.status_code, {"Content-Type": answer.headers.get("content-type", "text/plain")})

    async def _port_forward(self, asked: ApiExchange, pod: Object) -> None:
        port = int(asked.query["ports"])

        async def connect() -> Streams:
            address = self._address(pod, port)
            assert isinstance(self._node.backing, ProcessEnvironment)
            return await self._node.backing.connect(*address)

        await asked.forward(port, connect)

    async def _log(self, asked: ApiExchange, pod: Object) -> None:
        if "containerID" not in status_of(pod) or "previous" in asked.query:
            raise StatusFailure(400, "BadRequest", f'there is no such container in pod "{name_of(pod)}"')
        asked.answer(self._written_by(pod), headers={"Content-Type": "text/plain"})

    def _written_by(self, pod: Object) -> bytes:
        spec = self._process(pod)
        return Path(spec.log).read_bytes() if spec else self._node.logs.get(pod["metadata"]["uid"], "").encode()

    async def _evict(self, asked: ApiExchange, pod: Object) -> None:
        """Delete the pod, unless that would violate the disruption budget."""
        check_schema(asked.body)
        self._objects.demand(pod, at(asked.body, "deleteOptions.preconditions", {}))
        others = [one for one in self._node.pods.values() if one is not pod and self._objects.lives(one)]
        if sum(status_of(one)["ready"] for one in others) < self._objects.behaviour.least_ready:
            raise StatusFailure(429, "TooManyRequests", "Cannot evict pod as it would violate the pod's disruption budget.")
        if "dryRun" not in asked.query:
            self._objects.delete(pod)
        asked.answer({"kind": "Status", "apiVersion": "v1", "status": "Success", "code": 201}, 201)

    async def _resize(self, asked: ApiExchange, pod: Object) -> None:
        """Change a pod's resource requests and limits in place, unless that would change its QoS class."""
        check_schema(PODS.new({}, **asked.body))
        container = pod["spec"]["containers"][0]
        resources = copy.deepcopy(container.get("resources", {}))
        for side, amounts in asked.body["spec"]["containers"][0]["resources"].items():
            resources.setdefault(side, {}).update(amounts)
        if _qos_class(resources) != _qos_class(container.get("resources", {})):
            raise StatusFailure(422, "Invalid", "Pod QOS Class may not change as a result of resizing")
        if any(amount(at(resources, f"requests.{name}", "0")) > amount(limit) for name, limit in resources["limits"].items()):
            raise StatusFailure(422, "Invalid", "a request must be less than or equal to its limit")
        container["resources"] = resources
        asked.answer(self._objects.touch(pod))

    async def _scale(self, asked: ApiExchange, workload: Object) -> None:
        """Read or change a workload's replica count."""
        scale = {
            "apiVersion": "autoscaling/v1",
            "kind": "Scale",
            "spec": {"replicas": workload["spec"]["replicas"]},
        } | asked.body
        check_schema(scale)
        workload["spec"].update(scale["spec"])
        self._objects.touch(workload)
        asked.answer(scale)


def _qos_class(resources: Object) -> str:
    requests, limits = (
        {name: amount(text) for name, text in at(resources, side, {}).items()} for side in ("requests", "limits")
    )
    return "BestEffort" if not resources else "Guaranteed" if requests == limits and len(limits) == 2 else "Burstable"
