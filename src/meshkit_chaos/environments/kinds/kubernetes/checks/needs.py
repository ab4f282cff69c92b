"""The cluster features that scenarios need, and the RBAC rights for each feature.

The generated roles and the preflight check use the same table.
"""

from collections.abc import Iterator, Sequence
from enum import Enum
from typing import Final, NamedTuple

from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    BUDGETS,
    LEASES,
    POD_CHAOS,
    POD_METRICS,
    WORKLOADS,
)
from meshkit_chaos.environments.kinds.kubernetes.lease import LEASE_NAME
from meshkit_chaos.environments.kinds.kubernetes.pods.services import service_name_of
from meshkit_chaos.environments.members.requests import host_of, network_checks
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import HttpCheck, TcpCheck


class ClusterNeed(Enum):
    """A Kubernetes capability that a run can need, such as port-forwarding or pod eviction.

    The value is the capability's name in messages.
    """

    OBSERVING = "every run"
    PROXY = "querying members through the API server's proxy"
    PROXY_POST = "sending POST requests to members"
    PORT_FORWARD = "querying members by port-forward"
    PROXY_FALLBACK = "querying members if the proxy is blocked"
    CRASH = "kill"
    HOLD = "keeping a member stopped"
    LINKS = "links"
    DELETION = "rolling-restart"
    EVICTION = "stop_by: eviction"
    SCALING = "stop_by: scaling"
    PAUSE = "pause"
    CPU = "cpu-pressure"
    MEMORY = "memory-pressure"
    METERING = "measuring cpu-pressure and memory-pressure"
    DEPLOYING = "deploy"
    OBSERVING_CHAOS_MESH = "every run without helper_image"
    PROCESS_HELPER = "kill and pause with helper_image"
    NODE_HELPER = "kill and pause from the member's node"
    NETWORK_HELPER = "network faults with helper_image"
    IMAGE_HOLD = "keeping a member down with helper_image"
    IMAGE_CHECK = "checking helper_image"
    SERVICE = "querying a Service"
    DIAGNOSING = "warnings and Kubernetes' own reasons"
    ZONES = "targets by zone"
    DRAIN = "drain-node and zone-outage"
    REPLACING = "replacing a pod"
    UPGRADE = "upgrade"
    ROLLOUT = "rollout"


class AccessRight(NamedTuple):
    """One RBAC permission. ``namespace`` is empty for the whole cluster. ``name`` limits the right to one object."""

    namespace: str
    group: str
    resource: str
    verb: str
    name: str = ""


