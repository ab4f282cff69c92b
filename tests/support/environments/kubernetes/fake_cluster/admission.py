"""Request validation in the fake cluster: Chaos Mesh's schemas and webhook, and our admission policy."""

import re
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Struct

from meshkit_chaos.environments.kinds.kubernetes.client.resources import POD_CHAOS, KubeObject, dig
from tests.support.environments.kubernetes.fake_cluster.cluster_settings import ClusterBehaviour
from tests.support.environments.kubernetes.fake_cluster.object_store import StatusFailure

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


def _invalid_object_error(obj: KubeObject, reason: str) -> StatusFailure:
    return StatusFailure(422, "Invalid", f'{obj["kind"]} "{dig(obj, "metadata.name", "")}" is invalid: {reason}')


def check_admission(obj: KubeObject, behaviour: ClusterBehaviour) -> None:
    """Run the admission checks for an object that is about to be created. Raises StatusFailure."""
    if obj["apiVersion"] != POD_CHAOS.version:
        return
    try:
        msgspec.convert(obj["spec"], _PodChaosSpec if obj["kind"] == POD_CHAOS.kind else _NetworkChaosSpec)
    except msgspec.ValidationError as error:
        raise _invalid_object_error(obj, str(error)) from None
    if behaviour.chaos_mesh == "webhook down":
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
