"""Preflight checks that name everything a cluster lacks for a run. They only read, or create with ``dryRun``."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from meshkit_chaos.environments.kinds.kubernetes.client.api import DRY_RUN, ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    ACCESS_REVIEWS,
    NETWORK_CHAOS,
    POD_CHAOS,
    POD_METRICS,
    PODS,
    Object,
    at,
)
from meshkit_chaos.environments.kinds.kubernetes.levers.chaos_objects import selecting
from meshkit_chaos.environments.kinds.kubernetes.levers.limits import cannot_limit
from meshkit_chaos.environments.kinds.kubernetes.levers.metering import NO_IMAGE, meter_pod
from meshkit_chaos.environments.kinds.kubernetes.levers.pausing import helper_pod
from meshkit_chaos.environments.kinds.kubernetes.levers.scope import side_by_side
from meshkit_chaos.environments.kinds.kubernetes.needs import OF_CHAOS_MESH, AccessRight, ClusterNeed, rights_for
from meshkit_chaos.environments.kinds.kubernetes.pods import WorkloadPods
from meshkit_chaos.scenario.kinds.kubernetes.settings import KubernetesMesh


async def cluster_lacks(api: KubeApi, mesh: KubernetesMesh, needs: Collection[ClusterNeed]) -> list[str]:
    """Return a message for each needed component that is not installed, and for the rights that the user lacks."""
    reasons = []
    if any(need in needs for need in OF_CHAOS_MESH) and not await api.served(POD_CHAOS.version):
        reasons.append("Chaos Mesh is not installed; it is needed for kill, network faults, and a stop with a hold")
    resizes = ClusterNeed.CPU in needs or ClusterNeed.MEMORY in needs
    if resizes and all(one["name"] != "pods/resize" for one in await api.served(PODS.version)):
        reasons.append(
            "this cluster cannot resize pods in place (Kubernetes 1.33), which cpu-pressure and memory-pressure need"
        )
    if ClusterNeed.MEMORY in needs and not await api.served(POD_METRICS.version) and (why := await cannot_meter(api, mesh)):
        reasons.append(
            f"metrics-server is not installed, and memory-pressure needs it or the helper pod to read memory use ({why})"
        )
    if denied := await _denied(api, mesh, [need for need in needs if need is not ClusterNeed.METERING]):
        reasons.append(denied)
    return reasons


async def cannot_meter(api: KubeApi, mesh: KubernetesMesh) -> str:
    """Return the reason why the helper pod that measures limits cannot run, or "" if it can.

    A run starts without this helper, but cannot pass unless the member is OOM-killed.
    """
    if mesh.pause_helper is None:
        return NO_IMAGE
    if denied := await _denied(api, mesh, [ClusterNeed.METERING]):
        return denied
    if not mesh.helper_namespace:  # the run's own namespace does not exist yet
        return ""
    trial = meter_pod({"name": "meshkit-chaos-trial"}, image=mesh.pause_helper.image, node="any", pod_uid="0")
    return await _not_admitted(api, "the helper pod that measures limits", PODS.path(mesh.helper_namespace), trial)


async def _denied(api: KubeApi, mesh: KubernetesMesh, needs: Collection[ClusterNeed]) -> str:
    """Return a message that lists the needed rights which the user lacks, or "" if there are none."""
    wanted = list(dict.fromkeys(right for need in needs for right in rights_for(need, mesh)))
    allowed = await side_by_side(_may(api, right) for right in wanted)
    denied = [right for right, may in zip(wanted, allowed, strict=True) if not may]
    return f"this user may not {_in_words(denied)} (`meshkit-chaos env rbac` prints the roles)" if denied else ""


async def _not_admitted(api: KubeApi, what: str, path: str, trial: Object) -> str:
    """Create an object with ``dryRun``, and return the reason why the cluster rejects it, or "" if it is admitted."""
    try:
        await api.create(path, trial, DRY_RUN)
    except ApiRefusal as refusal:
        return f"the cluster does not admit {what}: {refusal.said} ({refusal.hint})".removesuffix(" ()")
    return ""


async def _may(api: KubeApi, right: AccessRight) -> bool:
    """Return whether the current user has a right, according to a SelfSubjectAccessReview."""
    resource, _, below = right.resource.partition("/")
    asked = {**right._asdict(), "resource": resource, "subresource": below}
    review = await api.create(ACCESS_REVIEWS.path(), ACCESS_REVIEWS.new({}, spec={"resourceAttributes": asked}))
    return bool(at(review, "status.allowed"))


def _in_words(rights: Collection[AccessRight]) -> str:
    verbs: dict[str, list[str]] = {}
    for right in rights:
        verbs.setdefault(right.resource + (f" in {right.namespace}" if right.namespace else ""), []).append(right.verb)
    return ", ".join(f"{'/'.join(several)} {what}" for what, several in verbs.items())


async def mesh_lacks(api: KubeApi, mesh: KubernetesMesh, pods: WorkloadPods, needs: Collection[ClusterNeed]) -> list[str]:
    """Return the reasons why the needed faults cannot be injected into a workload that is already running."""
    workload = await pods.workload()
    if workload is None:
        return [pods.missing]
    if reasons := list(workload_lacks(workload, mesh, needs, count=len(pods.members))):
        return reasons
    running = (await pods.look()).values()
    for need, resource in ((ClusterNeed.CPU, "cpu"), (ClusterNeed.MEMORY, "memory")):
        reasons += {f"{need.value}: {why}" for pod in running if need in needs and (why := cannot_limit(pod.spec, resource))}
    return reasons + [why for trial in _trials(mesh, needs) if (why := await _not_admitted(api, *trial))]


def _trials(mesh: KubernetesMesh, needs: Collection[ClusterNeed]) -> Iterator[tuple[str, str, Object]]:
    """Yield the description, API path and body of a harmless object for each needed fault, for a dry run.

    Webhooks and policies may reject what roles allow. These objects would affect no pod even if they were created.
    """
    metadata, nobody = (
        {"name": "meshkit-chaos-trial"},
        {"duration": "1s", **selecting(mesh.namespace, ["meshkit-chaos-nobody"])},
    )
    if ClusterNeed.CRASH in needs or ClusterNeed.HOLD in needs:
        yield "a PodChaos", POD_CHAOS.path(mesh.namespace), POD_CHAOS.new(metadata, spec={"action": "pod-failure", **nobody})
    if ClusterNeed.LINKS in needs:
        cut = NETWORK_CHAOS.new(metadata, spec={"action": "partition", **nobody})
        yield "a NetworkChaos", NETWORK_CHAOS.path(mesh.namespace), cut
    if ClusterNeed.PAUSE in needs and mesh.pause_helper is not None:
        helper = helper_pod(metadata, image=mesh.pause_helper.image, node="any", container_id="0" * 64, seconds=0)
        yield "the helper pod that pauses members", PODS.path(mesh.helper_namespace), helper


def workload_lacks(workload: Object, mesh: KubernetesMesh, needs: Collection[ClusterNeed], *, count: int) -> Iterator[str]:
    """Yield each way in which a workload differs from the environment file, or lets a fault reach beyond its pods."""
    what = f"{mesh.workload_kind} {mesh.workload}"
    if (replicas := at(workload, "spec.replicas", 1)) != count:
        yield f"{what} has {replicas} replicas, but the blast radius was planned for {count}: check `count` under `members`"
    if at(workload, "spec.ordinals.start"):
        yield f"{what} does not number its pods from 0, which the member names require"
    containers = [str(at(one, "name")) for one in at(workload, "spec.template.spec.containers", ())]
    if mesh.container and mesh.container not in containers:
        yield f"{what} has no container {mesh.container}; it has {', '.join(containers)}"
    if ClusterNeed.LINKS in needs and at(workload, "spec.template.spec.hostNetwork"):
        yield f"the pods of {what} use the host network, so a network fault would affect the whole node"
    if ClusterNeed.SCALING in needs and at(workload, "spec.persistentVolumeClaimRetentionPolicy.whenScaled") == "Delete":
        yield f"{what} deletes a member's volume when it is scaled down: choose another `stop_by`"
