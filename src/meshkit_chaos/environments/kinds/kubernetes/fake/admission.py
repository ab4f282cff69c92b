"""Request validation in the fake cluster: RBAC, the published schemas, Chaos Mesh's webhook and our admission policy."""

from __future__ import annotations

import asyncio
import json
import re
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Annotated, Final, Literal

import jsonschema
import msgspec
from msgspec import Meta, Struct

from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import POD_CHAOS, KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.fake.cluster_settings import ClusterBehaviour
from meshkit_chaos.environments.kinds.kubernetes.fake.object_store import ObjectStore, StatusFailure
from meshkit_chaos.environments.kinds.kubernetes.required_features_and_permissions import AccessRight
from meshkit_chaos.errors import CannotRun

ADMINISTRATOR: Final = "admin"
_SCHEMAS: Final = "kubernetes-json-schema/v1.36.0-local-strict/_definitions.json"
_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?")
_LABEL: Final = re.compile(r"([A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?)?", re.ASCII)
_NUMBER: Final = r"[0-9]+(\.[0-9]+)?"
_DURATION: Final = rf"{_NUMBER}(ns|us|ms|s|m|h)"
_WEBHOOK_PATTERNS: Final = {
    "duration": f"({_DURATION})+",
    "bandwidth.rate": "[0-9]+[kmgt]?(bit|bps)",
    **dict.fromkeys(("loss.loss", "duplicate.duplicate", "corrupt.corrupt", "delay.reorder.reorder"), _NUMBER),
}
_DurationText = Annotated[str, Meta(pattern=f"^{_DURATION}$")]
_Bytes = Annotated[int, Meta(ge=1, lt=2**31)]


class _StrictSpec(Struct, forbid_unknown_fields=True, rename="camel"):
    """The base for Chaos Mesh specs, which accept only the fields that this tool sends."""


class _Selector(_StrictSpec):
    namespaces: list[str]
    pods: dict[str, list[str]]


class _Selection(_StrictSpec):
    """The part of a Chaos Mesh spec that selects pods."""

    mode: Literal["all"]
    selector: _Selector


class _Reorder(_StrictSpec):
    """The packet reordering settings of a NetworkChaos."""

    reorder: str
    correlation: str
    gap: int


class _Delay(_StrictSpec):
    """The latency settings of a NetworkChaos."""

    latency: _DurationText
    jitter: _DurationText
    correlation: str
    reorder: _Reorder | None = None


class _Bandwidth(_StrictSpec):
    """The rate limit settings of a NetworkChaos."""

    rate: str
    buffer: _Bytes
    limit: _Bytes


class _PodChaosSpec(_Selection):
    action: Literal["container-kill", "pod-failure"]
    container_names: list[str] = []
    duration: str = ""


class _NetworkChaosSpec(_Selection):
    action: Literal["partition", "netem", "delay", "loss", "duplicate", "corrupt", "bandwidth"]
    direction: Literal["to"] = "to"
    target: _Selection | None = None
    duration: str = ""
    delay: _Delay | None = None
    bandwidth: _Bandwidth | None = None
    loss: dict[Literal["loss", "correlation"], str] = {}
    duplicate: dict[Literal["duplicate", "correlation"], str] = {}
    corrupt: dict[Literal["corrupt", "correlation"], str] = {}


@cache
def load_published_schemas() -> dict[tuple[str, str], KubeObject]:
    """Return the Kubernetes JSON schemas by API version and kind.

    The result is cached, because the package's own function rereads the schemas for every object.
    """
    package = find_spec("kubernetes_validate")
    if package is None or package.origin is None:
        raise CannotRun("the fake cluster needs the schemas of Kubernetes", hint="pip install kubernetes-validate")
    definitions = json.loads((Path(package.origin).parent / _SCHEMAS).read_bytes())["$defs"]
    return {
        (f"{kind['group']}/{kind['version']}".lstrip("/"), kind["kind"]): {**schema, "$defs": definitions}
        for schema in definitions.values()
        for kind in schema.get("x-kubernetes-group-version-kind", ())
    }


