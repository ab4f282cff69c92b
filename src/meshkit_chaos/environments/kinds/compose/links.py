"""Network faults between containers: each layer is recorded first, then applied to the members' namespaces.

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
from meshkit_chaos.environments.kinds.compose.link_helpers import LinkHelpers, helper_name
from meshkit_chaos.environments.kinds.compose.link_rules import (
    FoundRules,
    LinkEnd,
    LinkLayer,
    NftTable,
    changes,
    found_rules,
    key_of_table,
    layer_key,
    wanted_rules,
)
from meshkit_chaos.environments.kinds.compose.notes import UndoNotes
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.scenario.kinds.compose.kind import beyond_containers

_IDLE_S: Final = 600
_UNCOUNTED: Final = PacketCounts(seen=0, dropped=0)
T = TypeVar("T")


def not_its_own(member: str, network: str) -> str:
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
        self._notes = UndoNotes(folder / "links", LinkLayer)
        self._clock = SystemClock()
        self._keeps_helpers = False
        self.turn = asyncio.Lock()
        """Held while rules and notes may disagree, so that nobody looks then."""

    async def stand_by(self) -> None:
        """Start all helper containers and keep them running, so that faults start and end within milliseconds."""
        self._keeps_helpers = True
        async with self.turn:
            up = await self._up()
            await self._look(up, surely=up)

    async def shape(self, call: Shape) -> None:
        """Record a network fault on the links from one member, then install its rules."""
        if why := beyond_containers(call.policy):
            raise EnvironmentProblem(why)
        for name, container in (await self._containers.all()).items():
            if container.shared_network and name in (call.member, *call.towards):
                raise EnvironmentProblem(not_its_own(name, container.shared_network))
        for name in call.policy.port_of if call.policy.port else ():
            if call.policy.port not in self._ports[name]:
                raise EnvironmentProblem(f"{name} has no port {call.policy.port!r}", hint="define it under `ports`")
        layer = LinkLayer(call, self._clock.wall_ns() + call.lasting.ns)
        async with self.turn:
            self._notes.write(layer.key, layer)
            await self._apply()

    async def unshape(self, call: Unshape) -> None:
        """Remove one network fault layer from a member's links, then delete its undo record."""
        key = layer_key(call.member, call.layer)
        async with self.turn:
            await self._apply(without=key)
            if not self._keeps_helpers and self._notes.all().keys() <= {key}:
                await self._helpers.remove()
            self._notes.forget(key)

    async def renew(self) -> None:
        """Reinstall the active rules after a member has started. The caller must hold the ``turn`` lock.

        A restarted member has an empty network namespace, and may have a new address.
        """
        if self._notes.all():
            await self._apply()

    async def in_force(self) -> dict[str, dict[str, PacketCounts]]:
        """Return the packet counts of the network faults that are installed in the kernel, by sender and layer."""
        async with self.turn:
            noted = self._notes.all()
            if not noted and not await self._helpers.listed():
                return {}
            up, layers = await self._up(), self._lasting(noted.values())
            found = await self._look(up, surely=_involved(noted.values()))
        ends = self._ends({name: up[name] for name in found})
        wanted = [(found[name], table) for name in found for table in wanted_rules(name, layers, ends).tables]
        seen: dict[str, dict[str, PacketCounts]] = {name: {} for name in self._ports}
        for layer in noted.values():
            parts = [(rules, table) for rules, table in wanted if table.layer == layer]
            whole = layer in layers and all(rules.has(table) for rules, table in parts)
            name = layer.call.layer if whole else f"{layer.call.layer} (in part)"
            seen[layer.call.member][name] = _counts(layer, parts, found.values())
        for name, rules in found.items():
            seen[name] |= {table: _UNCOUNTED for table in rules.tables if key_of_table(table) not in noted}
            if rules.has_root and not noted:
                seen[name]["a queue"] = _UNCOUNTED
        return seen

    async def _apply(self, *, without: str = "") -> None:
        """Make the rules in each member's namespace match the recorded layers, leaving out the layer ``without``."""
        noted, up = self._notes.all(), await self._up()
        found = await self._look(up, surely=_involved(noted.values()))
        layers = self._lasting(layer for key, layer in noted.items() if key != without)
        now, ends = self._clock.wall_ns(), self._ends(up)
        timer = f"end_in {self._seconds_left(layers)}"
        lines = {name: [timer, *changes(found[name], wanted_rules(name, layers, ends), now)] for name in found}
        await self._each(up, {name: self._helpers.run(helper_name(up[name]), " && ".join(lines[name])) for name in lines})

    async def _look(self, up: Mapping[str, Container], *, surely: Collection[str]) -> dict[str, FoundRules]:
        """Read the installed rules of the members that have a helper, first starting one for each ``required`` member."""
        running = await self._helpers.listed()
        lasting_s = self._seconds_left(self._lasting(self._notes.all().values()))

        async def look(member: Container) -> FoundRules:
            if not running.get(helper := helper_name(member)):
                await self._helpers.start(helper, network=f"container:{member.id}", lasting_s=lasting_s)
            return found_rules(await self._helpers.run(helper, "show"))

        return await self._each(
            up, {name: look(member) for name, member in up.items() if name in surely or running.get(helper_name(member))}
        )

    async def _each(self, up: Mapping[str, Container], work: Mapping[str, Awaitable[T]]) -> dict[str, T]:
        """Await one operation per member concurrently, each to completion, and return the results by member.

        A member that died in the meantime has lost its rules, so its error is ignored and it is left out.
        """
        done = {}
        for name, result in zip(work, await asyncio.gather(*work.values(), return_exceptions=True), strict=True):
            if not isinstance(result, BaseException):
                done[name] = result
            elif (now := await self._containers.find(name)) is not None and now.up and now.identity == up[name].identity:
                raise result
        return done

    async def _up(self) -> dict[str, Container]:
        """Return the containers of the running members that have their own network namespace.

        Rules in a shared namespace would affect the host or another container.
        """
        found = await self._containers.all()
        return {name: one for name, one in found.items() if name in self._ports and one.up and not one.shared_network}

    def _ends(self, up: Mapping[str, Container]) -> dict[str, LinkEnd]:
        return {name: LinkEnd(addresses=one.addresses, ports=self._ports[name]) for name, one in up.items()}

    def _lasting(self, layers: Iterable[LinkLayer]) -> list[LinkLayer]:
        return [layer for layer in layers if layer.until > self._clock.wall_ns()]

    def _seconds_left(self, layers: Sequence[LinkLayer]) -> int:
        """Return the seconds after which helpers exit by themselves: just after the last layer expires."""
        return max((2 + (layer.until - self._clock.wall_ns()) // 10**9 for layer in layers), default=_IDLE_S)


def _involved(layers: Iterable[LinkLayer]) -> set[str]:
    return {name for layer in layers for name in (layer.call.member, *layer.call.towards)}


def _counts(layer: LinkLayer, parts: Sequence[tuple[FoundRules, NftTable]], found: Iterable[FoundRules]) -> PacketCounts:
    """Sum the packet counters of a layer's tables and queues.

    Only htb counts delayed packets. netem does not count the packets that it delays, duplicates or corrupts.
    """
    counters = [one for rules in found for table, one in rules.tables.items() if key_of_table(table) == layer.key]
    queues = {table.queue: rules.queues[table.queue] for rules, table in parts if table.queue in rules.queues}.values()
    return PacketCounts(
        seen=sum(one["seen"] for one in counters),
        dropped=sum(one["dropped"] for one in counters) + sum(dropped for _, dropped in queues),
        delayed=sum(held for held, _ in queues) if layer.call.policy.rate else None,
    )
