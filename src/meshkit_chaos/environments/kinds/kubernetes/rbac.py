"""Generates least-privilege RBAC roles, and the admission policies that restrict the helpers.

Chaos Mesh acts with its own rights, so a user who may create its objects in one namespace can reach pods in all namespaces. A
user who may create a pod, add an ephemeral container or change an image could run anything. A role for namespaces that do not
exist yet applies in every namespace.
"""

import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.context import LABEL_PREFIX
from meshkit_chaos.environments.kinds.kubernetes.actions.pause import PAUSE_SCRIPT
from meshkit_chaos.environments.kinds.kubernetes.actions.usage import (
    CGROUP_MOUNT_PATH,
    HOST_CGROUP_DIR,
    METER_SCRIPT,
    NOBODY_UID,
)
from meshkit_chaos.environments.kinds.kubernetes.checks.needs import (
    CHAOS_MESH_NEEDS,
    EPHEMERAL_NEEDS,
    AccessRight,
    ClusterNeed,
    rights_for,
)
from meshkit_chaos.environments.kinds.kubernetes.client.resources import POD_CHAOS, KubeObject
from meshkit_chaos.environments.kinds.kubernetes.injector.manifests import (
    HELPER_PREFIX,
    IMAGE_CHECK_COMMAND,
    NETWORK_COMMAND,
    NODE_COMMAND,
    PROCESS_COMMAND,
    SERVICE_CLIENT_COMMAND,
)
from meshkit_chaos.environments.kinds.kubernetes.namespace import NAMESPACE_PREFIX
from meshkit_chaos.environments.kinds.kubernetes.pods.members import HELD_SUFFIX
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings

_ONLY_HELPERS: Final = (
    "only the helpers of this version and of the chosen scenarios are allowed; apply `meshkit-chaos env rbac` again, "
    "with `--file` for each scenario file"
)
_ADDED_CAPABILITIES: Final = "c.?securityContext.?capabilities.?add.orValue([])"
_POD_UPDATE_VALIDATIONS: Final = {
    "a container's image may only be marked as held down": (
        "object.spec.containers.all(c, oldObject.spec.containers.exists(old, old.name == c.name "
        f"&& (c.image == old.image || c.image == old.image + '{HELD_SUFFIX}' || c.image + '{HELD_SUFFIX}' == old.image)))"
    ),
}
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


def needed_policies(
    mesh: KubernetesSettings, needs: Collection[ClusterNeed]
) -> Iterator[tuple[str, KubeObject, Mapping[str, str]]]:
    """Yield the name suffix, resource rule and CEL validations (by error message) of each admission policy that is needed."""
    if any(need in needs for need in CHAOS_MESH_NEEDS):
        yield (
            "faults",
            {"apiGroups": [POD_CHAOS.group], "resources": ["*"], "operations": ["CREATE", "UPDATE"]},
            _FAULT_VALIDATIONS,
        )
    if pods := [expression for need, expression in _helper_pod_expressions(mesh).items() if need in needs]:
        yield "helper", _rule("CREATE", "pods"), {_ONLY_HELPERS: _any_of(pods)}
    if any(need in needs for need in EPHEMERAL_NEEDS):
        yield "containers", _rule("UPDATE", "pods/ephemeralcontainers"), {_ONLY_HELPERS: _ephemeral_expression(mesh, needs)}
        only_helpers = {"only helpers may be attached to": f"object.?container.orValue('').startsWith('{HELPER_PREFIX}')"}
        yield "attach", _rule("CONNECT", "pods/attach"), only_helpers
    if ClusterNeed.IMAGE_HOLD in needs:
        rest = {"nothing else in a pod may be changed": _unchanged("spec.?initContainers", "spec.?activeDeadlineSeconds")}
        yield "hold", _rule("UPDATE", "pods"), _POD_UPDATE_VALIDATIONS | rest
    if ClusterNeed.DRAIN in needs:
        fields = ("spec.?taints", "spec.?providerID", "spec.?podCIDRs")
        yield "cordon", _rule("UPDATE", "nodes"), {"a node may only be cordoned and uncordoned": _unchanged(*fields)}
    if ClusterNeed.DRAIN in needs or ClusterNeed.EVICTION in needs:
        names = (group.workload + ("-[0-9]+" if group.kind == "statefulset" else "(-[a-z0-9]+){1,2}") for group in mesh.groups)
        only_members = {"only the pods of members may be evicted": f"request.name.matches('^({'|'.join(names)})$')"}
        yield "evictions", _rule("CREATE", "pods/eviction"), only_members
    if mesh.helper_image:
        changes = _rule("UPDATE DELETE", "pods pods/ephemeralcontainers pods/resize")
        yield "members", changes, {"only the pods of members and helpers may be changed": _own_pod_expression(mesh)}
    if mesh.deploy is not None:
        own = f"(request.kind.kind == 'Namespace' ? request.name : request.namespace).startsWith('{NAMESPACE_PREFIX}')"
        if mesh.helper_namespace:
            own += f" || (request.resource.resource == 'pods' && request.namespace == '{mesh.helper_namespace}')"
        if ClusterNeed.DRAIN in needs:
            own += " || request.kind.kind == 'Node'"
        everything = {"apiGroups": ["*"], "resources": ["*/*"], "operations": ["*"]}
        yield "namespaces", everything, {"a run may change only the namespaces that runs created": own}


