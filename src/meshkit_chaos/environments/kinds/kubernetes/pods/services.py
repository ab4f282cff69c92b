"""Which Services lead to a pod, and connections to them from outside the cluster.

The API server's proxy would choose an endpoint itself. A pod's connections take the same path through DNS and kube-proxy as
those of real clients, so they also meet endpoints that are added or removed late.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import re
from collections.abc import Iterable
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, fail_after
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.client.streams import PortForwarder
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import HelperLauncher
from meshkit_chaos.environments.kinds.kubernetes.injector.manifests import (
    HELPER_PREFIX,
    SERVICE_CLIENT_PORT,
    build_service_client,
)
from meshkit_chaos.environments.network.isolated.client import Streams
from meshkit_chaos.environments.network.timeouts import pause_stopwatch, register_relay, report_tool_failure

_SERVICE_HOST: Final = re.compile(r"(.+\.svc)(\..+)?")
_CLIENT_POD: Final = "the client pod"
_SPARES_PER_MEMBER: Final = 4


def service_name_of(host: str) -> str:
    """Return a host such as ``etcd.mesh.svc.cluster.local`` without the cluster's domain, or "" if it names no Service."""
    found = _SERVICE_HOST.fullmatch(host.lower())
    return found[1] if found else ""


class ServiceConnector:
    """Opens TCP connections to the Services of the members' namespace."""

    def __init__(self, scope: ActionContext, launcher: HelperLauncher, forwarder: PortForwarder) -> None:
        self._scope, self._launcher, self._forwarder = scope, launcher, forwarder
        self._pod = ""
        self._unused: list[Streams] = []
        """Spare tunnels, and those whose last request was rejected, so that an outage does not flood the API server."""
        self._refill: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Start the client pod, and wait until it listens. Raises EnvironmentProblem."""
        scope = self._scope
        beside = next((pod for pod in (await scope.pods.fetch_pods()).values() if pod.running), None)
        if beside is None:
            raise EnvironmentProblem("no member is running")
        metadata = scope.metadata(f"{HELPER_PREFIX}client", "")
        manifest = build_service_client(metadata, scope.mesh.helper_image, beside, scope.namespace)
        self._pod = await self._launcher.create_pod(scope.namespace, manifest)
        async with fail_after(scope.action_timeout, f"{_CLIENT_POD} {self._pod} did not respond"):
            while True:
                try:
                    return await self._ping()
                except OSError:
                    await asyncio.sleep(0.1)

    def register_probe(self) -> None:
        """Register a way to test the client pod, so that its delays are not blamed on the members."""
        register_relay(_CLIENT_POD, self._ping)

    async def connect(self, host: str, port: int) -> Streams:
        """Open a connection to a Service. Raises OSError."""
        self.register_probe()
        try:
            with pause_stopwatch(_CLIENT_POD):
                streams = await self._open()
        except OSError as error:
            report_tool_failure(f"{_CLIENT_POD} failed: {error}")
            raise
        if self._refill is None or self._refill.done():  # its own context keeps its delays out of this request's time
            self._refill = asyncio.create_task(self._open_spares(), context=contextvars.Context())
        if problem := await _request(streams, f"{service_name_of(host)} {port}"):
            self._unused.append(streams)
            raise ConnectionRefusedError(f"{host}:{port}: {problem}")
        return streams

    async def _open_spares(self) -> None:
        """Open tunnels in advance. Each takes a TLS handshake with the API server, which would make a probe late."""
        with contextlib.suppress(OSError):  # the next request reports it
            while len(self._unused) < _SPARES_PER_MEMBER * len(self._scope.pods.members):
                self._unused.append(await self._open_tunnel())

    async def _open_tunnel(self) -> Streams:
        return await self._forwarder.connect(self._scope.namespace, self._pod, SERVICE_CLIENT_PORT)

    async def _open(self) -> Streams:
        """Return a tunnel on which the client pod has just responded."""
        if not self._pod:
            raise ConnectionError("it runs only during a run with `.svc` in the address of a probe or workload")
        while self._unused and self._unused[0][0].at_eof():  # a load balancer may close idle tunnels
            self._unused.pop(0)[1].close()
        streams = self._unused.pop(0) if self._unused else await self._open_tunnel()
        await _request(streams, "")
        return streams

    async def _ping(self) -> None:
        self._unused.append(await self._open())

    async def close(self) -> None:
        if self._refill is not None:
            self._refill.cancel()
            await asyncio.wait([self._refill])
        while self._unused:
            self._unused.pop()[1].close()


async def _request(streams: Streams, line: str) -> str:
    """Send a line to the client pod, and return its error or "". Without a response, close the tunnel and raise OSError."""
    (reader, writer), response = streams, b""
    try:
        writer.write(f"{line}\n".encode())
        response = await reader.readline()
    finally:
        if not response:
            writer.close()
    if not response:
        report_tool_failure(f"{_CLIENT_POD} closed the connection")
        raise ConnectionResetError(f"{_CLIENT_POD} closed the connection")
    return response.decode(errors="replace").strip()


def cluster_addresses(service: KubeObject) -> tuple[str, ...]:
    """Return the virtual addresses of a Service. A headless Service has none."""
    return tuple(address for address in dig(service, "spec.clusterIPs", ()) if address != "None")


def services_of(pod: KubeObject, services: Iterable[KubeObject]) -> list[KubeObject]:
    """Return the Services that select a pod and have a virtual address."""
    labels = dig(pod, "metadata.labels", {}).items()
    return [
        one for one in services if cluster_addresses(one) and (wanted := dig(one, "spec.selector")) and wanted.items() <= labels
    ]


def target_ports(pod: KubeObject, services: Iterable[KubeObject]) -> tuple[int, ...]:
    """Return the numbers of a pod's ports to which these Services forward."""
    containers = (*dig(pod, "spec.initContainers", ()), *dig(pod, "spec.containers", ()))
    named = {port.get("name"): port["containerPort"] for container in containers for port in container.get("ports", ())}
    targets = (port["targetPort"] for service in services for port in dig(service, "spec.ports", ()))
    return tuple(sorted({number for target in targets if isinstance(number := named.get(target, target), int)}))


def find_routing_preference(service: KubeObject) -> str:
    """Return the setting by which a Service sends one client's requests to only some of its pods, or ""."""
    annotations = dig(service, "metadata.annotations", {})
    settings = {
        **{key: dig(service, f"spec.{key}", "") for key in ("sessionAffinity", "internalTrafficPolicy", "trafficDistribution")},
        **{key: annotations.get(f"service.kubernetes.io/{key}", "") for key in ("topology-mode", "topology-aware-hints")},
    }
    neutral = {"", "none", "cluster", "disabled"}
    return next((f"{key}: {value}" for key, value in settings.items() if value.lower() not in neutral), "")
