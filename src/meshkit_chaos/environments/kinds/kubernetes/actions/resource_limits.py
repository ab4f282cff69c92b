"""Lowers a member's CPU or memory limit by resizing its pod in place.

A resize has no duration and no owner, so the container's original resources are first saved on the Lease. The limit in effect
is the one that the kubelet reports, not the one that was requested. Its impact is measured from the container's cgroup
counters, or from an OOM kill.

If a limit is raised while the container is down, the kubelet leaves the low limit on the pod's cgroup, and the API does not
show that. A pod whose container was down under a lowered limit is therefore replaced.
"""

import asyncio
import zlib
from collections.abc import Mapping
from decimal import Decimal
from typing import Final

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, fail_after
from meshkit_chaos.environments.kinds.kubernetes.actions.usage import (
    CgroupSample,
    MeteredSpan,
    PodMeter,
    PodMeters,
)
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    POD_METRICS,
    PODS,
    KubeObject,
    dig,
    parse_quantity,
)
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import running_helper_ids
from meshkit_chaos.environments.kinds.kubernetes.lease import decode_notes
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.environments.members.limits import OUTSIDE_LIMIT, ExpectedLimits
from meshkit_chaos.faults import CpuLimit, MemoryLimit, Reading
from meshkit_chaos.faults.conditions import Figure

_NOTE_PREFIX: Final = "limits-"
_UNREPLACED: Final = "a limit that the node may keep until the pod is deleted"
_RESTARTED_HINT: Final = "the kubelet may not know the memory use of a container that has restarted, so replace the pod"
_POD_USAGE_HINT: Final = "the kubelet sets no limit below the whole pod's memory use including its page cache, so raise `left`"
_STEP: Final = {"cpu": Decimal("0.001"), "memory": Decimal(2**16)}
"""The smallest difference that counts: a thousandth of a CPU, and the largest page size."""
Resources = dict[str, dict[str, str]]


class _ResizeRecord(Struct, frozen=True, kw_only=True):
    """The undo record of a pod whose CPU or memory limit was lowered by faults.

    ``before`` holds the original resources. ``layers`` maps each fault's id to its resource and limit. ``container_id`` is
    the container that ran at the first resize, or None in a record of an earlier version. A record without layers marks a pod
    that must be replaced.
    """

    member: str
    pod: str
    uid: str
    container: str
    before: Resources
    layers: dict[str, tuple[str, Decimal]] = {}
    container_id: str | None = None

    @property
    def key(self) -> str:
        return _NOTE_PREFIX + (self.uid if self.container_id is None else container_key(self.uid, self.container))

    def is_for(self, pod: MemberPod) -> bool:
        return (self.uid, self.container) == (pod.uid, pod.container)

    @property
    def lowered(self) -> set[str]:
        """The resources that faults have lowered."""
        return {resource for resource, _ in self.layers.values()}

    def with_outside_changes(self, pod: MemberPod) -> _ResizeRecord:
        """Take over the pod's values that no fault can have set, so that a revert never lowers what its owner has raised."""
        before = {side: dict(amounts) for side, amounts in self.before.items()}
        for side, amounts in before.items():
            for resource, amount in dig(pod.spec, f"resources.{side}", {}).items():
                if resource not in self.lowered or parse_quantity(amount) > parse_quantity(amounts[resource]):
                    amounts[resource] = amount
        return structs.replace(self, before=before)


def container_key(uid: str, container: str) -> str:
    """Return an id for a pod's container that fits into the key of an annotation."""
    return f"{uid}-{zlib.crc32(container.encode()):08x}"


def is_limited(pod: MemberPod, notes: Mapping[str, str]) -> bool:
    """Return whether a fault has changed the limits of a member's container."""
    return any(record.is_for(pod) for record in decode_notes(notes, _NOTE_PREFIX, _ResizeRecord))


def lower_resources(before: Resources, limits: Mapping[str, Decimal]) -> Resources:
    """Return a container's requests and limits, lowered to the given limits.

    A pod's QoS class must not change, so a request that equalled its limit still does, and a request below its limit stays
    below.
    """
    after = {side: dict(amounts) for side, amounts in before.items()}
    for resource, limit in limits.items():
        request, old = parse_quantity(before["requests"][resource]), parse_quantity(before["limits"][resource])
        if limit < old:
            after["limits"][resource] = f"{limit:f}"
            after["requests"][resource] = f"{limit if request == old else min(request, limit - _STEP[resource]):f}"
    return after


