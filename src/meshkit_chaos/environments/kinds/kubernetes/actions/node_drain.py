"""Cordons the nodes or zones of members, and evicts only those members' pods. A cordon does not expire."""

import asyncio
from collections.abc import Collection, Mapping
from http import HTTPStatus
from typing import Final

from msgspec import Struct

from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, fail_after, gather_all
from meshkit_chaos.environments.kinds.kubernetes.actions.kill_and_stop import evict
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import NODES, PODS, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.lease import decode_notes
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.faults import Reading
from meshkit_chaos.faults.conditions import DrainScope, Figure
from meshkit_chaos.slo.json_codec import encode

_NOTE: Final = "drains"
_ZONE_LABEL: Final = "topology.kubernetes.io/zone"


class _Drain(Struct, frozen=True, kw_only=True):
    layer: str
    member: str
    nodes: frozenset[str]


class _DrainRecord(Struct, frozen=True, kw_only=True):
    """The undo record of all drains. ``cordoned`` leaves out the nodes that were cordoned already, which stay so."""

    drains: tuple[_Drain, ...] = ()
    cordoned: frozenset[str] = frozenset()


async def fetch_zones(api: KubeApi) -> dict[str, str]:
    """Return the zone of each node, or "" for a node without one."""
    return {name_of(node): dig(node, "metadata.labels", {}).get(_ZONE_LABEL, "") for node in await api.items(NODES.path())}


def _read_record(notes: Mapping[str, str]) -> _DrainRecord:
    return next(iter(decode_notes(notes, _NOTE, _DrainRecord)), _DrainRecord())


def cordoned_nodes(notes: Mapping[str, str]) -> frozenset[str]:
    return _read_record(notes).cordoned


async def uncordon(api: KubeApi, nodes: frozenset[str]) -> None:
    if nodes:
        existing = nodes & (await fetch_zones(api)).keys()  # an autoscaler may remove empty nodes
        await gather_all(api.patch(NODES.path(name=node), {"spec": {"unschedulable": None}}) for node in existing)


class NodeDrains:
    """Injects, observes and reverts ``drain-node`` and ``zone-outage``. Every method raises EnvironmentProblem."""

    def __init__(self, scope: ActionContext) -> None:
        self._scope, self._turn = scope, asyncio.Lock()

    async def drain(self, members: Collection[str], extent: DrainScope, layer: str) -> None:
        """Cordon all affected nodes first, so that no pod moves to one of them, and then wait until the pods have left."""
        api = self._scope.api
        pods = {member: await self._scope.pods.require_pod(member) for member in members}
        nodes = frozenset(pod.node for pod in pods.values() if pod.node)
        if extent == "zone":
            zones = await fetch_zones(api)
            lost = {zones[node] for node in nodes} - {""}
            nodes |= {node for node, zone in zones.items() if zone in lost}
        async with self._turn:
            record = _read_record(await self._scope.lease.notes())
            new = nodes & {name_of(node) for node in await api.items(NODES.path()) if not dig(node, "spec.unschedulable")}
            added = (_Drain(layer=layer, member=member, nodes=nodes) for member in members)
            await self._write_record(_DrainRecord(drains=(*record.drains, *added), cordoned=record.cordoned | new))
            await gather_all(api.patch(NODES.path(name=node), {"spec": {"unschedulable": True}}) for node in new)
        evicted = {pod.uid for pod in pods.values()}
        for name, pod in self._scope.pods.last.items():
            if pod.node in nodes and pod.uid not in evicted:
                message = (
                    f"it stayed on the drained node {pod.node}, because only members are evicted; a real drain would evict it"
                )
                self._scope.incidents.note(f"dependency {name}", message)
        await gather_all(self._remove_pod(member, pod, extent) for member, pod in pods.items())

    async def _remove_pod(self, member: str, pod: MemberPod, extent: DrainScope) -> None:
        """Remove a pod. A drain waits for its disruption budget, as kubectl does, but a zone's pods must go at once."""
        scope, rejection = self._scope, ""
        scope.starts.record_stopping(member, pod)
        scope.incidents.expect_deletion(pod)
        async with fail_after(scope.ready_within, f"pod {pod.name} could not be evicted", lambda: rejection):
            while True:
                try:
                    deletes = extent == "zone" and scope.mesh.stop_by != "eviction"
                    await (scope.api.delete(pod.path, uid=pod.uid) if deletes else evict(scope, pod, {}))
                    break
                except ApiRefusal as error:
                    if error.status in {HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT}:  # it went with another member in it
                        break
                    if error.status != HTTPStatus.TOO_MANY_REQUESTS or extent == "zone":
                        raise
                    rejection = error.said
                await asyncio.sleep(1)
        async with fail_after(scope.stop_within, f"pod {pod.name} did not leave the node {pod.node}"):
            await scope.api.wait_for_object(
                PODS.path(scope.namespace), pod.name, lambda now: dig(now, "metadata.uid") != pod.uid
            )

    async def lift(self, member: str = "", layer: str = "") -> None:
        """End one member's part in a drain, or all drains, and uncordon the nodes that no drain needs any more."""
        async with self._turn:
            if not (record := _read_record(await self._scope.lease.notes())).drains:
                return
            kept = tuple(one for one in record.drains if member and (one.member, one.layer) != (member, layer))
            needed = record.cordoned & {node for one in kept for node in one.nodes}
            await uncordon(self._scope.api, record.cordoned - needed)
            await self._write_record(_DrainRecord(drains=kept, cordoned=needed))

    async def _write_record(self, record: _DrainRecord) -> None:
        await self._scope.lease.renew({_NOTE: encode(record).decode() if record.drains else ""})


def read_drains(member: str, pod: MemberPod | None, notes: Mapping[str, str]) -> dict[str, Reading]:
    """Return whether a member is still on a drained node, for each of its drains."""
    return {
        drain.layer: Reading.of(
            lever="drain-node",
            figures={
                Figure.PODS_ON_DRAINED_NODES: int(pod is not None and pod.node in drain.nodes),
                Figure.PODS_NOT_READY: int(pod is None or not pod.ready),
            },
        )
        for drain in _read_record(notes).drains
        if drain.member == member
    }
