"""The risks, warnings and notes of a plan, including pods that would not come back as they were."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.node_drain import fetch_zones
from meshkit_chaos.environments.kinds.kubernetes.actions.restart_backoff import is_replaceable, vary_resources
from meshkit_chaos.environments.kinds.kubernetes.checks.problems import LIMITED_RESOURCE, list_if_allowed, possible_targets
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    BUDGETS,
    NODES,
    PODS,
    SERVICES,
    WORKLOADS,
    KubeObject,
    dig,
    name_of,
    parse_quantity,
)
from meshkit_chaos.environments.kinds.kubernetes.pods.incidents import describe_delayed_kill
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod, format_label_selector
from meshkit_chaos.environments.kinds.kubernetes.pods.services import (
    cluster_addresses,
    find_routing_preference,
    service_name_of,
)
from meshkit_chaos.environments.kinds.kubernetes.pods.timing import warn_about_readiness_lag
from meshkit_chaos.environments.members.requests import host_of, network_checks
from meshkit_chaos.environments.risks import Concern, Risk
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan import Placement, Plan
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.plan.targets import describe_existing_placements, matches_placement
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.slo import Ratio

_KUBERNETES_LABEL: Final = re.compile(
    r"pod-template-hash|controller-revision-hash|(apps|statefulset|topology)\.kubernetes\.io/"
)
_READ_ONLY_VOLUMES: Final = frozenset({"configMap", "secret", "projected", "downwardAPI", "image"})


async def find_replacement_risks(api: KubeApi, mesh: KubernetesSettings, pods: Mapping[str, MemberPod]) -> list[Concern]:
    """Return a risk for each of these pods whose node takes no new pod, or that differs from its template."""
    if not pods or mesh.deploy is not None:
        return []
    nodes, warnings = await list_if_allowed(api, NODES.path()), list[str]()
    for pod in pods.values():
        for reason in (one for node in nodes or () if name_of(node) == pod.node for one in _find_obstacles(node, pod)):
            warnings.append(
                f"the node {pod.node} {reason}: if the run replaces pod {pod.name}, the new pod cannot return there, and stays "
                "Pending if no other node fits"
            )
    for group in mesh.groups:
        workload = await api.find(WORKLOADS[group.kind].path(mesh.namespace, group.workload))
        warnings += _describe_added_labels(workload or {}, [pod for name, pod in pods.items() if name in group.members])
        status = dig(workload, "status", {})
        if group.kind == "statefulset" and status.get("updatedReplicas", 0) < status.get("replicas", 0):
            warnings.append(f"{group.label} has an unfinished update, so a pod that the run replaces may get the new template")
    return [Risk("pod-replacement", text) for text in warnings]


def find_unsaved_data(mesh: KubernetesSettings, pods: Mapping[str, MemberPod]) -> Iterator[Risk]:
    """Yield a risk for each member of a StatefulSet without a writable volume. A Deployment's pods are meant to be replaced."""
    for pod in (pod for name, pod in pods.items() if mesh.group_of(name).kind == "statefulset"):
        writable = {one["name"] for one in dig(pod.raw, "spec.volumes", ()) if _READ_ONLY_VOLUMES.isdisjoint(one)}
        if not any(one["name"] in writable and not one.get("readOnly") for one in pod.spec.get("volumeMounts", ())):
            message = f"the container {pod.container} has no writable volume, so a restart erases any data that only it holds"
            yield Risk("data-loss", message)


def _describe_added_labels(workload: KubeObject, pods: Collection[MemberPod]) -> Iterator[str]:
    template = dig(workload, "spec.template.metadata.labels", {})
    for pod in pods:
        differing = dig(pod.raw, "metadata.labels", {}).items() - template.items()
        if added := sorted(f"{key}={value}" for key, value in differing if not _KUBERNETES_LABEL.match(key)):
            yield (
                f"pod {pod.name} has labels that its template lacks ({', '.join(added)}): if the run replaces the pod, they "
                "are lost unless a controller sets them again"
            )


def _find_obstacles(node: KubeObject, pod: MemberPod) -> Iterator[str]:
    if dig(node, "spec.unschedulable"):
        yield "is cordoned"
        return
    tolerated = {one.get("key", "") for one in dig(pod.raw, "spec.tolerations", ())}
    for taint in dig(node, "spec.taints", ()):
        if taint["effect"] == "NoSchedule" and tolerated.isdisjoint({"", taint["key"]}):
            yield f"has the taint {taint['key']}"


_ROLLING_FAULTS: Final = ("rolling-restart", "rollout", "upgrade")
MAX_EPHEMERAL_CONTAINERS: Final = 20
"""Each adds about 6 kB to its pod, which every controller and kubelet then has to process."""


