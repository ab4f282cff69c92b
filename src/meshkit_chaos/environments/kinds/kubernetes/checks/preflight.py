"""Preflight checks that name everything a cluster lacks for a run. They only read, or create with ``dryRun``."""

from collections.abc import Collection, Iterator

from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh import build_pod_selector
from meshkit_chaos.environments.kinds.kubernetes.actions.context import gather_all
from meshkit_chaos.environments.kinds.kubernetes.actions.pause import build_pause_pod
from meshkit_chaos.environments.kinds.kubernetes.actions.usage import NO_IMAGE_MESSAGE, build_meter_pod
from meshkit_chaos.environments.kinds.kubernetes.checks.needs import (
    CHAOS_MESH_NEEDS,
    LIMIT_NEEDS,
    OPTIONAL_NEEDS,
    AccessRight,
    ClusterNeed,
    rights_for,
)
from meshkit_chaos.environments.kinds.kubernetes.client.api import DRY_RUN, ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    ACCESS_REVIEWS,
    NETWORK_CHAOS,
    POD_CHAOS,
    POD_METRICS,
    PODS,
    KubeObject,
    dig,
)
from meshkit_chaos.environments.kinds.kubernetes.injector.limit_ranges import create_within_limits
from meshkit_chaos.environments.kinds.kubernetes.pods.members import WorkloadPods
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import PUBLIC_HELPER_IMAGE, KubernetesSettings, MemberGroup


async def find_cluster_problems(api: KubeApi, mesh: KubernetesSettings, needs: Collection[ClusterNeed]) -> list[str]:
    """Return a message for each needed component that is not installed, and for the rights that the user lacks."""
    reasons = []
    if any(need in needs for need in CHAOS_MESH_NEEDS) and not await api.list_resource_types(POD_CHAOS.version):
        reasons.append(
            f"Chaos Mesh is not installed: add `helper_image: {PUBLIC_HELPER_IMAGE}` to the environment file to run without it"
        )
    resizes = ClusterNeed.CPU in needs or ClusterNeed.MEMORY in needs
    if resizes and all(resource["name"] != "pods/resize" for resource in await api.list_resource_types(PODS.version)):
        reasons.append(
            "this cluster cannot resize pods in place (Kubernetes 1.33), which cpu-pressure and memory-pressure need"
        )
    elif ClusterNeed.MEMORY in needs and dig(await api.find("/version"), "gitVersion", "").startswith("v1.33."):
        reasons.append("memory-pressure needs Kubernetes 1.34, because 1.33 cannot lower a memory limit in place")
    if (
        ClusterNeed.MEMORY in needs
        and not await api.list_resource_types(POD_METRICS.version)
        and (reason := await explain_cannot_meter(api, mesh))
    ):
        reasons.append(
            f"metrics-server is not installed, and memory-pressure needs it or the helper pod to read memory use ({reason})"
        )
    if denied := await _describe_missing_rights(api, mesh, [need for need in needs if need not in OPTIONAL_NEEDS]):
        reasons.append(denied)
    return reasons


async def warn_about_metering(api: KubeApi, mesh: KubernetesSettings, needs: Collection[ClusterNeed]) -> list[str]:
    """Return a warning if the effect of the needed CPU or memory limits cannot be measured."""
    faults = " and ".join(need.value for need in LIMIT_NEEDS if need in needs)
    if faults and (reason := await explain_cannot_meter(api, mesh)):
        return [f"{faults} cannot be measured, so a run in which the member survives cannot pass: {reason}"]
    return []


async def explain_cannot_meter(api: KubeApi, mesh: KubernetesSettings) -> str:
    """Return why the helper pod that measures the effect of CPU and memory limits cannot run, or "" if it can.

    A run starts without this helper, but cannot pass unless the member is OOM-killed.
    """
    if not mesh.node_helper_image:
        return NO_IMAGE_MESSAGE
    if denied := await _describe_missing_rights(api, mesh, [ClusterNeed.METERING]):
        return denied
    if not mesh.helper_namespace:  # the run's own namespace does not exist yet
        return ""
    test_pod = build_meter_pod({"name": "meshkit-chaos-trial"}, image=mesh.node_helper_image, node="any", pod_uid="0")
    return await _try_admission(api, "the helper pod that measures limits", PODS.path(mesh.helper_namespace), test_pod)


async def _describe_missing_rights(api: KubeApi, mesh: KubernetesSettings, needs: Collection[ClusterNeed]) -> str:
    """Return a message that lists the needed rights which the user lacks, or "" if there are none."""
    wanted = list(dict.fromkeys(right for need in needs for right in rights_for(need, mesh)))
    allowed = await gather_all(_has_right(api, right) for right in wanted)
    denied = [right for right, is_allowed in zip(wanted, allowed, strict=True) if not is_allowed]
    return f"this user may not {_format_rights(denied)} (apply the roles from `meshkit-chaos env rbac` again)" if denied else ""


