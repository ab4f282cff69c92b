"""Finds pods that would not come back as they were if a fault or its revert restarted or deleted them."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import NODES, WORKLOADS, KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.member_pods import MemberPod
from meshkit_chaos.environments.kinds.kubernetes.plan_problems import list_if_allowed
from meshkit_chaos.environments.risks import Concern, Risk
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings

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