CHAOS_MESH_NEEDS: Final = (ClusterNeed.CRASH, ClusterNeed.HOLD, ClusterNeed.LINKS)
LIMIT_NEEDS: Final = (ClusterNeed.CPU, ClusterNeed.MEMORY)
EPHEMERAL_NEEDS: Final = (ClusterNeed.PROCESS_HELPER, ClusterNeed.NETWORK_HELPER)
OPTIONAL_NEEDS: Final = (
    ClusterNeed.PROXY_FALLBACK,
    ClusterNeed.METERING,
    ClusterNeed.NODE_HELPER,
    ClusterNeed.IMAGE_CHECK,
    ClusterNeed.DIAGNOSING,
    ClusterNeed.REPLACING,
)
"""A run starts without the rights for these."""
_ON_NODES: Final = (ClusterNeed.PAUSE, ClusterNeed.METERING, ClusterNeed.NODE_HELPER)
_ATTACH: Final = ("", "pods/attach", "get create")
_CHAOS_GROUP: Final = POD_CHAOS.group
_DELETE_PODS: Final = ("", "pods", "delete")
"""Also the fallback if Chaos Mesh cannot revert a fault."""
_RIGHTS: Final = {
    ClusterNeed.OBSERVING: [
        ("", "pods", "get list watch"),
        (LEASES.group, "leases", "create"),
    ],
    ClusterNeed.OBSERVING_CHAOS_MESH: [
        (_CHAOS_GROUP, name, "list") for name in ("podchaos", "networkchaos", "podnetworkchaos")
    ],
    ClusterNeed.PROCESS_HELPER: [("", "pods/ephemeralcontainers", "patch"), _ATTACH],
    ClusterNeed.NODE_HELPER: [("", "pods", "create watch delete"), _ATTACH],
    ClusterNeed.NETWORK_HELPER: [("", "pods/ephemeralcontainers", "patch"), _ATTACH, ("", "services", "list")],
    ClusterNeed.IMAGE_HOLD: [("", "pods", "patch delete"), ("", "pods/resize", "patch")],
    ClusterNeed.IMAGE_CHECK: [("", "pods", "create delete"), ("", "pods/log", "get")],
    ClusterNeed.SERVICE: [("", "pods", "create delete"), ("", "pods/portforward", "get create")],
    ClusterNeed.DIAGNOSING: [("", "events", "list"), ("", "services", "list"), (BUDGETS.group, BUDGETS.plural, "list")],
    ClusterNeed.ZONES: [("", "nodes", "list")],
    ClusterNeed.DRAIN: [("", "nodes", "list patch"), ("", "pods/eviction", "create"), _DELETE_PODS],
    ClusterNeed.REPLACING: [_DELETE_PODS],
    ClusterNeed.UPGRADE: [_DELETE_PODS, ("", "pods/log", "get")],
    ClusterNeed.ROLLOUT: [("", "pods/log", "get")],
    ClusterNeed.PROXY: [("", "pods/proxy", "get")],
    ClusterNeed.PROXY_POST: [("", "pods/proxy", "create")],
    ClusterNeed.PORT_FORWARD: [("", "pods/portforward", "get create")],
    ClusterNeed.PROXY_FALLBACK: [("", "pods/portforward", "get create")],
    ClusterNeed.CRASH: [(_CHAOS_GROUP, "podchaos", "create get watch delete"), _DELETE_PODS],
    ClusterNeed.HOLD: [(_CHAOS_GROUP, "podchaos", "create get watch delete"), _DELETE_PODS],
    ClusterNeed.LINKS: [(_CHAOS_GROUP, "networkchaos", "create get watch delete"), _DELETE_PODS],
    ClusterNeed.DELETION: [_DELETE_PODS],
    ClusterNeed.EVICTION: [("", "pods/eviction", "create")],
    ClusterNeed.SCALING: [("apps", "statefulsets/scale", "get patch")],
    ClusterNeed.PAUSE: [("", "pods", "create get watch delete"), ("", "pods/log", "get")],
    ClusterNeed.CPU: [("", "pods/resize", "patch")],
    ClusterNeed.MEMORY: [("", "pods/resize", "patch"), (POD_METRICS.group, "pods", "get")],
    ClusterNeed.METERING: [("", "pods", "create get delete"), ("", "pods/log", "get")],
    ClusterNeed.DEPLOYING: [
        ("", "namespaces", "create get list watch delete"),
        ("", "pods/log", "get"),
        ("", "events", "list"),
    ],
}
_NEED_BY_LEVER: Final = {
    "kill": ClusterNeed.CRASH,
    "select-version": ClusterNeed.UPGRADE,
    "roll-out": ClusterNeed.ROLLOUT,
    "shape": ClusterNeed.LINKS,
    "pause": ClusterNeed.PAUSE,
    "drain-node": ClusterNeed.DRAIN,
    "limit-cpu": ClusterNeed.CPU,
    "limit-memory": ClusterNeed.MEMORY,
}
_BUILT_IN: Final = {
    ClusterNeed.OBSERVING_CHAOS_MESH: (),
    ClusterNeed.CRASH: (ClusterNeed.PROCESS_HELPER, ClusterNeed.IMAGE_HOLD, ClusterNeed.IMAGE_CHECK),
    ClusterNeed.PAUSE: (ClusterNeed.PROCESS_HELPER, ClusterNeed.IMAGE_CHECK),
    ClusterNeed.LINKS: (ClusterNeed.NETWORK_HELPER, ClusterNeed.IMAGE_CHECK),
    ClusterNeed.HOLD: (ClusterNeed.IMAGE_HOLD,),
}
"""What the built-in injector needs instead."""


def rights_for(need: ClusterNeed, mesh: KubernetesSettings) -> Iterator[AccessRight]:
    """Yield the RBAC rights that one Kubernetes capability, such as eviction or port-forwarding, requires."""
    namespace = mesh.helper_namespace if need in _ON_NODES else mesh.namespace
    for group, resource, verbs in _RIGHTS[need]:
        name = mesh.workload if group == "apps" else ""
        yield from (
            AccessRight("" if resource in {"namespaces", "nodes"} else namespace, group, resource, verb, name)
            for verb in verbs.split()
        )
    if need is ClusterNeed.UPGRADE:
        yield from (AccessRight(namespace, "apps", WORKLOADS[one.kind].plural, "patch", one.workload) for one in mesh.groups)
        if any(one.kind == "deployment" for one in mesh.groups):
            yield from (AccessRight(namespace, "apps", "replicasets", verb) for verb in ("get", "list", "patch"))
    if need is ClusterNeed.ROLLOUT:
        deployments = (one.workload for one in mesh.groups if one.kind == "deployment")
        yield from (AccessRight(namespace, "apps", "deployments", "patch", name) for name in deployments)
    if need is ClusterNeed.OBSERVING:
        yield AccessRight(mesh.helper_namespace, "", "pods", "list")
        yield from (AccessRight(namespace, "apps", WORKLOADS[one.kind].plural, "get", one.workload) for one in mesh.groups)
        yield from (AccessRight(namespace, LEASES.group, "leases", verb, LEASE_NAME) for verb in ("get", "update", "delete"))