async def _try_admission(api: KubeApi, label: str, path: str, body: KubeObject) -> str:
    """Create a Kubernetes object with ``dryRun``, and return why the cluster rejects it, or "" if it is admitted.

    ``label`` names the object in the message.
    """
    try:
        await create_within_limits(api, path, body, DRY_RUN)
    except ApiRefusal as error:
        return f"the cluster does not admit {label}: {error.said} ({error.hint})".removesuffix(" ()")
    return ""


async def _has_right(api: KubeApi, right: AccessRight) -> bool:
    """Return whether the current user has a right, according to a SelfSubjectAccessReview."""
    resource, _, subresource = right.resource.partition("/")
    attributes = {**right._asdict(), "resource": resource, "subresource": subresource}
    review = await api.create(ACCESS_REVIEWS.path(), ACCESS_REVIEWS.new({}, spec={"resourceAttributes": attributes}))
    return bool(dig(review, "status.allowed"))


def _format_rights(rights: Collection[AccessRight]) -> str:
    verbs: dict[str, list[str]] = {}
    for right in rights:
        verbs.setdefault(right.resource + (f" in {right.namespace}" if right.namespace else ""), []).append(right.verb)
    return ", ".join(f"{'/'.join(names)} {resource}" for resource, names in verbs.items())


async def find_running_workload_problems(
    api: KubeApi, mesh: KubernetesSettings, pods: WorkloadPods, needs: Collection[ClusterNeed]
) -> list[str]:
    """Return the reasons why the needed faults cannot be injected into a workload that is already running."""
    reasons: list[str] = []
    for group in mesh.groups:
        workload = await pods.fetch_workload(group)
        reasons += find_workload_spec_problems(workload, group, needs) if workload else [pods.describe_missing(group)]
    return list(dict.fromkeys(reasons)) or [
        reason for dry_run in _build_dry_run_objects(mesh, needs) if (reason := await _try_admission(api, *dry_run))
    ]


def _build_dry_run_objects(mesh: KubernetesSettings, needs: Collection[ClusterNeed]) -> Iterator[tuple[str, str, KubeObject]]:
    """Yield a harmless Kubernetes object for each needed fault type, to test with a dry run that it would be admitted.

    Each item is a description, an API path and a body. Webhooks and policies may reject what roles allow. These objects would
    affect no pod even if they were created.
    """
    metadata, harmless = (
        {"name": "meshkit-chaos-trial"},
        {"duration": "1s", **build_pod_selector(mesh.namespace, ["meshkit-chaos-nobody"])},
    )
    if ClusterNeed.CRASH in needs or ClusterNeed.HOLD in needs:
        yield "a PodChaos", POD_CHAOS.path(mesh.namespace), POD_CHAOS.new(metadata, spec={"action": "pod-failure", **harmless})
    if ClusterNeed.LINKS in needs:
        partition = NETWORK_CHAOS.new(metadata, spec={"action": "partition", **harmless})
        yield "a NetworkChaos", NETWORK_CHAOS.path(mesh.namespace), partition
    if ClusterNeed.PAUSE in needs and mesh.pause_helper is not None:
        helper = build_pause_pod(metadata, image=mesh.pause_helper.image, node="any", container_id="0" * 64, seconds=0)
        yield "the helper pod that pauses members", PODS.path(mesh.helper_namespace), helper


def find_workload_spec_problems(workload: KubeObject, group: MemberGroup, needs: Collection[ClusterNeed]) -> Iterator[str]:
    """Yield each way in which a workload differs from the environment file, or lets a fault reach beyond its pods."""
    label, count = group.label, len(group.members)
    if (replicas := dig(workload, "spec.replicas", 1)) != count:
        hint = "check `count` under `members`, or omit it and pass the file instead of an id"
        hint += ", and note that a dependency must have one replica" if count == 1 else ""
        yield f"{label} has {replicas} replicas, but the blast radius was planned for {count}: {hint}"
    if dig(workload, "spec.ordinals.start"):
        yield f"{label} does not number its pods from 0, which the member names require"
    containers = [str(dig(container, "name")) for container in dig(workload, "spec.template.spec.containers", ())]
    if group.container and group.container not in containers:
        if any(one["name"] == group.container for one in dig(workload, "spec.template.spec.initContainers", ())):
            yield f"{group.container} is in the initContainers of {label} and cannot be a member: use {containers[0]}"
        else:
            yield f"{label} has no container {group.container}; it has {', '.join(containers)}"
    if {ClusterNeed.LINKS, ClusterNeed.NETWORK_HELPER} & {*needs} and dig(workload, "spec.template.spec.hostNetwork"):
        yield f"the pods of {label} use the host network, so a network fault would affect the whole node"
    if ClusterNeed.SCALING in needs and dig(workload, "spec.persistentVolumeClaimRetentionPolicy.whenScaled") == "Delete":
        yield f"{label} deletes a member's volume when it is scaled down: choose another `stop_by`"