def check_schema(obj: KubeObject) -> None:
    """Raise StatusFailure if an object violates its schema or has an unknown field."""
    try:
        if obj["apiVersion"] == POD_CHAOS.version:
            check_schema({"apiVersion": "v1", "kind": "ConfigMap", "metadata": obj["metadata"]})
            msgspec.convert(obj["spec"], _PodChaosSpec if obj["kind"] == POD_CHAOS.kind else _NetworkChaosSpec)
        else:
            jsonschema.Draft202012Validator(load_published_schemas()[obj["apiVersion"], obj["kind"]]).validate(obj)
    except (jsonschema.ValidationError, msgspec.ValidationError) as error:
        raise _invalid_object_error(obj, str(error).partition("\n")[0]) from None
    labels = dig(obj, "metadata.labels", {})
    keys = [key.rpartition("/")[2] for key in (*labels, *dig(obj, "metadata.annotations", ()))]
    if not _NAME.fullmatch(dig(obj, "metadata.name", "any")) or not all(map(_LABEL.fullmatch, (*keys, *labels.values()))):
        raise _invalid_object_error(obj, "metadata: its name, a key or a label cannot be one")


def _invalid_object_error(obj: KubeObject, reason: str) -> StatusFailure:
    return StatusFailure(422, "Invalid", f'{obj["kind"]} "{dig(obj, "metadata.name", "")}" is invalid: {reason}')


async def check_admission(obj: KubeObject, behaviour: ClusterBehaviour) -> None:
    """Run the admission checks for an object that is about to be created. Raises StatusFailure."""
    check_schema(obj)
    if behaviour.baseline and dig(obj, "spec.hostPID"):
        raise StatusFailure(403, "Forbidden", 'the pod violates PodSecurity "baseline:latest": hostPID=true')
    if behaviour.baseline and any("hostPath" in volume for volume in dig(obj, "spec.volumes", ())):
        raise StatusFailure(403, "Forbidden", 'the pod violates PodSecurity "baseline:latest": hostPath volumes')
    if obj["apiVersion"] != POD_CHAOS.version:
        return
    if behaviour.chaos_mesh == "webhook down":
        await asyncio.sleep(behaviour.webhook_timeout_s)
        raise StatusFailure(500, "InternalError", "failed calling webhook: context deadline exceeded")
    spec = obj["spec"]
    for path, pattern in _WEBHOOK_PATTERNS.items():
        if (value := dig(spec, path)) is not None and not re.fullmatch(pattern, value):
            raise StatusFailure(403, "Forbidden", f"admission webhook denied the request: {path}: {value!r}")
    for selector in filter(None, (spec["selector"], dig(spec, "target.selector"))):
        if {*selector["namespaces"], *selector["pods"]} != {obj["metadata"]["namespace"]}:
            raise _invalid_object_error(obj, "a fault names its pods, and only those of its own namespace")
    if spec["action"] != "container-kill" and "duration" not in spec:
        raise _invalid_object_error(obj, "a fault that lasts needs a duration")


def is_allowed(objects: ObjectStore, user: str, right: AccessRight) -> bool:
    """Return whether the roles bound to a service account grant a right. Every user may review their own access."""
    if user == ADMINISTRATOR or right.resource == "selfsubjectaccessreviews":
        return True
    bindings = objects.all("ClusterRoleBinding") + (objects.all("RoleBinding", right.namespace) if right.namespace else [])
    roles = [
        objects.find(binding["roleRef"]["kind"], dig(binding, "metadata.namespace", ""), binding["roleRef"]["name"])
        for binding in bindings
        if any(user == f"system:serviceaccount:{subject.get('namespace')}:{subject['name']}" for subject in binding["subjects"])
    ]
    required = {"apiGroups": right.group, "resources": right.resource, "verbs": right.verb, "resourceNames": right.name}
    rules = [rule for role in roles for rule in dig(role, "rules", ())]
    return any(all(value in rule.get(key, [value]) for key, value in required.items()) for rule in rules)
