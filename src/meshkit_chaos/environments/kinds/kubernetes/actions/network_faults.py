"""Network faults between pods with the built-in injector: a helper in each pod installs the rules that containers also use.

The members in one pod share its network, so the rules are built for pods, each named after its first member. A fault that is
not completely installed, or that packets may have escaped, is reported as "LAYER: REASON".
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, gather_all
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, SERVICES, dig
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import HelperLauncher, container_state, find_helpers
from meshkit_chaos.environments.kinds.kubernetes.injector.manifests import build_network_helper
from meshkit_chaos.environments.kinds.kubernetes.injector.session import HelperGone, HelperSession
from meshkit_chaos.environments.kinds.kubernetes.lease import decode_notes
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.environments.kinds.kubernetes.pods.services import cluster_addresses, services_of, target_ports
from meshkit_chaos.environments.link_rules.counters import count_packets, find_detour
from meshkit_chaos.environments.link_rules.rules import (
    InstalledRules,
    LinkEndpoint,
    LinkLayer,
    build_desired_rules,
    build_update_commands,
    parse_installed_rules,
)
from meshkit_chaos.faults import PacketCounts, Shape
from meshkit_chaos.faults.link_policy import container_policy_limitation
from meshkit_chaos.slo.json_codec import encode

LINKS_NOTE: Final = "links"
_KILLED_EXIT_CODE: Final = 137


class _LinkRecord(Struct, frozen=True, kw_only=True):
    """The undo record of all network faults. ``pods`` has the name and uid of each pod that may have rules."""

    image: str
    layers: tuple[LinkLayer, ...] = ()
    pods: dict[str, tuple[str, str]] = {}
    endpoints: dict[str, LinkEndpoint] = {}


class PodLinks:
    """Applies, observes and removes network faults. ``ports`` holds each member's named ports."""

    def __init__(self, scope: ActionContext, launcher: HelperLauncher, ports: Mapping[str, Mapping[str, int]]) -> None:
        self._scope, self._launcher, self._ports = scope, launcher, ports
        self._clock = SystemClock()
        self._turn = asyncio.Lock()
        """Held while the rules and their undo record may disagree."""
        self._removing: set[tuple[str, str]] = set()
        self._gaps: dict[str, str] = {}
        """Why packets may have escaped a layer at some time."""

    async def prepare(self) -> None:
        """Start a helper in each pod, so that faults start and end within milliseconds."""
        async with self._turn:
            pods = self._by_slot(await self._scope.pods.fetch_pods())
            await gather_all(self._helper_in(pod, self._scope.mesh.helper_image) for pod in pods.values())

    async def shape(self, calls: Sequence[Shape]) -> None:
        """Record a network fault, and then install its rules in all pods at once."""
        for call in calls:
            if reason := container_policy_limitation(call.policy):
                raise EnvironmentProblem(reason)
            if lacking := [name for name in call.policy.port_of if call.policy.port not in {"", *self._ports[name]}]:
                raise EnvironmentProblem(f"{lacking[0]} has no port {call.policy.port!r}", hint="define it under `ports`")
        async with self._turn:
            record, pods = await self._inspect()
            added = [LinkLayer(call, self._clock.wall_ns() + call.lasting.ns) for call in calls]
            self._removing -= {(call.member, call.layer) for call in calls}
            layers = tuple({layer.key: layer for layer in (*record.layers, *added)}.values())
            affected = {*record.pods, *(name for layer in self._between_pods(layers) for name in _ends(layer))}
            record = _LinkRecord(
                image=record.image,
                layers=layers,
                pods={slot: (pod.name, pod.uid) for slot, pod in pods.items() if slot in affected},
                endpoints=await self._find_endpoints(pods, layers),
            )
            await self._write_record(record)
            await self._install(record, pods)

    async def unshape(self, member: str = "", layer: str = "") -> None:
        """Remove one network fault from a member or, without arguments, those of every run in the namespace.

        Concurrent calls are served together, so that a fault ends on all its links at once.
        """
        self._removing.add((member, layer))
        await asyncio.sleep(0)
        async with self._turn:
            if not (removing := set(self._removing)):
                return
            record = await self._read_record()
            kept = [one for one in record.layers if member and (one.call.member, one.call.layer) not in removing]
            if len(kept) < len(record.layers):
                record = structs.replace(record, layers=tuple(kept))
                paths = (PODS.path(self._scope.namespace, name) for name, _ in record.pods.values())
                found = zip(record.pods, await gather_all(map(self._scope.api.find, paths)), strict=True)
                await self._install(record, {slot: MemberPod(pod, "") for slot, pod in found if pod is not None})
                await self._write_record(record)
                self._gaps = {one.key: self._gaps.get(one.key, "") for one in self._between_pods(kept)}
            self._removing -= removing

    async def read_active_layers(self, notes: Mapping[str, str]) -> dict[str, dict[str, PacketCounts]]:
        """Return the packet counts of the network faults in the pods' kernels, by sending member and fault id."""
        if LINKS_NOTE not in notes:
            return {}
        async with self._turn:
            record, pods = await self._inspect()
            same = _recorded_pods(record, pods)
            found = dict(zip(same, await gather_all(self._read_rules(pod, record) for pod in same.values()), strict=True))
        layers = self._between_pods(record.layers)
        wanted = {slot: build_desired_rules(slot, layers, record.endpoints).tables for slot in found}
        counts: dict[str, dict[str, PacketCounts]] = defaultdict(dict)
        for layer in layers:
            parts = [(found[slot], table) for slot in found for table in wanted[slot] if table.layer == layer]
            gap = self._gaps.get(layer.key, "")
            if layer.until < self._clock.wall_ns() or not all(rules.has(table) for rules, table in parts):
                gap = gap or "its rules have expired or are missing, or their helper has exited"
            elif sender := find_detour(layer, found):
                gap = (
                    gap or f"{sender} used a Service that also leads to pods without this fault; use `way: out` without `peers`"
                )
            for call in (one.call for one in record.layers if one.call.layer == layer.call.layer):
                if self._scope.mesh.slot_of(call.member) == layer.call.member:
                    name = f"{call.layer}: {gap}" if gap else call.layer
                    counts[call.member][name] = count_packets(layer, parts, found.values())
        return counts

    async def _install(self, record: _LinkRecord, pods: Mapping[str, MemberPod]) -> None:
        """Make the rules of each recorded pod match the recorded faults."""
        layers = self._between_pods(record.layers)

        async def update(slot: str, pod: MemberPod) -> None:
            if not layers and _helpers_have_cleaned_up(pod, record.image):
                return
            session = await self._helper_in(pod, record.image)
            session.keep_for(max((2 + (layer.until - self._clock.wall_ns()) / 1e9 for layer in layers), default=0))
            installed = parse_installed_rules(await session.request("show"))
            desired = build_desired_rules(slot, layers, record.endpoints)
            if commands := build_update_commands(installed, desired, self._clock.wall_ns()):
                await session.request(" && ".join(commands))
            if not layers and parse_installed_rules(await session.request("show")) != InstalledRules():
                raise EnvironmentProblem(f"pod {pod.name} still has the rules of a network fault")

        await gather_all(update(slot, pod) for slot, pod in _recorded_pods(record, pods).items())

    async def _helper_in(self, pod: MemberPod, image: str) -> HelperSession:
        if dig(pod.raw, "spec.hostNetwork"):
            raise EnvironmentProblem(f"pod {pod.name} uses the host network, so a network fault would affect the whole node")
        container = build_network_helper(image)
        return await self._launcher.reuse(pod, container) or await self._launcher.add(pod, container)

    async def _read_rules(self, pod: MemberPod, record: _LinkRecord) -> InstalledRules:
        if (session := self._launcher.find(pod, build_network_helper(record.image))) is not None:
            try:
                return parse_installed_rules(await session.request("show"))
            except HelperGone:
                await self._launcher.confirm_exit(session)
        return InstalledRules()

    def _by_slot(self, pods: Mapping[str, MemberPod]) -> dict[str, MemberPod]:
        return {self._scope.mesh.slot_of(member): pod for member, pod in pods.items() if pod.has_network}

    def _between_pods(self, layers: Iterable[LinkLayer]) -> list[LinkLayer]:
        """Merge the layers of members that share a pod, and leave out the links inside a pod."""
        slot_of = self._scope.mesh.slot_of
        merged: dict[tuple[str, str], LinkLayer] = {}
        for layer in layers:
            call, slot = layer.call, slot_of(layer.call.member)
            earlier = merged[slot, call.layer].call.towards if (slot, call.layer) in merged else ()
            policy = structs.replace(call.policy, port_of=tuple(map(slot_of, call.policy.port_of)))
            if policy.port:  # members of one pod can use the same name for different ports, so name it after the fault
                policy = structs.replace(policy, port=call.layer)
            towards = tuple(sorted({*earlier, *map(slot_of, call.towards)} - {slot}))
            merged[slot, call.layer] = LinkLayer(
                structs.replace(call, member=slot, towards=towards, policy=policy), layer.until
            )
        return list(merged.values())

    async def _find_endpoints(self, pods: Mapping[str, MemberPod], layers: Sequence[LinkLayer]) -> dict[str, LinkEndpoint]:
        """Return the addresses at which each pod is reached, directly and through Services."""
        mesh, services = self._scope.mesh, await self._scope.api.items(SERVICES.path(self._scope.namespace))
        selecting = {slot: services_of(pod.raw, services) for slot, pod in pods.items()}
        virtual = {slot: [address for one in found for address in cluster_addresses(one)] for slot, found in selecting.items()}
        uses = Counter(address for addresses in virtual.values() for address in addresses)
        endpoints = {}
        for slot in dict.fromkeys(map(mesh.slot_of, self._ports)):
            pod, own = pods.get(slot, MemberPod({}, "")), virtual.get(slot, [])
            endpoints[slot] = LinkEndpoint(
                addresses=pod.addresses,
                service_addresses=tuple(address for address in own if uses[address] == 1),
                shared_addresses=tuple(address for address in own if uses[address] > 1),
                service_ports=target_ports(pod.raw, selecting.get(slot, ())),
                ports={
                    layer.call.layer: self._ports[name][layer.call.policy.port]
                    for layer in layers
                    for name in layer.call.policy.port_of
                    if layer.call.policy.port and mesh.slot_of(name) == slot
                },
                discards=bool(uses),
                docker_dns=False,
            )
        return endpoints

    async def _inspect(self) -> tuple[_LinkRecord, dict[str, MemberPod]]:
        """Return the record and the current pods, and note the faults whose pods have changed."""
        record, pods = await self._read_record(), self._by_slot(await self._scope.pods.fetch_pods())
        new = sorted({*pods, *record.pods} - _recorded_pods(record, pods).keys())
        for layer in self._between_pods(record.layers):
            if replaced := [slot for slot in new if slot in _ends(layer)]:
                self._gaps[layer.key] = f"the pod of {replaced[0]} was deleted or replaced, and lost the fault's rules"
        return record, pods

    async def _read_record(self) -> _LinkRecord:
        records = decode_notes(await self._scope.lease.notes(), LINKS_NOTE, _LinkRecord)
        return records[0] if records else _LinkRecord(image=self._scope.mesh.helper_image)

    async def _write_record(self, record: _LinkRecord) -> None:
        await self._scope.lease.renew({LINKS_NOTE: encode(record).decode() if record.layers else ""})


def _ends(layer: LinkLayer) -> Collection[str]:
    return (layer.call.member, *layer.call.towards)


def _recorded_pods(record: _LinkRecord, pods: Mapping[str, MemberPod]) -> dict[str, MemberPod]:
    """Return the pods that may have rules. A pod that is being deleted loses its rules with its helper."""
    return {slot: pod for slot, pod in pods.items() if record.pods.get(slot) == (pod.name, pod.uid) and pod.has_network}


def _helpers_have_cleaned_up(pod: MemberPod, image: str) -> bool:
    """Return whether all network helpers of a pod have exited and removed their rules, as they do unless they are killed."""
    states = [container_state(pod.raw, name) for name in find_helpers(pod, build_network_helper(image))]
    return bool(states) and all(dig(one, "terminated.exitCode", _KILLED_EXIT_CODE) != _KILLED_EXIT_CODE for one in states)
