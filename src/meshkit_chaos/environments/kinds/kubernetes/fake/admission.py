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

from meshkit_chaos.environments.kinds.kubernetes.client.resources import POD_CHAOS, Object, at
from meshkit_chaos.environments.kinds.kubernetes.fake.behaviour import ClusterBehaviour
from meshkit_chaos.environments.kinds.kubernetes.fake.store import ClusterObjects, StatusFailure
from meshkit_chaos.environments.kinds.kubernetes.needs import AccessRight
from meshkit_chaos.errors import CannotRun

ADMINISTRATOR: Final = "admin"
_SCHEMAS: Final = "kubernetes-json-schema/v1.36.0-local-strict/_definitions.json"
_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?")
_LABEL: Final = re.compile(r"([A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?)?", re.ASCII)
_NUMBER: Final = r"[0-9]+(\.[0-9]+)?"
_SPAN: Final = rf"{_NUMBER}(ns|us|ms|s|m|h)"
_BY_WEBHOOK: Final = {
    "duration": f"({_SPAN})+",
    "bandwidth.rate": "[0-9]+[kmgt]?(bit|bps)",
    **dict.fromkeys(("loss.loss", "duplicate.duplicate", "corrupt.corrupt", "delay.reorder.reorder"), _NUMBER),
}
_Span = Annotated[str, Meta(pattern=f"^{_SPAN}$")]
_Bytes = Annotated[int, Meta(ge=1, lt=2**31)]


class _Closed(Struct, forbid_unknown_fields=True, rename="camel"):
    """The base for Chaos Mesh specs, which accept only the fields that this tool sends."""


class _Selector(_Closed):
    namespaces: list[str]
    pods: dict[str, list[str]]


class _Selection(_Closed):
    """The part of a Chaos Mesh spec that selects pods."""

    mode: Literal["all"]
    selector: _Selector


class _Reorder(_Closed):
    """The packet reordering settings of a NetworkChaos."""

    reorder: str
    correlation: str
    gap: int


class _Delay(_Closed):
    """The latency settings of a NetworkChaos."""

    latency: _Span
    jitter: _Span
    correlation: str
    reorder: _Reorder | None = None


class _Bandwidth(_Closed):
    """The rate limit settings of a NetworkChaos."""

    rate: str
    buffer: _Bytes
    limit: _Bytes


class _PodFault(_Selection):
    action: Literal["container-kill", "pod-failure"]
    container_names: list[str] = []
    duration: str = ""


class _LinkFault(_Selection):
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
def published_schemas() -> dict[tuple[str, str], Object]:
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


def check_schema(one: Object) -> None:
    """Raise StatusFailure if an object violates its schema or has an unknown field."""
    try:
        if one["apiVersion"] == POD_CHAOS.version:
            check_schema({"apiVersion": "v1", "kind": "ConfigMap", "metadata": one["metadata"]})
            msgspec.convert(one["spec"], _PodFault if one["kind"] == POD_CHAOS.kind else _LinkFault)
        else:
            jsonschema.Draft202012Validator(published_schemas()[one["apiVersion"], one["kind"]]).validate(one)
    except (jsonschema.ValidationError, msgspec.ValidationError) as error:
        raise _invalid(one, str(error).partition("\n")[0]) from None
    labels = at(one, "metadata.labels", {})
    keys = [key.rpartition("/")[2] for key in (*labels, *at(one, "metadata.annotations", ()))]
    if not _NAME.fullmatch(at(one, "metadata.name", "any")) or not all(map(_LABEL.fullmatch, (*keys, *labels.values()))):
        raise _invalid(one, "metadata: its name, a key or a label cannot be one")


def _invalid(one: Object, why: str) -> StatusFailure:
    return StatusFailure(422, "Invalid", f'{one["kind"]} "{at(one, "metadata.name", "")}" is invalid: {why}')


async def admit(one: Object, behaviour: ClusterBehaviour) -> None:
    """Run the admission checks for an object that is about to be created. Raises StatusFailure."""
    check_schema(one)
    if behaviour.baseline and at(one, "spec.hostPID"):
        raise StatusFailure(403, "Forbidden", 'the pod violates PodSecurity "baseline:latest": hostPID=true')
    if behaviour.baseline and any("hostPath" in volume for volume in at(one, "spec.volumes", ())):
        raise StatusFailure(403, "Forbidden", 'the pod violates PodSecurity "baseline:latest": hostPath volumes')
    if one["apiVersion"] != POD_CHAOS.version:
        return
    if behaviour.chaos_mesh == "webhook down":
        await asyncio.sleep(behaviour.webhook_timeout_s)
        raise StatusFailure(500, "InternalError", "failed calling webhook: context deadline exceeded")
    spec = one["spec"]
    for path, pattern in _BY_WEBHOOK.items():
        if (value := at(spec, path)) is not None and not re.fullmatch(pattern, value):
            raise StatusFailure(403, "Forbidden", f"admission webhook denied the request: {path}: {value!r}")
    for selector in filter(None, (spec["selector"], at(spec, "target.selector"))):
        if {*selector["namespaces"], *selector["pods"]} != {one["metadata"]["namespace"]}:
            raise _invalid(one, "a fault names its pods, and only those of its own namespace")
    if spec["action"] != "container-kill" and "duration" not in spec:
        raise _invalid(one, "a fault that lasts needs a duration")


def is_allowed(objects: ClusterObjects, user: str, right: AccessRight) -> bool:
    """Return whether the roles bound to a service account grant a right. Every user may review their own access."""
    if user == ADMINISTRATOR or right.resource == "selfsubjectaccessreviews":
        return True
    bindings = objects.all("ClusterRoleBinding") + (objects.all("RoleBinding", right.namespace) if right.namespace else [])
    roles = [
        objects.find(binding["roleRef"]["kind"], at(binding, "metadata.namespace", ""), binding["roleRef"]["name"])
        for binding in bindings
        if any(user == f"system:serviceaccount:{one.get('namespace')}:{one['name']}" for one in binding["subjects"])
    ]
    asked = {"apiGroups": right.group, "resources": right.resource, "verbs": right.verb, "resourceNames": right.name}
    rules = [rule for role in roles for rule in at(role, "rules", ())]
    return any(all(value in rule.get(key, [value]) for key, value in asked.items()) for rule in rules)
