"""Finds the reasons why a plan cannot run on the members' pods, including their Deployment's strategy."""

import math
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh import ONE_QUEUE_PER_LINK
from meshkit_chaos.environments.kinds.kubernetes.actions.resource_limits import explain_cannot_limit
from meshkit_chaos.environments.kinds.kubernetes.checks.needs import ClusterNeed, keeps_members_down
from meshkit_chaos.environments.kinds.kubernetes.client.api import DRY_RUN, ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    PODS,
    SERVICES,
    WORKLOADS,
    KubeObject,
    dig,
    name_of,
)
from meshkit_chaos.environments.kinds.kubernetes.injector.image_check import find_image_problems, has_run_image
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import explain_not_admitted
from meshkit_chaos.environments.kinds.kubernetes.injector.limit_ranges import create_within_limits
from meshkit_chaos.environments.kinds.kubernetes.injector.manifests import (
    as_member,
    as_root_with,
    build_network_helper,
    build_process_helper,
    build_service_client,
)
from meshkit_chaos.environments.kinds.kubernetes.pods.members import HELD_SUFFIX, MemberPod
from meshkit_chaos.environments.kinds.kubernetes.pods.services import service_name_of, services_of
from meshkit_chaos.environments.link_rules.rules import QDISCS_BY_FAULT
from meshkit_chaos.environments.members.requests import host_of, network_checks
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.faults.builtin.upgrade import is_done_by_controller
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.plan.overlapping_faults import certain_targets, certainly_active_before
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import PUBLIC_HELPER_IMAGE, KubernetesSettings, MemberGroup
from meshkit_chaos.scenario.model import FaultStep

_DEFAULT_SHARE: Final = "25%"


@dataclass(frozen=True, slots=True)
class Strategy:
    """A Deployment's strategy, with its limits as numbers of pods."""

    name: str
    surge: int
    unavailable: int
    is_paused: bool

    @classmethod
    def of(cls, deployment: KubeObject) -> Strategy:
        """Resolve percentages as the controller does: the surge is rounded up, and the unavailable pods are rounded down."""
        replicas, is_paused = dig(deployment, "spec.replicas", 1), bool(dig(deployment, "spec.paused"))
        if dig(deployment, "spec.strategy.type") == "Recreate":
            return cls("Recreate", 0, replicas, is_paused)

        def count(key: str) -> float:
            limit = str(dig(deployment, "spec.strategy.rollingUpdate", {}).get(key, _DEFAULT_SHARE))
            return int(limit[:-1]) * replicas / 100 if limit.endswith("%") else int(limit)

        surge, unavailable = math.ceil(count("maxSurge")), min(math.floor(count("maxUnavailable")), replicas)
        return cls("RollingUpdate", surge, unavailable if surge or unavailable else 1, is_paused)

    def __str__(self) -> str:
        return f"{self.name}, which adds up to {self.surge} and takes down up to {self.unavailable} of its pods at once"


def find_rolled_out_groups(mesh: KubernetesSettings, plans: Iterable[Plan]) -> Iterator[MemberGroup]:
    """Yield the Deployments whose controller replaces their pods in these plans."""
    steps = (node.step for plan in plans for node in plan.nodes if isinstance(node, InjectNode))
    yield from dict.fromkeys(mesh.group_of(step.target.names[0]) for step in steps if is_done_by_controller(step.parameters))


async def fetch_strategies(api: KubeApi, mesh: KubernetesSettings, plans: Iterable[Plan]) -> dict[MemberGroup, Strategy]:
    """Return the strategy of each Deployment that these plans roll out."""
    paths = {one: WORKLOADS[one.kind].path(mesh.namespace, one.workload) for one in find_rolled_out_groups(mesh, plans)}
    return {group: Strategy.of(await api.get(path)) for group, path in paths.items()}


def find_strategy_problems(strategies: Mapping[MemberGroup, Strategy], plan: Plan) -> Iterator[str]:
    """Yield the reasons why a plan cannot roll these Deployments out."""
    for group, strategy in strategies.items():
        if strategy.is_paused:
            yield f"{group.label} is paused, so it cannot roll out: resume it"
        if strategy.unavailable > plan.blast_radius:
            yield (
                f"the strategy of {group.label} is {strategy}, but the blast radius is {plan.blast_radius}: set blast_radius: "
                f"{{members: {strategy.unavailable}}} in the scenario"
            )


