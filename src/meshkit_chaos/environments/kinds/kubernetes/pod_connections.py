"""Connections to member pods: through the API server's proxy, by port-forward, or directly to the pod's address.

``${member.host}`` is only a name, so that it stays the same when a pod is replaced. This module resolves it to the member's
current pod, and reaches Services through a client pod. Any other host is contacted as usual.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Callable, Mapping
from functools import cached_property
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.environments.kinds.kubernetes.actions.action_context import ActionContext
from meshkit_chaos.environments.kinds.kubernetes.client.pod_proxy import PodProxy
from meshkit_chaos.environments.kinds.kubernetes.client.port_forward import PortForwarder
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import HelperLauncher
from meshkit_chaos.environments.kinds.kubernetes.member_pods import MemberPod
from meshkit_chaos.environments.kinds.kubernetes.service_connections import ServiceConnector, service_name_of
from meshkit_chaos.environments.network_vantage_point import HostLocation
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.network.late_close import RELAYED_LIMITS, allow_for_late_close
from meshkit_chaos.network.member_http_clients import DIRECT_LIMITS, member_client
from meshkit_chaos.network.namespace_control_client import Streams
from meshkit_chaos.network.pausable_request_timeout import pause_stopwatch, register_relay, report_tool_failure
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import ConnectionMethod
from meshkit_chaos.scenario.metrics_server_settings import TlsFiles
from meshkit_chaos.slo import Duration

API_SERVER: Final = "the API server"
_REFUSAL_WITHIN_S: Final = 1.0


class PodConnector(HostLocation):
    """Opens connections to member pods. ``hosts`` maps each host name to its member."""

    def __init__(self, scope: ActionContext, launcher: HelperLauncher, *, hosts: Mapping[str, str]) -> None:
        self._connection, self._namespace, self._pods, self._mesh = (
            scope.api.connection,
            scope.namespace,
            scope.pods,
            scope.mesh,
        )
        self._hosts = {host.lower(): member for host, member in hosts.items()}
        self._proxy, self._forwarder = PodProxy(self._connection), PortForwarder(self._connection)
        self.services = ServiceConnector(scope, launcher, self._forwarder)

    @cached_property
    def _method(self) -> ConnectionMethod:
        """How pods are reached: by proxy, by port-forward or directly."""
        return self._mesh.with_reach_resolved(inside=self._connection.context.in_cluster).reach

    @property
    def direct(self) -> bool:
        """Whether pods are reached at their own addresses, without the API server."""
        return self._method == "direct"

    async def connect(self, host: str, port: int) -> Streams:
        if self._uses_client_pod(host):
            return await self.services.connect(host, port)
        if host.lower() not in self._hosts:
            return await super().connect(host, port)
        pod = await self._pod_for_host(host)
        if self.direct:
            return await super().connect(pod.address, port)
        self.register_tunnel_probe(host, port)
        return await self._forwarder.connect(self._namespace, pod.name, port)

    def register_tunnel_probe(self, host: str, port: int) -> None:
        """Register a way to test the port-forward to a host, so that a stalled tunnel is not blamed on the member.

        An open tunnel goes silent when its kubelet stalls. Opening another tunnel shows whether that has happened.
        """
        if self._uses_client_pod(host):
            self.services.register_probe()
        elif self.uses_tunnel(host) and (pod := self._pods.addressed(self._hosts[host.lower()])) is not None:
            register_relay(f"the port-forward to {pod.name}", lambda: self._forwarder.ping(self._namespace, pod.name, port))

    async def _pod_for_host(self, host: str) -> MemberPod:
        """Return the pod of the member with this host name. Raises ConnectionError if there is no pod with an address."""
        member = self._hosts[host.lower()]
        pod = self._pods.addressed(member)
        if pod is None or (not pod.address and pod is self._pods.last.get(member)):
            try:
                with pause_stopwatch(API_SERVER):
                    pod = (await self._pods.fetch_pods()).get(member)
            except EnvironmentProblem as error:
                report_tool_failure(error.message)
                raise ConnectionError(error.message) from None
        if pod is None:
            raise ConnectionError(f"{member} has no pod in namespace {self._namespace}")
        if not pod.address:
            raise ConnectionError(f"pod {pod.name} has no address yet")
        return pod

    def pool_of(self, host: str) -> str:
        """Return the key of a host's connection pool. A shared pool would keep sending requests to a replaced pod."""
        member = self._hosts.get(host.lower())
        pod = self._pods.addressed(member) if member and self._mesh.group_of(member).kind == "deployment" else None
        return pod.name if pod else ""

    def _uses_client_pod(self, host: str) -> bool:
        return bool(self._mesh.helper_image and service_name_of(host)) and not self.direct and host.lower() not in self._hosts

    def uses_tunnel(self, host: str) -> bool:
        """Return whether TCP connections to this host go through a port-forward."""
        return not self.direct and host.lower() in self._hosts

    def build_tcp_client(self, tls: TlsFiles | None, folder: Path) -> httpx2.AsyncClient:
        """Return an HTTP client that never uses the API server's proxy."""

        async def on_response(response: httpx2.Response) -> None:
            if self.uses_tunnel(response.url.host) or self._uses_client_pod(response.url.host):
                allow_for_late_close(response)

        client = member_client(
            tls, folder, connect=self.connect, limits=DIRECT_LIMITS if self._mesh.reach == "direct" else RELAYED_LIMITS
        )
        client.event_hooks["response"].append(on_response)
        return client

    def can_proxy(self, request: httpx2.Request) -> bool:
        """Return whether a request can go through the API server's proxy.

        The proxy neither presents nor verifies certificates, and does not forward ``Authorization`` or ``Host``.
        """
        url, headers = request.url, request.headers
        plain = url.scheme == "http" and "authorization" not in headers and headers.get("host") == url.netloc.decode()
        return self._method == "proxy" and url.host in self._hosts and plain and request.method in {"GET", "HEAD", "POST"}

    async def send_by_proxy(self, request: httpx2.Request) -> httpx2.Response:
        register_relay(API_SERVER, self._pods.fetch_workload)
        try:
            return await self._proxy.send(self._namespace, (await self._pod_for_host(request.url.host)).name, request)
        except (OSError, EnvironmentProblem) as error:
            raise httpx2.ConnectError(str(error), request=request) from None

    async def close(self) -> None:
        await self.services.close()
        await self._proxy.close()
        await self._forwarder.close()