def find_cluster_needs(
    description: EnvironmentDescription, mesh: KubernetesSettings, scenarios: Sequence[Scenario]
) -> list[ClusterNeed]:
    """Return the Kubernetes capabilities, such as eviction or port-forwarding, that these scenarios need.

    The environment's own checks are included.
    """
    found = {ClusterNeed.OBSERVING, ClusterNeed.OBSERVING_CHAOS_MESH, ClusterNeed.DIAGNOSING}
    found.update(need for scenario in scenarios for need in _needs_of_faults(scenario, mesh))
    if mesh.deploy is not None:
        found.add(ClusterNeed.DEPLOYING)
    if found.intersection(LIMIT_NEEDS):
        found |= {ClusterNeed.REPLACING, *((ClusterNeed.METERING,) if mesh.node_helper_image else ())}
    if mesh.reach != "direct":
        found.update(_need_of_check(check, description, mesh) for check in network_checks(description, scenarios))
        found.update(ClusterNeed.PORT_FORWARD for scenario in scenarios if scenario.workloads)
    if mesh.reach == "auto" and found & {ClusterNeed.PROXY, ClusterNeed.PROXY_POST} and ClusterNeed.PORT_FORWARD not in found:
        found.add(ClusterNeed.PROXY_FALLBACK)
    if mesh.helper_image:
        found = {instead for need in found for instead in _BUILT_IN.get(need, (need,))}
    if found.intersection(EPHEMERAL_NEEDS) and mesh.deploy is None:
        found.add(ClusterNeed.METERING)  # to check that the pods have enough memory for the helpers
    if ClusterNeed.PROCESS_HELPER in found and mesh.pause_helper is not None:
        found.add(ClusterNeed.NODE_HELPER)
    return [need for need in ClusterNeed if need in found]


def keeps_members_down(scenario: Scenario, mesh: KubernetesSettings) -> bool:
    """Return whether a scenario keeps a container from starting. A ``restart`` needs the same rights, but does not."""
    faults = (CATALOGUE[step.fault].given(step.parameters) for step in fault_steps(scenario.steps))
    return ClusterNeed.HOLD in _needs_of_faults(scenario, mesh) or any(
        "kill" in one.pulls and not one.momentary for one in faults
    )


def _needs_of_faults(scenario: Scenario, mesh: KubernetesSettings) -> Iterator[ClusterNeed]:
    """Yield the Kubernetes capabilities, such as eviction or pod resizing, that a scenario's faults need."""
    for step in fault_steps(scenario.steps):
        fault = CATALOGUE[step.fault].given(step.parameters)
        yield from (_NEED_BY_LEVER[lever] for lever in fault.pulls if lever in _NEED_BY_LEVER)
        if step.target.zone:
            yield ClusterNeed.ZONES
        if "stop" not in fault.pulls:
            continue
        if mesh.stop_by == "eviction":
            yield ClusterNeed.EVICTION
        elif fault.momentary:
            yield ClusterNeed.DELETION
        if len(mesh.groups) > len({group.label for group in mesh.groups}):
            yield ClusterNeed.HOLD
        if not fault.momentary:
            yield ClusterNeed.SCALING if mesh.stop_by == "scaling" else ClusterNeed.HOLD


def _need_of_check(check: HttpCheck | TcpCheck, description: EnvironmentDescription, mesh: KubernetesSettings) -> ClusterNeed:
    """Return whether a check needs the API server's proxy or a port-forward, by the same rules as ``PodConnector``."""
    if mesh.helper_image and service_name_of(host_of(check, description)):
        return ClusterNeed.SERVICE
    if isinstance(check, TcpCheck) or mesh.reach == "port-forward":
        return ClusterNeed.PORT_FORWARD
    if check.url.startswith("https:") or {name.lower() for name in check.headers} & {"authorization", "host"}:
        return ClusterNeed.PORT_FORWARD
    by_method = {"GET": ClusterNeed.PROXY, "HEAD": ClusterNeed.PROXY, "POST": ClusterNeed.PROXY_POST}
    return by_method.get(check.method, ClusterNeed.PORT_FORWARD)