LIMITED_RESOURCE: Final = {"cpu-pressure": "cpu", "memory-pressure": "memory"}
_USE_BUILT_IN: Final = f"add `helper_image: {PUBLIC_HELPER_IMAGE}` to the environment file"
_HOLD_REMEDY: Final = (
    "use the fault `restart` instead of `kill`, and `rolling-restart` or `stop_by: scaling` instead of `stop`; or exclude "
    "namespace {namespace} in the `namespaceSelector` of that policy's webhook or binding"
)
_QUEUED_BY_CHAOS_MESH: Final = frozenset({*QDISCS_BY_FAULT, "packet-loss"})


def possible_targets(step: FaultStep, plan: Plan, pods: Mapping[str, MemberPod]) -> dict[str, MemberPod]:
    """Return the pods of the members that a step may target."""
    names = (step.target.dependency,) if step.target.dependency else step.target.names or plan.capabilities.members
    return {name: pods[name] for name in names if name in pods}


async def list_if_allowed(api: KubeApi, path: str) -> list[KubeObject] | None:
    """List objects, or return None if the user may not. Roles from earlier versions lack some rights to read."""
    try:
        return await api.items(path)
    except ApiRefusal:
        return None


async def find_plan_problems(
    api: KubeApi,
    mesh: KubernetesSettings,
    pods: Mapping[str, MemberPod],
    plan: Plan,
    needs: Collection[ClusterNeed],
    *,
    starting: bool = True,
) -> list[str]:
    """Return the reasons why a plan cannot run. Unless a run is ``starting``, the image is tried only to check the kernel."""
    steps, services = list(fault_steps(plan.scenario.steps)), await list_if_allowed(api, SERVICES.path(mesh.namespace))
    reasons = [
        f"{step.fault}: {reason}"
        for step in steps
        for pod in possible_targets(step, plan, pods).values()
        if step.fault in LIMITED_RESOURCE and (reason := explain_cannot_limit(pod.spec, LIMITED_RESOURCE[step.fault]))
    ]
    reasons += find_strategy_problems(await fetch_strategies(api, mesh, [plan]), plan)
    if ClusterNeed.LINKS in needs:
        reasons += _find_chaos_mesh_gaps(plan, pods.values(), services or ())
    if ClusterNeed.SERVICE in needs and services is not None:
        reasons += _find_unknown_services(plan, mesh, services)
    if ClusterNeed.SERVICE in needs and pods and not starting:
        client = build_service_client(
            {"name": "meshkit-chaos-trial"}, mesh.helper_image, next(iter(pods.values())), mesh.namespace
        )
        try:
            await create_within_limits(api, PODS.path(mesh.namespace), client, DRY_RUN)
        except ApiRefusal as error:
            reasons.append(f"the cluster does not admit the pod that sends requests to Services: {error.said}")
    if not keeps_members_down(plan.scenario, mesh):
        needs = set(needs) - {ClusterNeed.IMAGE_HOLD}
    targeted = {mesh.group_of(member) for step in steps for member in possible_targets(step, plan, pods)}
    for group, pod in {mesh.group_of(member): pod for member, pod in pods.items() if pod.running}.items():
        relevant = needs if group in targeted else {ClusterNeed.NETWORK_HELPER}.intersection(needs)  # peers get rules too
        reasons += [reason async for reason in _try_admission(api, mesh, pod, relevant)]
    faults = list(dict.fromkeys(step.fault for step in steps))
    untried = starting and not any(has_run_image(pod, mesh.helper_image) for pod in pods.values())
    if ClusterNeed.IMAGE_CHECK in needs and not reasons and (untried or QDISCS_BY_FAULT.keys() & faults):
        reasons += await find_image_problems(api, mesh, pods.values(), faults)
    return list(dict.fromkeys(reasons))