class ConnectOnlyConnector(HostLocation):
    """A connector for TCP checks that only test whether a port is open.

    A port-forward opens even if nothing listens, so this connector waits briefly for the connection to be refused.
    """

    def __init__(self, reach: PodConnector, timeout: Duration) -> None:
        self._reach, self._wait_s = reach, min(timeout.seconds / 3, _REFUSAL_WITHIN_S)

    async def connect(self, host: str, port: int) -> Streams:
        reader, writer = await self._reach.connect(host, port)
        if self._reach.uses_tunnel(host):
            with contextlib.closing(writer), contextlib.suppress(TimeoutError):
                await asyncio.wait_for(reader.read(1), self._wait_s)
        return reader, writer


class _PodTransport(httpx2.AsyncBaseTransport):
    """An HTTP transport that sends each request through the API server's proxy if possible, or else over TCP."""

    def __init__(self, reach: PodConnector, build_tcp_client: Callable[[], httpx2.AsyncClient]) -> None:
        self._reach, self._tcp_clients = reach, defaultdict(build_tcp_client, {"": build_tcp_client()})

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        if self._reach.can_proxy(request):
            return await self._reach.send_by_proxy(request)
        self._reach.register_tunnel_probe(request.url.host, request.url.port or (443 if request.url.scheme == "https" else 80))
        return await self._tcp_clients[self._reach.pool_of(request.url.host)].send(request, stream=True)

    async def aclose(self) -> None:
        for client in tuple(self._tcp_clients.values()):
            await client.aclose()


def build_pod_client(reach: PodConnector, tls: TlsFiles | None, folder: Path) -> httpx2.AsyncClient:
    """Return an HTTP client that routes members' host names to their pods."""
    transport = _PodTransport(reach, lambda: reach.build_tcp_client(tls, folder))
    return httpx2.AsyncClient(transport=transport, trust_env=False, timeout=30)
