"""Determines which Services lead to a pod."""

from __future__ import annotations

from collections.abc import Iterable

from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import KubeObject, dig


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