async def _try_admission(
    api: KubeApi, mesh: KubernetesSettings, pod: MemberPod, needs: Collection[ClusterNeed]
) -> AsyncIterator[str]:
    """Yield the reasons why the cluster would reject the built-in injector's changes to a pod."""
    image = mesh.helper_image
    if ClusterNeed.NETWORK_HELPER in needs and (reason := await explain_not_admitted(api, pod, build_network_helper(image))):
        if "violates PodSecurity" in reason:
            level = reason.partition("violates PodSecurity ")[2].partition(": ")[0]
            reason = (
                f"the Pod Security level {level} rejects NET_ADMIN (namespace {mesh.namespace} needs the level `privileged`)"
            )
        yield f"the cluster does not admit the helper for network faults: {reason}"
    if ClusterNeed.PROCESS_HELPER in needs and ClusterNeed.NODE_HELPER not in needs:
        helpers = [build_process_helper(image, pod, context) for context in (as_root_with("SYS_PTRACE"), as_member(pod))]
        if await explain_not_admitted(api, pod, helpers[0]) and (reason := await explain_not_admitted(api, pod, helpers[1])):
            yield f"the cluster does not admit the helper that kills or freezes members: {_with_advice(reason, pod)}"
    if ClusterNeed.IMAGE_HOLD in needs:
        try:
            await api.patch(
                pod.path, {"spec": {"containers": [{"name": pod.container, "image": pod.image + HELD_SUFFIX}]}}, DRY_RUN
            )
        except ApiRefusal as error:
            reason = _with_advice(error.said, pod)
            yield f"the cluster does not admit the change of image that keeps a member down: {reason}" + (
                "" if reason != error.said else f" ({_HOLD_REMEDY.format(namespace=mesh.namespace)})"
            )


def _with_advice(rejection: str, pod: MemberPod) -> str:
    """Add the remedy if Pod Security rejects a change because of a helper that it admitted under an earlier level."""
    earlier = any(f'"{one["name"]}"' in rejection for one in dig(pod.raw, "spec.ephemeralContainers", ()))
    return f"{rejection}; replace the pod {pod.name} to remove its earlier helpers" if earlier else rejection


def _find_unknown_services(plan: Plan, mesh: KubernetesSettings, services: Sequence[KubeObject]) -> Iterator[str]:
    known = [f"{name_of(service)}.{mesh.namespace}.svc" for service in services]
    for check in network_checks(plan.environment, [plan.scenario]):
        host = service_name_of(host_of(check, plan.environment).replace("${member.namespace}", mesh.namespace))
        if host and "${" not in host and not any(f".{host}".endswith(f".{name}") for name in known):
            yield f"{host} is not a Service in namespace {mesh.namespace}, which has {', '.join(known) or 'none'}"


def _find_chaos_mesh_gaps(plan: Plan, pods: Collection[MemberPod], services: Sequence[KubeObject]) -> Iterator[str]:
    """Yield the ways in which traffic would escape a fault that Chaos Mesh reports as injected."""
    if any(":" in address for pod in pods for address in pod.addresses):
        yield f"the members have IPv6 addresses, and IPv6 traffic escapes Chaos Mesh: {_USE_BUILT_IN}"
    nodes = [node for node in plan.nodes if isinstance(node, InjectNode) and "shape" in CATALOGUE[node.step.fault].pulls]
    queued = {node.id: node for node in nodes if node.step.fault in _QUEUED_BY_CHAOS_MESH}
    if queued and (names := sorted({name_of(service) for pod in pods for service in services_of(pod.raw, services)})):
        yield f"traffic through the Service {names[0]} escapes all faults of Chaos Mesh but a partition: {_USE_BUILT_IN}"
    members = plan.capabilities.members
    for name, earlier in certainly_active_before(plan.nodes).items():
        for other in (queued[one] for one in earlier if one in queued and name in queued):
            one = queued[name]
            same_links = all(one.step.parameters.get(key) == other.step.parameters.get(key) for key in ("way", "peers"))
            same_role = one.step.target.role is not None and one.step.target == other.step.target
            if same_links and (same_role or certain_targets(one, members) & certain_targets(other, members)):
                yield f"{ONE_QUEUE_PER_LINK}, but {other.id} and {name} overlap: {_USE_BUILT_IN}"
