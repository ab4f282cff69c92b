"""Keeps the kubelet from delaying the restart of a container that a fault has ended.

From a container's second exit on, the kubelet waits for 10 s to 5 min, so earlier runs would prolong a fault. It tracks that
delay by the container's image and resources. Lowering the memory request by a few bytes until the container runs therefore
skips the delay once, whereas a real crash loop still backs off.
"""

import asyncio
import contextlib
from decimal import Decimal
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext
from meshkit_chaos.environments.kinds.kubernetes.actions.resource_limits import Resources, container_key
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, KubeObject, dig, parse_quantity
from meshkit_chaos.environments.kinds.kubernetes.lease import decode_notes
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod

_NOTE_PREFIX: Final = "requests-"
_LONGEST_WAIT_S: Final = 15.0


class _RequestRecord(Struct, frozen=True, kw_only=True):
    """The undo record of a container whose resources were changed to skip its back-off."""

    member: str
    path: str
    uid: str
    container: str
    before: Resources
    varied: Resources = {}
    """Empty in a record of an earlier version."""

    def is_in_effect(self, pod: MemberPod) -> bool:
        """Return whether the pod still has the changed values. Otherwise its owner has replaced or resized it."""
        return dig(pod.raw, "metadata.uid") == self.uid and all(
            parse_quantity(dig(pod.spec, f"resources.{side}.{name}", "0")) == parse_quantity(amount)
            for side, amounts in self.varied.items()
            for name, amount in amounts.items()
        )


def vary_resources(pod: MemberPod) -> Resources:
    """Return a negligible change of a container's resources that differs with each restart. Empty if there is none."""
    resources = pod.spec.get("resources", {})
    for resource, step in (("memory", Decimal(pod.restarts + 1)), ("cpu", Decimal(pod.restarts % 20 + 1) / 1000)):
        request = parse_quantity(dig(resources, f"requests.{resource}", "0"))
        sides = ("requests", "limits") if dig(pod.raw, "status.qosClass") == "Guaranteed" else ("requests",)
        restarts = {"resourceName": resource, "restartPolicy": "RestartContainer"} in pod.spec.get("resizePolicy", ())
        if request > step and not restarts and (resource == "memory" or "limits" not in sides):
            return {side: {resource: f"{request - step:f}"} for side in sides}
    return {}


async def skip_backoff(scope: ActionContext, member: str, pod: MemberPod) -> bool:
    """Let a member's next start happen at once, and return whether that is possible. Call ``restore_resources`` afterwards."""
    if not (varied := vary_resources(pod)):
        return False
    before = {side: {name: pod.spec["resources"][side][name] for name in amounts} for side, amounts in varied.items()}
    record = _RequestRecord(member=member, path=pod.path, uid=pod.uid, container=pod.container, before=before, varied=varied)
    if _note_key(record) in await scope.lease.notes():
        return True
    await scope.lease.renew({_note_key(record): msgspec.json.encode(record).decode()})
    with contextlib.suppress(ApiRefusal):  # the cluster may be too old
        await _resize(scope, record, varied)
        return True
    await scope.lease.renew({_note_key(record): ""})
    return False


def is_replaceable(pod: MemberPod) -> bool:
    """Return whether a pod may be deleted to end its back-off."""
    return len(pod.raw["spec"]["containers"]) == 1 and not pod.temporary_volumes


async def starts_soon(scope: ActionContext, pod: MemberPod) -> bool:
    """Wait for a released container to start, but leave most of the readiness timeout for a replacement pod."""

    def has_started(found: KubeObject | None) -> bool:
        return found is None or MemberPod(found, pod.container).restarts != pod.restarts

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(min(_LONGEST_WAIT_S, scope.ready_within.seconds / 4)):
            await scope.api.wait_for_object(PODS.path(scope.namespace), pod.name, has_started)
            return True
    return False


async def restore_resources(scope: ActionContext, member: str = "") -> None:
    """Undo ``skip_backoff`` for one member, or for all."""
    for record in decode_notes(await scope.lease.notes(), _NOTE_PREFIX, _RequestRecord):
        if member in {"", record.member}:
            if record.is_in_effect(MemberPod(await scope.api.find(record.path) or {}, record.container)):
                await _resize(scope, record, record.before)
            await scope.lease.renew({_note_key(record): ""})


async def _resize(scope: ActionContext, record: _RequestRecord, resources: Resources) -> None:
    await scope.api.patch(
        f"{record.path}/resize", {"spec": {"containers": [{"name": record.container, "resources": resources}]}}
    )


def _note_key(record: _RequestRecord) -> str:
    return _NOTE_PREFIX + container_key(record.uid, record.container)
