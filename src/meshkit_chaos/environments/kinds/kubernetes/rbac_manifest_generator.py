"""Generates least-privilege RBAC roles, and admission policies for the restrictions that a role cannot express."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.admission_policies import needed_policies
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import KubeObject
from meshkit_chaos.environments.kinds.kubernetes.required_features_and_permissions import (
    AccessRight,
    ClusterNeed,
    rights_for,
)
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings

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
