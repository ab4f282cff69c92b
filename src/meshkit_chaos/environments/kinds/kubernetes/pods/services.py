"""Which Services lead to a pod, and connections to them from outside the cluster.

The API server's proxy would choose an endpoint itself. A pod's connections take the same path through DNS and kube-proxy as
those of real clients, so they also meet endpoints that are added or removed late.
"""

import asyncio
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
from meshkit_chaos.environments.kinds.kubernetes.pods.service_tunnel import CLIENT_POD, ServiceTunnel
from meshkit_chaos.environments.network.isolated.client import Streams
from meshkit_chaos.environments.network.timeouts import pause_stopwatch, register_relay, report_tool_failure

_SERVICE_HOST: Final = re.compile(r"(.+\.svc)(\..+)?")


def service_name_of(host: str) -> str:
    """Return a host such as ``etcd.mesh.svc.cluster.local`` without the cluster's domain, or "" if it names no Service."""
    found = _SERVICE_HOST.fullmatch(host.lower())
    return found[1] if found else ""


class ServiceConnector:
    """Opens TCP connections to the Services of the members' namespace."""

    def __init__(self, scope: ActionContext, launcher: HelperLauncher, forwarder: PortForwarder) -> None:
        self._scope, self._launcher, self._forwarder = scope, launcher, forwarder
        self._pod = ""
        self._tunnel: ServiceTunnel | None = None
        self._opening = asyncio.Lock()

    async def start(self) -> None:
        """Start the client pod, and wait until it listens. Raises EnvironmentProblem."""
        scope = self._scope
        beside = next((pod for pod in (await scope.pods.fetch_pods()).values() if pod.running), None)
        if beside is None:
            raise EnvironmentProblem("no member is running")
        metadata = scope.metadata(f"{HELPER_PREFIX}client", "")
        manifest = build_service_client(metadata, scope.mesh.helper_image, beside, scope.namespace)
        self._pod = await self._launcher.create_pod(scope.namespace, manifest)
        async with fail_after(scope.action_timeout, f"{CLIENT_POD} {self._pod} did not respond"):
            while True:
                try:
                    return await self._ping()
                except OSError:
                    await asyncio.sleep(0.1)

    def register_probe(self) -> None:
        """Register a way to test the client pod, so that its delays are not blamed on the members."""
        register_relay(CLIENT_POD, self._ping)

    async def connect(self, host: str, port: int) -> Streams:
        """Open a connection to a Service. Raises OSError."""
        self.register_probe()
        try:
            with pause_stopwatch(CLIENT_POD):
                tunnel = await self._open()
        except OSError as error:
            report_tool_failure(f"{CLIENT_POD} failed: {error}")
            raise
        return await tunnel.connect(service_name_of(host), port)

    async def _open(self) -> ServiceTunnel:
        """Return the tunnel to the client pod, and open a new one if it has ended."""
        if not self._pod:
            raise ConnectionError("it runs only during a run with `.svc` in the address of a probe or workload")
        async with self._opening:
            if self._tunnel is None or not self._tunnel.is_open:
                await self.close()
                self._tunnel = ServiceTunnel(
                    await self._forwarder.connect(self._scope.namespace, self._pod, SERVICE_CLIENT_PORT)
                )
            return self._tunnel

    async def _ping(self) -> None:
        tunnel = await self._open()
        try:
            await tunnel.ping()
        except asyncio.CancelledError:  # it timed out, and a load balancer may have dropped the tunnel silently
            tunnel.abandon()
            raise

    async def close(self) -> None:
        if self._tunnel is not None:
            await self._tunnel.close()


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
