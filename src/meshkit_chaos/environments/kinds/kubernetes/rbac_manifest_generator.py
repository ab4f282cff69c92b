"""Generates least-privilege RBAC roles, and admission policies for the restrictions that a role cannot express.

Chaos Mesh acts with its own rights, so a user who may create its objects in one namespace can reach pods in all namespaces. A
user who may create a pod with ``hostPID`` could run anything in it. A role for namespaces that do not exist yet applies in
every namespace.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.pause import PAUSE_SCRIPT
from meshkit_chaos.environments.kinds.kubernetes.actions.resource_usage_monitor import (
    CGROUP_MOUNT_PATH,
    HOST_CGROUP_DIR,
    METER_SCRIPT,
    NOBODY_UID,
)
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import POD_CHAOS, KubeObject
from meshkit_chaos.environments.kinds.kubernetes.required_features_and_permissions import (
    CHAOS_MESH_NEEDS,
    AccessRight,
    ClusterNeed,
    rights_for,
)
from meshkit_chaos.environments.kinds.kubernetes.run_namespace import NAMESPACE_PREFIX
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings

_RBAC: Final = "rbac.authorization.k8s.io"
_ADMISSION: Final = "admissionregistration.k8s.io/v1"
_CEL_NO_EXTRA_FIELDS: Final = " && ".join(
    f"!has(c.{key})" for key in ("env", "envFrom", "lifecycle", "livenessProbe", "readinessProbe", "startupProbe")
)
_FAULT_VALIDATIONS: Final = {
    "a fault must name its pods, and only pods in its own namespace": (
        "([object.spec.selector] + (has(object.spec.target) ? [object.spec.target.selector] : [])).all(s, "
        "has(s.namespaces) && s.namespaces == [request.namespace] "
        "&& has(s.pods) && size(s.pods) == 1 && request.namespace in s.pods)"
    ),
    "a lasting fault must have a duration": "object.spec.action == 'container-kill' || has(object.spec.duration)",
    "a fault must not target other clusters or external addresses": "!has(object.spec.remoteCluster) && "
    "!has(object.spec.externalTargets)",
}


def build_rbac_manifests(
    mesh: KubernetesSettings, needs: Collection[ClusterNeed], *, account: tuple[str, str], more: Iterable[AccessRight] = ()
) -> list[KubeObject]:
    """Return the admission policies, service account, roles and bindings that grant the RBAC rights which runs need.

    ``account`` is the namespace and name of the service account. ``more`` holds additional rights to grant. The policies come
    first, so that no right ever exists without them.
    """
    account_namespace, name = account
    title = f"{name}.{account_namespace}.{mesh.namespace or 'deployed'}.{mesh.workload}"
    documents = []
    for suffix, rule, validations in _needed_policies(mesh, needs):
        documents += _build_policy_and_binding(
            f"{title}.{suffix}", rule, validations, user=f"system:serviceaccount:{account_namespace}:{name}"
        )
    documents.append({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name, "namespace": account_namespace}})
    rights = {*more, *(right for need in needs for right in rights_for(need, mesh))}
    for namespace in sorted({right.namespace for right in rights}):
        kind, location = ("Role", {"namespace": namespace}) if namespace else ("ClusterRole", {})
        role = {"apiVersion": f"{_RBAC}/v1", "kind": kind, "metadata": {"name": title, **location}}
        binding = {
            "kind": f"{kind}Binding",
            "roleRef": {"apiGroup": _RBAC, "kind": kind, "name": title},
            "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": account_namespace}],
        }
        documents += [
            role | {"rules": _build_role_rules(right for right in rights if right.namespace == namespace)},
            role | binding,
        ]
    return documents


def _build_role_rules(rights: Iterable[AccessRight]) -> list[KubeObject]:
    verbs: dict[tuple[str, str, str], list[str]] = {}
    for right in sorted(rights):
        verbs.setdefault((right.group, right.resource, right.name), []).append(right.verb)
    return [
        {"apiGroups": [group], "resources": [resource], **({"resourceNames": [name]} if name else {}), "verbs": allowed}
        for (group, resource, name), allowed in verbs.items()
    ]


def _needed_policies(
    mesh: KubernetesSettings, needs: Collection[ClusterNeed]
) -> Iterator[tuple[str, KubeObject, Mapping[str, str]]]:
    """Yield the name suffix, resource rule and CEL validations of each admission policy that is needed."""
    if any(need in needs for need in CHAOS_MESH_NEEDS):
        yield (
            "faults",
            {"apiGroups": [POD_CHAOS.group], "resources": ["*"], "operations": ["CREATE", "UPDATE"]},
            _FAULT_VALIDATIONS,
        )
    if (ClusterNeed.PAUSE in needs or ClusterNeed.METERING in needs) and mesh.pause_helper is not None:
        yield (
            "helper",
            {"apiGroups": [""], "resources": ["pods"], "operations": ["CREATE"]},
            _helper_pod_validations(mesh.pause_helper.image, needs),
        )
    if mesh.deploy is not None:
        own = f"(request.kind.kind == 'Namespace' ? request.name : request.namespace).startsWith('{NAMESPACE_PREFIX}')"
        if mesh.helper_namespace:
            own += f" || (request.kind.kind == 'Pod' && request.namespace == '{mesh.helper_namespace}')"
        everything = {"apiGroups": ["*"], "resources": ["*/*"], "operations": ["*"]}
        yield "namespaces", everything, {"a run may change only the namespaces that runs created": own}


def _helper_pod_validations(image: str, needs: Collection[ClusterNeed]) -> dict[str, str]:
    """Return CEL admission rules, by error message, that admit only this tool's exact helper pods.

    The helper pods pause a member or read its cgroup counters.
    """
    if ClusterNeed.METERING not in needs:
        return _pause_pod_validations(image)
    meter = _meter_pod_expression(image)
    if ClusterNeed.PAUSE not in needs:
        return {
            "only the helper pods of this version are allowed; after an upgrade, apply `meshkit-chaos env rbac` again": meter
        }
    return {message: f"({meter}) || ({expression})" for message, expression in _pause_pod_validations(image).items()}


def _meter_pod_expression(image: str) -> str:
    """Return a CEL expression that is true only for the helper pod that reads cgroup counters."""
    command = json.dumps(["sh", "-c", METER_SCRIPT])
    return (
        "!has(object.spec.hostPID) && !has(object.spec.hostNetwork) && !has(object.spec.initContainers) "
        f"&& has(object.spec.volumes) && object.spec.volumes.all(v, has(v.hostPath) && v.hostPath.path == '{HOST_CGROUP_DIR}') "
        f"&& object.spec.containers.all(c, c.image == {json.dumps(image)} && size(c.command) == 5 && !has(c.args) "
        f"&& [c.command[0], c.command[1], c.command[2]] == {command} "
        f"&& c.volumeMounts.all(m, m.mountPath == '{CGROUP_MOUNT_PATH}' && has(m.readOnly) && m.readOnly) "
        f"&& c.securityContext.runAsUser == {NOBODY_UID} && !has(c.securityContext.privileged) "
        f"&& !has(c.securityContext.capabilities.add) && {_CEL_NO_EXTRA_FIELDS})"
    )


def _pause_pod_validations(image: str) -> dict[str, str]:
    """Return CEL validations, by error message, that admit only the helper pod that pauses members."""
    command = json.dumps(["sh", "-c", PAUSE_SCRIPT])
    return {
        "only the helper pods of this version are allowed; after an upgrade, apply `meshkit-chaos env rbac` again": (
            f"object.spec.containers.all(c, c.image == {json.dumps(image)} "
            f"&& [c.command[0], c.command[1], c.command[2]] == {command})"
        ),
        "the helper pod may have only the capability KILL": (
            "!has(object.spec.volumes) && !has(object.spec.initContainers) && !has(object.spec.hostNetwork) "
            "&& object.spec.containers.all(c, !has(c.securityContext.privileged) "
            f"&& c.securityContext.capabilities.add == ['KILL'] && {_CEL_NO_EXTRA_FIELDS})"
        ),
    }


def _build_policy_and_binding(name: str, rule: KubeObject, validations: Mapping[str, str], *, user: str) -> list[KubeObject]:
    """Return a ValidatingAdmissionPolicy and its binding, which enforce the validations for one user."""
    policy = {
        "failurePolicy": "Fail",
        "matchConstraints": {"resourceRules": [{**rule, "apiVersions": ["*"]}]},
        "matchConditions": [{"name": "by-this-account", "expression": f"request.userInfo.username == '{user}'"}],
        "validations": [{"message": message, "expression": expression} for message, expression in validations.items()],
    }
    binding = {"policyName": name, "validationActions": ["Deny"]}
    return [
        {"apiVersion": _ADMISSION, "kind": kind, "metadata": {"name": name}, "spec": spec}
        for kind, spec in (("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding))
    ]


def right_to_create(manifest: KubeObject) -> AccessRight:
    """Return the RBAC right that is needed to create a manifest's object.

    There is no cluster to query, so the resource name is the plural that Kubernetes' own tools would guess.
    """
    kind = manifest["kind"].lower()
    if kind.endswith("y") and kind[-2:-1] not in "aeiou":
        plural = f"{kind[:-1]}ies"
    else:
        plural = kind if kind == "endpoints" else f"{kind}es" if kind.endswith("s") else f"{kind}s"
    return AccessRight("", manifest["apiVersion"].rpartition("/")[0], plural, "create")