def describe_lasting_faults(mesh: KubernetesSettings, plans: Sequence[Plan]) -> Iterator[str]:
    """Yield a note that names the faults which stay if the runner's machine is lost."""
    lasting = {"limit-cpu", "limit-memory", "named-lever", "drain-node"}
    lasting |= {"kill", "stop"} if mesh.helper_image else {"stop"} if mesh.stop_by == "scaling" else set()
    faults = [CATALOGUE[step.fault].given(step.parameters) for plan in plans for step in fault_steps(plan.scenario.steps)]
    if names := sorted({fault.kind for fault in faults if lasting & {*fault.pulls} and not fault.momentary}):
        yield (
            f"these faults do not expire by themselves: {', '.join(names)}. If this machine is lost during one of them, run "
            "`meshkit-chaos recover --env FILE` on another."
        )


async def find_pod_warnings(
    api: KubeApi, mesh: KubernetesSettings, pods: Mapping[str, MemberPod], plans: Sequence[Plan]
) -> list[Concern]:
    """Return the risks and warnings for the members' current pods, their disruption budgets and their Services."""
    warnings: list[Concern] = []
    for member in (member for group in mesh.groups for member in group.members):
        if (pod := pods.get(member)) is None:
            warnings.append(f"{member} has no pod, and counts against the blast radius")
        elif not pod.ready:
            state = "Pending" if dig(pod.raw, "status.phase") == "Pending" else "not ready"
            warnings.append(f"{member} is {state}, so the run may not start ({pod.not_ready_reason})")
        elif (count := len(dig(pod.raw, "spec.ephemeralContainers", ()))) > MAX_EPHEMERAL_CONTAINERS:
            warnings.append(
                f"pod {pod.name} has {count} ephemeral containers (more than {MAX_EPHEMERAL_CONTAINERS}), and each crash adds "
                "one: replace the pod to remove them"
            )
    warnings += await _warn_about_steps(api, mesh, pods, plans)
    actions = {one for plan in plans for step in fault_steps(plan.scenario.steps) for one in CATALOGUE[step.fault].pulls}
    if "drain-node" in actions or ("stop" in actions and mesh.stop_by == "eviction"):
        warnings += await _warn_about_budgets(api, mesh, pods)
    if "drain-node" in actions and (spared := ", ".join(one.name for one in plans[0].environment.dependencies)):
        warnings.append(f"a drain does not evict dependencies: to test the loss of {spared} too, list them under `members`")
    if "shape" in actions and (shared := [name for name in pods if mesh.slot_of(name) != name]):
        warnings.append(
            f"a network fault affects all members in a pod, such as {mesh.slot_of(shared[0])} and {shared[0]}, but not the "
            "traffic between them"
        )
    warnings += (
        Risk("unseen-outage", f"{where}: {text}")
        for where, text in (await find_partly_probed_services(api, mesh, plans)).items()
    )
    return list(dict.fromkeys([*warnings, *await _warn_about_services(api, mesh, plans, shapes="shape" in actions)]))


async def _warn_about_steps(
    api: KubeApi, mesh: KubernetesSettings, pods: Mapping[str, MemberPod], plans: Sequence[Plan]
) -> list[Concern]:
    warnings: list[Concern] = []
    replaceable: dict[str, MemberPod] = {}
    for plan in plans:
        members = {name: pod for name, pod in pods.items() if name in plan.capabilities.members}
        warnings += (Risk("unseen-outage", text) for text in warn_about_readiness_lag(plan.scenario, members))
        warnings += _warn_about_throttled_helpers(plan, pods) if mesh.helper_image else ()
        for step in fault_steps(plan.scenario.steps):
            targets = members if CATALOGUE[step.fault].drains else possible_targets(step, plan, pods)
            replaceable |= targets if _replaces_pods(step) or step.fault in LIMITED_RESOURCE else {}
            replaceable |= {
                name: pod for name, pod in targets.items() if _may_back_off(step, pod, mesh) and is_replaceable(pod)
            }
            if {"kill", "stop", "drain-node", "limit-memory"} & {*CATALOGUE[step.fault].pulls} and mesh.deploy is None:
                warnings += find_unsaved_data(mesh, targets)
            warnings += await _warn_about_placement(api, step, plan, members)
            warnings += await _warn_about_drain_size(api, step, plan, members)
            for pod in targets.values():
                warnings += (f"{plan.scenario.id}: {line}" for line in _warn_about_step(step, pod, mesh))
                warnings += _find_emptied_volumes(step, pod, mesh)
    return warnings + await find_replacement_risks(api, mesh, replaceable)