def _rule(operations: str, resources: str) -> KubeObject:
    return {"apiGroups": [""], "resources": resources.split(), "operations": operations.split()}


def _unchanged(*fields: str) -> str:
    """Return a CEL expression that is true if an update changes neither these fields nor the object's metadata."""
    metadata = (f"metadata.?{key}" for key in ("labels", "annotations", "ownerReferences", "finalizers"))
    return " && ".join(f"object.{field} == oldObject.{field}" for field in (*fields, *metadata))


def _any_of(expressions: Sequence[str]) -> str:
    return " || ".join(f"({expression})" for expression in expressions)


def _own_pod_expression(mesh: KubernetesSettings) -> str:
    """Return a CEL expression that is true for the pods of the members' workloads, and for helper pods."""
    owners = {
        f"o.kind == 'StatefulSet' && o.name == '{group.workload}'"
        if group.kind == "statefulset"
        else f"o.kind == 'ReplicaSet' && o.name.matches('^{group.workload}-[a-z0-9]+$')"
        for group in mesh.groups
    }
    return (
        f"'{LABEL_PREFIX}namespace' in oldObject.metadata.?labels.orValue({{}}) "
        f"|| oldObject.metadata.?ownerReferences.orValue([]).exists(o, {_any_of(sorted(owners))})"
    )


def _runs(image: str, command: Sequence[str], capabilities: str) -> str:
    """Return a CEL expression for a container ``c`` that runs a helper's script, and adds no other ``capabilities``."""
    return (
        f"c.image == {json.dumps(image)} && has(c.command) && size(c.command) >= 3 "
        f"&& [c.command[0], c.command[1], c.command[2]] == {json.dumps(command[:3])} "
        f"&& !c.?securityContext.?privileged.orValue(false) && {_ADDED_CAPABILITIES}.all(added, {capabilities}) "
        f"&& !has(c.volumeMounts) && !has(c.volumeDevices) && !has(c.workingDir) && {_CEL_NO_EXTRA_FIELDS}"
    )


def _ephemeral_expression(mesh: KubernetesSettings, needs: Collection[ClusterNeed]) -> str:
    """Return a CEL expression that is true if all new ephemeral containers of a pod are helpers."""
    allowed = ["oldObject.spec.?ephemeralContainers.orValue([]).exists(old, old.name == c.name)"]
    if ClusterNeed.NETWORK_HELPER in needs:
        confined = (
            "!has(c.targetContainerName) && !has(object.spec.hostNetwork) && c.securityContext.capabilities.drop == ['ALL']"
        )
        allowed.append(_runs(mesh.helper_image, NETWORK_COMMAND, "added == 'NET_ADMIN'") + f" && {confined}")
    if ClusterNeed.PROCESS_HELPER in needs:
        of_member = f"object.spec.containers.exists(c, added in {_ADDED_CAPABILITIES})"
        allowed.append(_runs(mesh.helper_image, PROCESS_COMMAND, f"added == 'SYS_PTRACE' || {of_member}"))
    return f"object.spec.ephemeralContainers.all(c, {_any_of(allowed)})"


def _helper_pod_expressions(mesh: KubernetesSettings) -> dict[ClusterNeed, str]:
    """Return a CEL expression for each kind of helper pod, which is true only for that kind."""

    def pod(image: str, command: Sequence[str], capability: str) -> str:
        absent = ("volumes", "initContainers", "hostNetwork", "hostIPC", *(() if capability == "KILL" else ("hostPID",)))
        container = _runs(image, command, f"added == '{capability}'")
        return " && ".join((*(f"!has(object.spec.{key})" for key in absent), f"object.spec.containers.all(c, {container})"))

    return {
        ClusterNeed.METERING: _meter_pod_expression(mesh.node_helper_image),
        ClusterNeed.PAUSE: pod(mesh.node_helper_image, ("sh", "-c", PAUSE_SCRIPT), "KILL"),
        ClusterNeed.NODE_HELPER: pod(mesh.node_helper_image, NODE_COMMAND, "KILL"),
        ClusterNeed.IMAGE_CHECK: pod(mesh.helper_image, IMAGE_CHECK_COMMAND, "NET_ADMIN"),
        ClusterNeed.SERVICE: pod(mesh.helper_image, SERVICE_CLIENT_COMMAND, ""),
    }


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


_RBAC: Final = "rbac.authorization.k8s.io"
_ADMISSION: Final = "admissionregistration.k8s.io/v1"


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
    for suffix, rule, validations in needed_policies(mesh, needs):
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
