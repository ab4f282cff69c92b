"""Connections to member pods: through the API server's proxy, a port-forward, or directly.

``${member.host}`` is only a name, so that it stays the same when a pod is replaced. This module resolves it to the member's
current pod, and reaches Services through a client pod. Any other host is contacted as usual.
"""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Callable, Container, Mapping
from functools import cached_property
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext
from meshkit_chaos.environments.kinds.kubernetes.client.api import parse_status_message
from meshkit_chaos.environments.kinds.kubernetes.client.connection import ApiConnection
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS
from meshkit_chaos.environments.kinds.kubernetes.client.streams import PortForwarder
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import HelperLauncher
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.environments.kinds.kubernetes.pods.services import ServiceConnector, service_name_of
from meshkit_chaos.environments.network.http_clients import DIRECT_LIMITS, member_client
from meshkit_chaos.environments.network.isolated.client import Streams
from meshkit_chaos.environments.network.pool import RELAYED_LIMITS, allow_for_late_close
from meshkit_chaos.environments.network.timeouts import pause_stopwatch, register_relay, report_tool_failure
from meshkit_chaos.environments.network.vantage_point import HostLocation
from meshkit_chaos.scenario.environment.settings import TlsFiles
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import ConnectionMethod
from meshkit_chaos.slo import Duration

# HTTP requests to a pod through the API server's proxy.
#
# A response that is not read completely closes its connection. The next request then needs a TLS handshake, which may use up a
# probe's whole timeout. Short responses are therefore always read, and a cancelled request continues briefly.

_HOP_BY_HOP_HEADERS: Final = frozenset({"host", "connection", "content-length", "transfer-encoding"})
_API_SERVER_STATUSES: Final = frozenset({401, 403, 429, 504})
_SHORT_BODY_BYTES: Final = 65536
_LINGER_S: Final = 3


class PodProxy:
    """Sends HTTP requests to pods through the API server, and tracks cancelled requests so that ``close`` can end them."""

    def __init__(self, connection: ApiConnection) -> None:
        self._connection = connection
        self._abandoned: set[asyncio.Task[None]] = set()

    async def send(self, namespace: str, pod: str, request: httpx2.Request) -> httpx2.Response:
        """Send an HTTP request to a pod through the API server's proxy, and return the pod's response.

        An error from the API server itself is raised as a connection failure.
        """
        target = PODS.path(namespace, f"{pod}:{request.url.port or 80}", "proxy") + request.url.raw_path.decode()
        pending = asyncio.create_task(self._forward(target, request))
        try:
            return await asyncio.shield(pending)
        except asyncio.CancelledError:
            draining = asyncio.create_task(_drain(pending))
            self._abandoned.add(draining)
            draining.add_done_callback(self._abandoned.discard)
            raise

    async def _forward(self, target: str, request: httpx2.Request) -> httpx2.Response:
        """Send a request to a proxy path of the API server, and read the response completely if it is short."""
        headers = {name: value for name, value in request.headers.items() if name not in _HOP_BY_HOP_HEADERS}
        try:
            response = await self._connection.send(request.method, target, headers=headers, content=await request.aread())
        except (httpx2.HTTPError, EnvironmentProblem) as error:  # an unresponsive pod yields a status instead
            report_tool_failure(f"the API server failed: {str(error) or type(error).__name__}")
            raise
        if int(response.headers.get("content-length", _SHORT_BODY_BYTES)) >= _SHORT_BODY_BYTES:
            return response
        async with contextlib.aclosing(response):
            body = b"".join([piece async for piece in response.aiter_raw()])
        if response.is_error and (message := parse_status_message(body)):
            if response.status_code in _API_SERVER_STATUSES:
                report_tool_failure(f"the API server rejected the request: {message}")
            raise httpx2.ConnectError(message, request=request)
        return httpx2.Response(response.status_code, stream=httpx2.ByteStream(body), headers=response.headers)

    async def close(self) -> None:
        await asyncio.sleep(0)  # a task that has not started would not pass on its cancellation
        for task in self._abandoned:
            task.cancel()
        await asyncio.gather(*self._abandoned, return_exceptions=True)


async def _drain(pending: asyncio.Task[httpx2.Response]) -> None:
    """Read and discard the response to a cancelled request, so that its connection can be reused."""
    with contextlib.suppress(OSError, httpx2.HTTPError, EnvironmentProblem):
        async with asyncio.timeout(_LINGER_S), contextlib.aclosing(await pending) as response:
            async for _ in response.aiter_raw():
                pass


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
        self.forwarded_ports: Container[int] = ()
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

    def watch_relay(self, host: str, port: int) -> bool:
        """Register a way to test the port-forward to a host, and return whether it passes on a close late."""
        self.register_tunnel_probe(host, port)
        return self.uses_tunnel(host)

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
            if self.uses_tunnel(response.url.host):
                allow_for_late_close(response)

        client = member_client(
            tls, folder, connect=self.connect, limits=DIRECT_LIMITS if self._mesh.reach == "direct" else RELAYED_LIMITS
        )
        client.event_hooks["response"].append(on_response)
        return client

    def can_proxy(self, request: httpx2.Request) -> bool:
        """Return whether a request can go through the API server's proxy, unless the cluster blocks that.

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
        if self._reach.can_proxy(request) and (request.url.port or 80) not in self._reach.forwarded_ports:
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