def explain_cannot_limit(container: KubeObject, resource: str) -> str:
    """Return the reason why a container's CPU or memory limit cannot be lowered in place, or "" if it can."""
    if dig(container, f"resources.limits.{resource}") is None:
        return (
            f"the container {container['name']} has no {resource} limit, and Kubernetes cannot remove a limit once it is added"
        )
    if {"resourceName": resource, "restartPolicy": "RestartContainer"} in container.get("resizePolicy", ()):
        return f"the resizePolicy of the container {container['name']} restarts it when its {resource} changes"
    return ""


class PodLimits:
    """Applies, measures and removes the CPU and memory limits of faults on pods. Of several, the strictest applies."""

    def __init__(self, scope: ActionContext) -> None:
        self._scope = scope
        self._locks = {member: asyncio.Lock() for member in ("", *scope.pods.members)}
        self._meters = PodMeters(scope)
        self._earlier_kills: dict[str, set[str]] = {}
        self._expected = ExpectedLimits()

    async def impose(self, member: str, condition: CpuLimit | MemoryLimit, layer: str) -> None:
        """Lower the CPU or memory limit of a member's pod, and start measuring the effect.

        ``layer`` is the id of the fault injection, under which the limit can be removed again.
        """
        async with self._locks[member]:
            pod = await self._scope.pods.require_pod(member)
            resource = "cpu" if isinstance(condition, CpuLimit) else "memory"
            if reason := explain_cannot_limit(pod.spec, resource):
                raise EnvironmentProblem(reason)
            before = {side: pod.spec["resources"][side] for side in ("requests", "limits")}
            untouched = _ResizeRecord(
                member=member, pod=pod.name, uid=pod.uid, container=pod.container, before=before, container_id=pod.container_id
            )
            known = next((record for record in await self._read_undo_records() if record.is_for(pod)), untouched)
            known = known.with_outside_changes(pod)
            meter = await self._meters.start(member, pod)
            limit = round(await self._compute_limit(pod, condition, meter) / _STEP[resource]) * _STEP[resource]
            if limit >= parse_quantity(original := known.before["limits"][resource]):
                raise EnvironmentProblem(
                    f"{member} already has a {resource} limit of {original}, so a limit of {limit:f} would have no effect"
                )
            if resource == "memory" and meter.latest is not None:
                _require_above_usage(member, limit, meter.latest, pod)
            resized = structs.replace(known, layers={**known.layers, layer: (resource, limit)})
            await self._write_undo_record(resized)
            try:
                await self._resize(resized, {resource})
            except EnvironmentProblem as error:
                if resource == "memory" and not isinstance(error, ApiRefusal):  # the kubelet only logs its reason
                    error.hint = error.hint or (_RESTARTED_HINT if pod.restarts else _POD_USAGE_HINT)
                raise
            self._reset_counters(member, pod.uid, resource)

    async def lift(self, member: str = "", layer: str = "") -> None:
        """Remove the CPU or memory limit of the fault with the id ``layer`` from a member's pod.

        An empty argument selects all members or all faults.
        """
        async with self._locks[member]:
            still_limited = False
            for known in await self._read_undo_records():
                if member in {"", known.member}:
                    remaining = await self._raise_limits(known, layer)
                    await self._write_undo_record(remaining, keep=await self._find_restarted_pod(remaining) is not None)
                    if remaining.layers and layer in known.layers:
                        self._reset_counters(known.member, known.uid, known.layers[layer][0])
                    still_limited |= bool(remaining.layers)
            if not still_limited:
                await self._meters.stop(member)

    async def _raise_limits(self, record: _ResizeRecord, layer: str) -> _ResizeRecord:
        """Remove one fault's limit from a pod, or all limits, and return the record of the rest.

        The limits are raised before the requests, because a node that has filled up since defers a higher request.
        """
        pod = MemberPod(await self._scope.api.find(PODS.path(self._scope.namespace, record.pod)) or {}, record.container)
        lifted = {resource for name, (resource, _) in record.layers.items() if layer in {"", name}}
        layers = {name: limit for name, limit in record.layers.items() if layer not in {"", name}}
        remaining = structs.replace(record.with_outside_changes(pod), layers=layers)
        if (
            dig(pod.raw, "status.qosClass") == "Burstable"
            and dig(pod.spec, "resources.requests") != remaining.before["requests"]
        ):
            await self._resize(remaining, lifted, sides=("limits",))
        await self._resize(remaining, lifted)
        return remaining

    async def _find_restarted_pod(self, record: _ResizeRecord) -> MemberPod | None:
        """Return the record's pod if its container has been down since the first resize."""
        found = await self._scope.api.find(PODS.path(self._scope.namespace, record.pod))
        if found is None or not record.is_for(pod := MemberPod(found, record.container)):
            return None
        return None if pod.running and record.container_id in {None, pod.container_id} else pod

    async def replace_restarted_pods(self, member: str = "") -> None:
        """Replace the pod of one member, or of all, if it may still have a limit that was lifted."""
        for record in await self._read_undo_records():
            if member in {"", record.member} and not record.layers:
                if (pod := await self._find_restarted_pod(record)) is not None:
                    await self._scope.replace_pod(pod, "its container was down under a lowered limit, which the node may keep")
                await self._write_undo_record(record)

    async def close(self) -> None:
        await self._meters.stop_polling()

    def _reset_counters(self, member: str, uid: str, resource: str) -> None:
        """Restart the count of how often a pod reaches its CPU or memory limit.

        Hits under the previous limit prove nothing about the new one.
        """
        self._meters.meter_for(member, uid).spans[resource] = MeteredSpan()
        if resource == "memory" and (pod := self._scope.pods.last.get(member)) is not None:
            self._earlier_kills[uid] = _oom_kills(pod)

    def read_limits(self, pods: Mapping[str, MemberPod], notes: Mapping[str, str]) -> dict[str, dict[str, Reading]]:
        """Return the measured effect of the active CPU and memory limits, by member and fault id.

        A pod that was replaced is left out, because it has its template's limits again.
        """
        return {
            member: {layer: self._read_limit(member, pod, resource) for layer, (resource, _) in record.layers.items()}
            or {_UNREPLACED: self._read_limit(member, pod, "memory")}
            for record in decode_notes(notes, _NOTE_PREFIX, _ResizeRecord)
            for member, pod in pods.items()
            if record.is_for(pod) and not self._notice_outside_resize(pod, record)
        }

    def _notice_outside_resize(self, pod: MemberPod, record: _ResizeRecord) -> bool:
        """Return whether someone else has replaced a fault's limit, and report that."""
        for resource, _ in record.layers.values():
            limit = dig(pod.spec, f"resources.limits.{resource}", "0")
            if not self._expected.admit((record.key, resource), float(parse_quantity(limit))):
                message = f"it got the {resource} limit {limit} {OUTSIDE_LIMIT}"
                self._scope.incidents.note(f"pod {pod.name}", message)
                return True
        return False

    def _read_limit(self, member: str, pod: MemberPod, resource: str) -> Reading:
        """Return a pod's current limit for one resource, and how often the container has reached it."""
        meter, limit = self._meters.meter_for(member, pod.uid), float(_current_limit(pod, resource))
        span, container = meter.spans.get(resource, MeteredSpan()), pod.container_id
        hits, seconds, used = 0, 0.0, 0.0
        if span.first is not None and span.last is not None:
            if resource == "memory":
                hits = span.last.memory_hits_since(span.first, container)
            else:
                hits = span.last.throttled_periods_since(span.first, container, limit=limit)
            seconds = span.last.at - span.first.at
            used = max(0, span.last.cpu_seconds(container) - span.first.cpu_seconds(container))
        if resource == "memory":
            kills = _oom_kills(pod)
            hits += len(kills - self._earlier_kills.get(pod.uid, kills))
            figures = {Figure.BYTES_LIMIT: limit, Figure.LIMIT_HITS: hits}
        else:
            figures = {
                Figure.CPU_SHARE_LIMIT: limit,
                Figure.CPU_SHARE: seconds and used / seconds,
                Figure.SECONDS: seconds,
                Figure.THROTTLED_PERIODS: hits,
            }
        problem = meter.problem or ("" if seconds else "the helper pod delivered too few samples; hold the fault longer")
        return Reading.of(
            lever="limit-cpu" if resource == "cpu" else "limit-memory",
            figures={**figures, Figure.PROCESSES_OUTSIDE: 0},
            unmeasured="" if hits else problem,
        )

    async def _compute_limit(self, pod: MemberPod, condition: CpuLimit | MemoryLimit, meter: PodMeter) -> Decimal:
        """Return the limit that a fault requests, in CPUs or bytes."""
        if isinstance(condition, CpuLimit):
            return Decimal(condition.share)
        limit = await self._memory_in_use(pod, meter) * Decimal(1 + condition.growth) + condition.more
        if meter.latest is not None and len(pod.raw["spec"]["containers"]) == 1:  # the pod gets the same limit
            limit += sum(map(meter.latest.working_set, running_helper_ids(pod)))
        return limit

    async def _memory_in_use(self, pod: MemberPod, meter: PodMeter) -> Decimal:
        """Return a container's memory use in bytes, from the helper pod or else from metrics-server."""
        if meter.latest is not None and not meter.problem and (in_use := meter.latest.working_set(pod.container_id)) > 0:
            return Decimal(in_use)
        measured = await self._scope.api.find(POD_METRICS.path(self._scope.namespace, pod.name))
        for usage in dig(measured, "containers", ()):
            if usage["name"] == pod.container:
                return parse_quantity(usage["usage"]["memory"])
        raise EnvironmentProblem(
            f"metrics-server has not measured pod {pod.name} yet; make the steady state a minute long", hint=meter.problem
        )

    async def _read_undo_records(self) -> list[_ResizeRecord]:
        """Return the undo records of all resized pods, which are stored on the run's Kubernetes Lease."""
        return decode_notes(await self._scope.lease.notes(), _NOTE_PREFIX, _ResizeRecord)

    async def _write_undo_record(self, resized: _ResizeRecord, *, keep: bool = False) -> None:
        """Store a resized pod's undo record on the Lease. Without ``keep``, a record that has no limit left is removed."""
        await self._scope.lease.renew({resized.key: msgspec.json.encode(resized).decode() if resized.layers or keep else ""})

    async def _resize(
        self, resized: _ResizeRecord, names: set[str], *, sides: tuple[str, ...] = ("requests", "limits")
    ) -> None:
        """Resize a pod to the strictest CPU and memory limits of its active faults, or back to its original limits.

        Only the resources in ``names`` are changed. Waits until the kubelet has applied the change.
        """
        api, pods = self._scope.api, PODS.path(self._scope.namespace)
        path = PODS.path(self._scope.namespace, resized.pod)
        if not names or dig(await api.find(path), "metadata.uid") != resized.uid:
            return
        strictest = dict(sorted(resized.layers.values(), reverse=True))  # the smallest comes last and wins
        wanted = lower_resources(resized.before, strictest)
        resources = {side: {name: wanted[side][name] for name in names} for side in sides}
        for resource in names:
            limit, original = (float(parse_quantity(one["limits"][resource])) for one in (resources, resized.before))
            self._expected.announce((resized.key, resource), limit, original=original)
        await api.patch(f"{path}/resize", {"spec": {"containers": [{"name": resized.container, "resources": resources}]}})
        messages: list[str] = []

        def is_resized(obj: KubeObject | None) -> bool:
            """Return whether the pod reports the requested limits, or is no longer running."""
            if obj is None or not (pod := MemberPod(obj, resized.container)).running or pod.uid != resized.uid:
                return True
            messages[:] = [
                condition.get("message", "") for condition in dig(obj, "status.conditions", ()) if "Resize" in condition["type"]
            ]
            return all(
                parse_quantity(dig(pod.status, f"resources.{side}.{name}", "0")) == parse_quantity(amount)
                for side in sides
                for name, amount in resources[side].items()
            )

        async with fail_after(
            self._scope.action_timeout, f"the kubelet did not resize pod {resized.pod}", lambda: "; ".join(messages)
        ):
            await api.wait_for_object(pods, resized.pod, is_resized)


def _require_above_usage(member: str, limit: Decimal, sample: CgroupSample, pod: MemberPod) -> None:
    """Raise EnvironmentProblem if the kubelet would reject a memory limit, which it reports only in its own log."""
    usage, working_set = sample.memory_usage(pod.container_id), sample.working_set(pod.container_id)
    if limit <= usage:
        raise EnvironmentProblem(
            f"{member} uses {usage / 1e6:.1f} MB including the page cache, and the kubelet sets no limit below that, such as "
            f"{limit / 10**6:.1f} MB",
            hint=f"set `left` to at least {(usage - working_set) // 10**6 + 2}mb, which exceeds the idle page cache",
        )


def _current_limit(pod: MemberPod, resource: str) -> Decimal:
    """Return the limit that the kubelet reports for a resource of the member's container, or 0 if there is none."""
    return parse_quantity(dig(pod.status, f"resources.limits.{resource}", "0"))


def _oom_kills(pod: MemberPod) -> set[str]:
    """Return the ids of the member's current and previous container, if they were OOM-killed."""
    terminations = (dig(pod.status, f"{state}.terminated", {}) for state in ("state", "lastState"))
    return {end.get("containerID", "") for end in terminations if end.get("reason") == "OOMKilled"}