def _warn_about_throttled_helpers(plan: Plan, pods: Mapping[str, MemberPod]) -> Iterator[str]:
    steps = list(fault_steps(plan.scenario.steps))
    limited = {name for step in steps if step.fault == "cpu-pressure" for name in possible_targets(step, plan, pods)}
    for step in steps if limited else ():
        actions = CATALOGUE[step.fault].pulls
        if "shape" in actions or ("pause" in actions and limited.intersection(possible_targets(step, plan, pods))):
            yield (
                f"{plan.scenario.id}: cpu-pressure also slows the helper in the member's pod, so if {step.fault} overlaps it, "
                f"{step.fault} can outlast its hold and the run may give no verdict"
            )


async def _warn_about_placement(api: KubeApi, step: FaultStep, plan: Plan, members: Mapping[str, MemberPod]) -> list[str]:
    try:
        zones = await fetch_zones(api) if step.target.zone else {}
    except ApiRefusal:  # the check of the permissions reports this
        return []
    placements = [
        Placement(node=pod.node, zone=zones.get(pod.node, ""), labels=dig(pod.raw, "metadata.labels", {}))
        for pod in members.values()
    ]
    if not placements or any(matches_placement(step.target, one) for one in placements):
        return []
    existing = describe_existing_placements(step.target, placements)
    return [f"{plan.scenario.id}: no member matches the target of {step.fault} at present{existing}"]


async def _warn_about_drain_size(api: KubeApi, step: FaultStep, plan: Plan, members: Mapping[str, MemberPod]) -> list[str]:
    if (scope := CATALOGUE[step.fault].drains) is None:
        return []
    try:
        zones = await fetch_zones(api) if scope == "zone" else {}
    except ApiRefusal:  # the check of the permissions reports this
        return []
    places = {name: zones.get(pod.node, pod.node) for name, pod in members.items()}
    targeted = {places[name] for name in possible_targets(step, plan, members)}
    named = step.target.zone if scope == "zone" else step.target.node
    return [
        f"{plan.scenario.id}: the {scope} {place} has {count} members, so draining it would exceed the blast radius of "
        f"{plan.blast_radius}; to allow that, set `blast_radius: {{members: {count}}}`"
        for place, count in Counter(places.values()).items()
        if place and place in targeted and (named or place) == place and count > plan.blast_radius
    ]


def _warn_about_step(step: FaultStep, pod: MemberPod, mesh: KubernetesSettings) -> Iterator[str]:
    actions, container = CATALOGUE[step.fault].pulls, f"the container {pod.container}"
    if (probe := pod.spec.get("livenessProbe")) and {"pause", "limit-cpu", "shape"} & {*actions}:
        period, timeout = probe.get("periodSeconds", 10), probe.get("timeoutSeconds", 1)
        patience = (probe.get("failureThreshold", 3) - 1) * max(period, timeout) + timeout
        if step.hold is None or step.hold.seconds >= patience:
            advice = "" if step.may_exit else "; if you expect that, add `may_exit: [target]` to the step"
            yield (
                f"the liveness probe of {container} can fail after {patience}s, which is within the hold of {step.fault}, so "
                f"the kubelet may restart the member{advice}"
            )
    if resource := LIMITED_RESOURCE.get(step.fault):
        yield from _warn_about_limit(step, pod, resource)
    if resource and pod.mounts_temporary_volume:
        yield f"the run cannot pass if {container} restarts under the limit, because a new pod's empty volumes may repair it"
    if step.fault == "rolling-restart" and not pod.spec.keys() & {"readinessProbe", "startupProbe"}:
        yield (
            f"{container} has no readiness probe, so a real rollout may stop the next pod before the new one serves; "
            f"{step.fault} also waits for your `ready` check, so use the fault rollout to test a Deployment's rollout"
        )
    if mesh.helper_image and step.fault == "kill" and pod.pre_stop_sleep_s:
        yield describe_delayed_kill(pod)
    if step.fault == "port-blocked":
        yield "a blocked port stays open to probes, workloads and pods that the environment file does not list"
    if step.parameters.get("links") == "everyone" and step.fault != "dns-failure":
        yield "`links: everyone` covers only members and dependencies; list any proxy between them under `dependencies`"
    if _may_back_off(step, pod, mesh):
        outcome = ", or the revert may replace the pod and give no verdict" if is_replaceable(pod) else ""
        yield f"once {container} has restarted, the kubelet's back-off may prolong the fault{outcome}: give it a memory request"


