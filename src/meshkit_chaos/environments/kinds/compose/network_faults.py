"""Network faults between containers: each fault's rules (a layer) are recorded, then installed in the members.

The active layers are read back from the kernel. A layer that is only partly installed or partly removed is reported as "LAYER
(in part)", which counts neither as a fault that took effect nor as a clean rollback.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, TypeVar

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.compose.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.network_helper_containers import LinkHelpers, helper_name
from meshkit_chaos.environments.kinds.compose.nftables_and_tc_rules import (
    InstalledRules,
    LinkEndpoint,
    LinkLayer,
    NftTable,
    build_desired_rules,
    build_update_commands,
    layer_key,
    layer_key_of_table,
    parse_installed_rules,
)
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.scenario.environment_kinds.compose.kind import container_policy_limitation

_IDLE_HELPER_LIFETIME_S: Final = 600
_ZERO_COUNTS: Final = PacketCounts(seen=0, dropped=0)
T = TypeVar("T")


def describe_shared_network(member: str, network: str) -> str:
    """Return the message that explains why a member with this ``network_mode`` cannot have network faults."""
    return f"network faults are not possible on {member}, because it shares its network (network_mode: {network})"


class ContainerLinks:
    """Applies, observes and removes network faults between containers. Every method raises EnvironmentProblem.

    ``ports`` holds each member's named ports.
    """

    def __init__(
        self, containers: ProjectContainers, ports: Mapping[str, Mapping[str, int]], *, folder: Path, image: str
    ) -> None:
        self._containers, self._ports = containers, ports
        self._helpers = LinkHelpers(containers.engine, containers.project, image)
        self._undo_records = UndoRecords(folder / "links", LinkLayer)
        self._clock = SystemClock()
        self._keeps_helpers = False
        self.turn = asyncio.Lock()
        """Held while the rules and their undo records may disagree, so that they are not observed in that state."""

    async def prestart_helpers(self) -> None:
        """Start the helper containers that inject network faults, and keep them running.

        Faults then start and end within milliseconds.
        """
        self._keeps_helpers = True
        async with self.turn:
            up = await self._running_members()
            await self._read_rules(up, required=up)

    async def shape(self, call: Shape) -> None:
        """Record a network fault on the traffic that one member sends to others, then install its nftables and tc rules."""
        if reason := container_policy_limitation(call.policy):
            raise EnvironmentProblem(reason)
        for name, container in (await self._containers.all()).items():
            if container.shared_network and name in (call.member, *call.towards):
                raise EnvironmentProblem(describe_shared_network(name, container.shared_network))
        for name in call.policy.port_of if call.policy.port else ():
            if call.policy.port not in self._ports[name]:
                raise EnvironmentProblem(f"{name} has no port {call.policy.port!r}", hint="define it under `ports`")
        layer = LinkLayer(call, self._clock.wall_ns() + call.lasting.ns)
        async with self.turn:
            self._undo_records.write(layer.key, layer)
            await self._sync_rules()

    async def unshape(self, call: Unshape) -> None:
        """Remove the rules of one network fault from a member's outgoing links, then delete the fault's undo record."""
        key = layer_key(call.member, call.layer)
        async with self.turn:
            await self._sync_rules(without=key)
            if not self._keeps_helpers and self._undo_records.all().keys() <= {key}:
                await self._helpers.remove()
            self._undo_records.delete(key)

    async def reapply(self) -> None:
        """Reinstall the rules of the active network faults after a member's container has started.

        A restarted member has an empty network namespace, and may have a new address. The caller must hold the lock
        ``self.turn``.
        """
        if self._undo_records.all():
            await self._sync_rules()

    async def read_active_layers(self) -> dict[str, dict[str, PacketCounts]]:
        """Return the packet counts of the network faults that are installed in the kernel, by sending member and fault id."""
        async with self.turn:
            recorded = self._undo_records.all()
            if not recorded and not await self._helpers.listed():
                return {}
            up, layers = await self._running_members(), self._unexpired(recorded.values())
            found = await self._read_rules(up, required=_affected_members(recorded.values()))
        endpoints = self._endpoints({name: up[name] for name in found})
        wanted = [(found[name], table) for name in found for table in build_desired_rules(name, layers, endpoints).tables]
        counts: dict[str, dict[str, PacketCounts]] = {name: {} for name in self._ports}
        for layer in recorded.values():
            parts = [(rules, table) for rules, table in wanted if table.layer == layer]
            complete = layer in layers and all(rules.has(table) for rules, table in parts)
            name = layer.call.layer if complete else f"{layer.call.layer} (in part)"
            counts[layer.call.member][name] = _count_packets(layer, parts, found.values())
        for name, rules in found.items():
            counts[name] |= {table: _ZERO_COUNTS for table in rules.tables if layer_key_of_table(table) not in recorded}
            if rules.has_root and not recorded:
                counts[name]["a queue"] = _ZERO_COUNTS
        return counts

    async def _sync_rules(self, *, without: str = "") -> None:
        """Make the nftables and tc rules in each member's network namespace match the recorded network faults.

        ``without`` is the key of a fault to leave out, because it is being removed.
        """
        recorded, up = self._undo_records.all(), await self._running_members()
        found = await self._read_rules(up, required=_affected_members(recorded.values()))
        layers = self._unexpired(layer for key, layer in recorded.items() if key != without)
        now, endpoints = self._clock.wall_ns(), self._endpoints(up)
        timer = f"end_in {self._helper_lifetime_s(layers)}"
        lines = {
            name: [timer, *build_update_commands(found[name], build_desired_rules(name, layers, endpoints), now)]
            for name in found
        }
        await self._gather_by_member(
            up, {name: self._helpers.run(helper_name(up[name]), " && ".join(lines[name])) for name in lines}
        )

    async def _read_rules(self, up: Mapping[str, Container], *, required: Collection[str]) -> dict[str, InstalledRules]:
        """Read the installed network fault rules of each running member (``up``) that has a helper container.

        A helper container is first started for each ``required`` member that lacks one.
        """
        running = await self._helpers.listed()
        lasting_s = self._helper_lifetime_s(self._unexpired(self._undo_records.all().values()))

        async def read_member_rules(member: Container) -> InstalledRules:
            if not running.get(helper := helper_name(member)):
                await self._helpers.start(helper, network=f"container:{member.id}", lifetime_s=lasting_s)
            return parse_installed_rules(await self._helpers.run(helper, "show"))

        return await self._gather_by_member(
            up,
            {
                name: read_member_rules(member)
                for name, member in up.items()
                if name in required or running.get(helper_name(member))
            },
        )

    async def _gather_by_member(self, up: Mapping[str, Container], work: Mapping[str, Awaitable[T]]) -> dict[str, T]:
        """Await one operation per member concurrently, each to completion, and return the results by member.

        ``up`` holds the members' containers from before the operations. A member that died in the meantime has lost its network
        fault rules, so its error is ignored and it is left out.
        """
        results = {}
        for name, result in zip(work, await asyncio.gather(*work.values(), return_exceptions=True), strict=True):
            if not isinstance(result, BaseException):
                results[name] = result
            elif (
                (current := await self._containers.find(name)) is not None
                and current.up
                and current.identity == up[name].identity
            ):
                raise result
        return results

    async def _running_members(self) -> dict[str, Container]:
        """Return the containers of the running members that have their own network namespace.

        Network fault rules in a shared namespace would affect the host or another container.
        """
        found = await self._containers.all()
        return {name: one for name, one in found.items() if name in self._ports and one.up and not one.shared_network}

    def _endpoints(self, up: Mapping[str, Container]) -> dict[str, LinkEndpoint]:
        return {name: LinkEndpoint(addresses=one.addresses, ports=self._ports[name]) for name, one in up.items()}

    def _unexpired(self, layers: Iterable[LinkLayer]) -> list[LinkLayer]:
        """Return the network faults whose expiry time has not passed."""
        return [layer for layer in layers if layer.until > self._clock.wall_ns()]

    def _helper_lifetime_s(self, layers: Sequence[LinkLayer]) -> int:
        """Return the seconds until the helper containers should exit: just after the last network fault expires."""
        return max((2 + (layer.until - self._clock.wall_ns()) // 10**9 for layer in layers), default=_IDLE_HELPER_LIFETIME_S)


def _affected_members(layers: Iterable[LinkLayer]) -> set[str]:
    """Return the members that send or receive the traffic which these network faults affect."""
    return {name for layer in layers for name in (layer.call.member, *layer.call.towards)}


def _count_packets(
    layer: LinkLayer, parts: Sequence[tuple[InstalledRules, NftTable]], installed: Iterable[InstalledRules]
) -> PacketCounts:
    """Sum the packets that one network fault (``layer``) saw, dropped and delayed, from its nftables and tc counters.

    ``parts`` pairs each table that the fault needs with the installed rules of that table's member. Only htb counts delayed
    packets. netem does not count the packets that it delays, duplicates or corrupts.
    """
    counters = [
        counter for rules in installed for table, counter in rules.tables.items() if layer_key_of_table(table) == layer.key
    ]
    queues = {table.queue: rules.queues[table.queue] for rules, table in parts if table.queue in rules.queues}.values()
    return PacketCounts(
        seen=sum(counter["seen"] for counter in counters),
        dropped=sum(counter["dropped"] for counter in counters) + sum(dropped for _, dropped in queues),
        delayed=sum(delayed for delayed, _ in queues) if layer.call.policy.rate else None,
    )
