"""The fake API server's subresources of pods and workloads: proxy, port-forward, log, eviction, resize and scale."""

from __future__ import annotations

import copy
from collections.abc import Awaitable, Callable
from pathlib import Path

import httpx2

from meshkit_chaos.environments.kinds.kubernetes.actions.resource_limits import parse_quantity
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import PODS, KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.fake.admission import check_schema
from meshkit_chaos.environments.kinds.kubernetes.fake.http_exchange import ApiExchange
from meshkit_chaos.environments.kinds.kubernetes.fake.kubelet_and_controllers import FakeNode, first_container_status
from meshkit_chaos.environments.kinds.kubernetes.fake.object_store import ObjectStore, StatusFailure
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.state_directory import MemberSpec, ports_of
from meshkit_chaos.network.namespace_control_client import Streams


class FakeSubresources:
    """The handlers for the subresources of pods and workloads.

    A container's port maps to the port of the same name of the process behind the pod.
    """

    def __init__(self, objects: ObjectStore, node: FakeNode) -> None:
        self._objects, self._node = objects, node
        self.by_name: dict[str, Callable[[ApiExchange, KubeObject], Awaitable[None]]] = {
            "proxy": self._handle_proxy,
            "portforward": self._handle_port_forward,
            "log": self._handle_log,
            "eviction": self._handle_eviction,
            "resize": self._handle_resize,
            "scale": self._handle_scale,
        }

    def _backing_process(self, pod: KubeObject) -> MemberSpec | None:
        """Return the spec of the local process behind a pod, or None if there is none."""
        specs = self._node.backing.state.members if isinstance(self._node.backing, ProcessEnvironment) else ()
        return next((spec for spec in specs if spec.name == self._node.member_of(pod)), None)

    def _backing_address(self, pod: KubeObject, port: int) -> tuple[str, int]:
        """Return the host and port of the local process that serves a pod's container port."""
        names = {entry["containerPort"]: entry.get("name") for entry in pod["spec"]["containers"][0].get("ports", ())}
        if (spec := self._backing_process(pod)) is None or names.get(port) not in ports_of(spec):
            raise ConnectionRefusedError("connection refused")
        return spec.values["member.host"], ports_of(spec)[names[port]]

    async def _handle_proxy(self, exchange: ApiExchange, pod: KubeObject) -> None:
        """Forward an HTTP request to the process behind a pod, and relay the response."""
        before, _, rest = exchange.target.partition("/proxy/")
        headers = {name: value for name, value in exchange.headers.items() if name not in {"host", "authorization"}}
        try:
            host, port = self._backing_address(pod, int(before.partition(":")[2] or 80))
            url = f"http://{host}:{port}/{rest}"
            pending = self._node.backing.client().request(exchange.method, url, headers=headers, content=exchange.content)
            response = await exchange.await_while_connected(pending)
        except (OSError, httpx2.HTTPError) as error:
            raise StatusFailure(503, "ServiceUnavailable", f"error trying to reach service: {error}") from None
        exchange.answer(
            response.content, response.status_code, {"Content-Type": response.headers.get("content-type", "text/plain")}
        )

    async def _handle_port_forward(self, exchange: ApiExchange, pod: KubeObject) -> None:
        port = int(exchange.query["ports"])

        async def connect() -> Streams:
            address = self._backing_address(pod, port)
            assert isinstance(self._node.backing, ProcessEnvironment)
            return await self._node.backing.connect(*address)

        await exchange.serve_port_forward(port, connect)

    async def _handle_log(self, exchange: ApiExchange, pod: KubeObject) -> None:
        if "containerID" not in first_container_status(pod) or "previous" in exchange.query:
            raise StatusFailure(400, "BadRequest", f'there is no such container in pod "{name_of(pod)}"')
        exchange.answer(self._read_log(pod), headers={"Content-Type": "text/plain"})

    def _read_log(self, pod: KubeObject) -> bytes:
        spec = self._backing_process(pod)
        return Path(spec.log).read_bytes() if spec else self._node.logs.get(pod["metadata"]["uid"], "").encode()

    async def _handle_eviction(self, exchange: ApiExchange, pod: KubeObject) -> None:
        """Delete the pod, unless that would violate the disruption budget."""
        check_schema(exchange.body)
        self._objects.check_preconditions(pod, dig(exchange.body, "deleteOptions.preconditions", {}))
        others = [other for other in self._node.pods.values() if other is not pod and self._objects.is_live(other)]
        if sum(first_container_status(other)["ready"] for other in others) < self._objects.behaviour.least_ready:
            raise StatusFailure(429, "TooManyRequests", "Cannot evict pod as it would violate the pod's disruption budget.")
        if "dryRun" not in exchange.query:
            self._objects.delete(pod)
        exchange.answer({"kind": "Status", "apiVersion": "v1", "status": "Success", "code": 201}, 201)

    async def _handle_resize(self, exchange: ApiExchange, pod: KubeObject) -> None:
        """Change a pod's resource requests and limits in place, unless that would change its QoS class."""
        check_schema(PODS.new({}, **exchange.body))
        container = pod["spec"]["containers"][0]
        resources = copy.deepcopy(container.get("resources", {}))
        for side, amounts in exchange.body["spec"]["containers"][0]["resources"].items():
            resources.setdefault(side, {}).update(amounts)
        if _qos_class(resources) != _qos_class(container.get("resources", {})):
            raise StatusFailure(422, "Invalid", "Pod QOS Class may not change as a result of resizing")
        if any(
            parse_quantity(dig(resources, f"requests.{name}", "0")) > parse_quantity(limit)
            for name, limit in resources["limits"].items()
        ):
            raise StatusFailure(422, "Invalid", "a request must be less than or equal to its limit")
        container["resources"] = resources
        exchange.answer(self._objects.touch(pod))

    async def _handle_scale(self, exchange: ApiExchange, workload: KubeObject) -> None:
        """Read or change a workload's replica count."""
        scale = {
            "apiVersion": "autoscaling/v1",
            "kind": "Scale",
            "spec": {"replicas": workload["spec"]["replicas"]},
        } | exchange.body
        check_schema(scale)
        workload["spec"].update(scale["spec"])
        self._objects.touch(workload)
        exchange.answer(scale)


def _qos_class(resources: KubeObject) -> str:
    requests, limits = (
        {name: parse_quantity(text) for name, text in dig(resources, side, {}).items()} for side in ("requests", "limits")
    )
    return "BestEffort" if not resources else "Guaranteed" if requests == limits and len(limits) == 2 else "Burstable"