def _find_emptied_volumes(step: FaultStep, pod: MemberPod, mesh: KubernetesSettings) -> Iterator[Concern]:
    """Name the volumes that a StatefulSet's pod can lose. That is a risk if the fault does not ask for a new pod."""
    owner = dig(pod.raw, "metadata.ownerReferences", ())
    if mesh.deploy is not None or not pod.temporary_volumes or not any(one.get("kind") == "StatefulSet" for one in owner):
        return
    emptied = f"which empties its volumes {', '.join(pod.temporary_volumes)}"
    if _replaces_pods(step):
        yield f"{step.fault} replaces the pod, {emptied}"
    elif step.fault in LIMITED_RESOURCE:
        yield Risk("data-loss", f"{step.fault} replaces the pod if the member restarts under the limit, {emptied}")


def _may_back_off(step: FaultStep, pod: MemberPod, mesh: KubernetesSettings) -> bool:
    return bool(mesh.helper_image) and step.fault in {"kill", "stop", "restart"} and not vary_resources(pod)


def _replaces_pods(step: FaultStep) -> bool:
    return step.fault in _ROLLING_FAULTS or bool(CATALOGUE[step.fault].drains)


def _warn_about_limit(step: FaultStep, pod: MemberPod, resource: str) -> Iterator[str]:
    request = dig(pod.spec, f"resources.requests.{resource}", "0")
    shares = [step.parameters.get("share"), step.ramp.to if step.ramp else None] if resource == "cpu" else []
    limit = dig(pod.spec, f"resources.limits.{resource}")
    if limit and any(Ratio.parse(str(share)).value >= float(parse_quantity(limit)) for share in shares if share):
        yield f"the container {pod.container} already has a CPU limit of {limit}, so {step.fault} needs a lower `share`"
    below = any(Ratio.parse(str(share)).value < float(parse_quantity(request)) for share in shares if share)
    if below:
        yield (
            f"{step.fault} sets a limit below the request of the container {pod.container} "
            f"({request}), and lowers the request too; if other pods take that capacity meanwhile, the request cannot be "
            "restored"
        )
    if resource == "memory" and pod.restarts:
        yield f"pod {pod.name} has restarted, so the kubelet may reject a lower memory limit: replace the pod first"


async def _warn_about_budgets(api: KubeApi, mesh: KubernetesSettings, pods: Mapping[str, MemberPod]) -> list[str]:
    warnings, names = [], {pod.name for pod in pods.values()}
    for budget in await list_if_allowed(api, BUDGETS.path(mesh.namespace)) or ():
        if (selector := dig(budget, "spec.selector")) is None:
            continue
        if names.isdisjoint(map(name_of, await api.items(PODS.path(mesh.namespace), format_label_selector(selector)))):
            continue
        if not dig(budget, "status.disruptionsAllowed", 0):
            warnings.append(f"the disruption budget {name_of(budget)} allows no eviction, so no member can be evicted")
    return warnings


async def find_partly_probed_services(api: KubeApi, mesh: KubernetesSettings, plans: Sequence[Plan]) -> dict[str, str]:
    """Describe each Service through which the run's only client may never meet the pod that a fault has hit."""
    description, found = plans[0].environment, {}
    hosts = {host_of(check, description) for check in network_checks(description, [plan.scenario for plan in plans])}
    names = {host.lower().partition(".")[0] for host in hosts if not host.startswith("${")}
    services = await list_if_allowed(api, SERVICES.path(mesh.namespace)) if names else ()
    for service in (one for one in services or () if name_of(one) in names):
        setting = find_routing_preference(service) if cluster_addresses(service) else "clusterIP: None"
        if setting:
            found[f"Service {name_of(service)}"] = (
                f"with `{setting}`, the run's one client may reach only some pods, so a pass does not show that all clients "
                "are served; probe the members directly too"
            )
    return found


async def _warn_about_services(api: KubeApi, mesh: KubernetesSettings, plans: Sequence[Plan], *, shapes: bool) -> list[Concern]:
    services, description = await list_if_allowed(api, SERVICES.path(mesh.namespace)), plans[0].environment
    warnings: list[Concern] = []
    if shapes and services is None:
        message = "this user may not list Services, so traffic through a Service could escape a network fault unnoticed"
        warnings.append(Risk("unseen-outage", message))
    if mesh.with_reach_resolved(inside=api.connection.context.in_cluster).reach == "direct":
        return warnings
    names = {name_of(service) for service in services or ()} - {name for group in mesh.groups for name in group.members}
    for host in (host_of(check, description) for check in network_checks(description, [plan.scenario for plan in plans])):
        if (name := host.removesuffix(f".{mesh.namespace}")) in names:
            warnings.append(
                f"the host {host} does not lead to the Service from outside the cluster: write {name}.{mesh.namespace}.svc"
            )
        elif service_name_of(host) and not mesh.helper_image:
            warnings.append(
                f"the host {host} does not lead to the Service from outside the cluster, unless you set `helper_image`"
            )
    return warnings
