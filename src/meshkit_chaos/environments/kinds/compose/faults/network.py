"""Network faults between containers, and whether each stayed in force while containers came and went.

The active layers are read back from the kernel. A layer that is only partly installed or partly removed is reported as "LAYER
(in part)", which counts neither as a fault that took effect nor as a clean rollback. A layer that packets may
have escaped is reported as "LAYER: REASON" until it is removed.
"""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.addresses import find_host_addresses, parse_port_range
from meshkit_chaos.environments.kinds.compose.engine.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.helper_containers import NETWORK_RULES, HelperCommandFailed, HelperContainers
from meshkit_chaos.environments.kinds.compose.members.addresses import AddressBook
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords
from meshkit_chaos.environments.link_rules.counters import count_packets, find_detour
from meshkit_chaos.environments.link_rules.rules import (
    DISCARD_QUEUE,
    InstalledRules,
    LinkEndpoint,
    LinkLayer,
    blocks_own_resolver,
    build_desired_rules,
    build_update_commands,
    combine_queue_settings,
    layer_key,
    layer_key_of_table,
    links_of,
    parse_installed_rules,
)
from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.faults.link_policy import UNLISTED, container_policy_limitation

# Determines whether a network fault stayed in force while containers restarted.
#
# A restarted container has an empty network namespace. Until it gets its rules again, only the other end enforces the fault.


@dataclass(frozen=True, slots=True, kw_only=True)
class Topology:
    """A project's containers at one time. ``identities`` change with every start, and ``up`` names those that run."""

    endpoints: Mapping[str, LinkEndpoint]
    identities: Mapping[str, str]
    up: frozenset[str]
    stopped: frozenset[str] = frozenset()
    """The containers that Docker is not about to restart."""

    def moved_since(self, earlier: Topology) -> set[str]:
        """Return the running containers that have an address which the earlier rules do not cover."""
        known = {name: endpoint.addresses for name, endpoint in earlier.endpoints.items()}
        return {name for name in self.up if set(self.endpoints[name].addresses) - set(known.get(name, ()))}

    def changed_since(self, earlier: Topology) -> set[str]:
        """Return the containers that have started or got a new address."""
        started = {name for name, identity in self.identities.items() if earlier.identities.get(name) != identity}
        return started | self.moved_since(earlier)


def find_gap(layer: LinkLayer, before: Topology, now: Topology) -> str:
    """Return why packets may have escaped a fault whose rules were installed for ``before``, or "" if none can have."""
    policy, changed, moved = layer.call.policy, now.changed_since(before), now.moved_since(before)
    if resolving := sorted(name for name in changed if blocks_own_resolver(layer, name)):
        return f"{resolving[0]} restarted, and could use Docker's DNS server until its rules were installed again"
    for link in links_of(layer, now.endpoints):
        if changed.isdisjoint(link) or not (changed | before.up).issuperset(link):
            continue
        if changed.issuperset(link):
            return f"{' and '.join(sorted(link))} restarted together, so neither had the fault's rules for a moment"
        (name,) = changed.intersection(link)
        if name in moved or name not in before.endpoints:
            return f"{name} got a new address, which the fault's rules did not cover for a moment"
        if name in before.stopped and name not in now.up and not now.endpoints[name].listed:
            return f"{name} ran briefly during the fault, at an unknown address"
        sender, receiver = (before.endpoints[end] for end in link)
        if name == link[0]:
            covered = policy.cut or sender.starting or not combine_queue_settings(policy)
        else:
            covered = not (policy.cut or policy.loss.value) or (sender.discards and (policy.cut or receiver.starting))
        if not covered:
            return f"{name} restarted, and ran without the fault's rules for a moment"
    return ""


_IDLE_HELPER_LIFETIME_S: Final = 600
_ZERO_COUNTS: Final = PacketCounts(seen=0, dropped=0)


def describe_shared_network(member: str, network: str) -> str:
    """Return the message that explains why a member with this ``network_mode`` cannot have network faults."""
    return f"network faults are not possible on {member}, because it shares its network (network_mode: {network})"


class ContainerLinks:
    """Applies, observes and removes network faults between containers. Every method raises EnvironmentProblem.

    ``ports`` holds each member's named ports.
    """

    def __init__(
        self,
        containers: ProjectContainers,
        ports: Mapping[str, Mapping[str, int]],
        addresses: AddressBook,
        *,
        folder: Path,
        image: str,
    ) -> None:
        self._containers, self._ports, self._addresses = containers, ports, addresses
        self._helpers = HelperContainers(containers, image, NETWORK_RULES)
        self._undo_records = UndoRecords(folder / "links", LinkLayer)
        self._clock = SystemClock()
        self._keeps_helpers = False
        self._turn = asyncio.Lock()
        """Held while the rules and their undo records may disagree, so that they are not observed in that state."""
        self._installed_for: Topology | None = None
        self._gaps: dict[str, str] = {}
        """For each layer that this process installed, why packets may have escaped it, or an empty string."""
        self._removing: set[str] = set()
        self._cannot_discard: set[str] = set()
        self._host: tuple[str, ...] = ()
        self.relays: dict[str, list[str]] = {}
        """For each partition, the containers that could still reach both of its sides."""

    async def prestart_helpers(self, *, unlisted: bool = False) -> None:
        """Start the helper containers, also for ``unlisted`` services, so that faults start and end within milliseconds."""
        self._keeps_helpers = True
        async with self._turn:
            up, _ = await self._inspect()
            await self._read_rules(up, required=up if unlisted else self._ports)

    async def shape(self, calls: Sequence[Shape]) -> None:
        """Record a network fault on the traffic of each sender, then install all its nftables and tc rules at once."""
        listed = await self._containers.listed()
        for call in calls:
            self._require_possible(call, listed)
        async with self._turn:
            for call in calls:
                layer = LinkLayer(call, self._clock.wall_ns() + call.lasting.ns)
                self._undo_records.write(layer.key, layer)
                self._removing.discard(layer.key)
            await self._sync_rules()

    def _require_possible(self, call: Shape, listed: Mapping[str, Container]) -> None:
        if reason := container_policy_limitation(call.policy):
            raise EnvironmentProblem(reason)
        ends = (call.member, *call.towards)
        for name, container in listed.items():
            may_relay = UNLISTED in ends and _is_partition(call) and container.up and container.shared_network == "host"
            if container.shared_network and (name in ends or may_relay):
                hint = "" if name in ends else "list the services to cut off under `dependencies`, and name them in `peers`"
                raise EnvironmentProblem(describe_shared_network(name, container.shared_network), hint=hint)
        self._require_known(ends)
        for name in call.policy.port_of if call.policy.port else ():
            if call.policy.port not in self._ports[name]:
                raise EnvironmentProblem(f"{name} has no port {call.policy.port!r}", hint="define it under `ports`")

    def _require_known(self, names: Iterable[str]) -> None:
        if unknown := sorted({*names} - {*self._ports, UNLISTED}):
            raise EnvironmentProblem(f"there is no member {unknown[0]!r} in project {self._containers.project}")

    async def unshape(self, call: Unshape) -> None:
        """Remove the rules of one network fault from a member's outgoing links, then delete the fault's undo record.

        Concurrent calls are served together, so that a fault ends on all its links at once.
        """
        self._require_known([call.member])
        self._removing.add(layer_key(call.member, call.layer))
        await asyncio.sleep(0)
        async with self._turn:
            if not (keys := set(self._removing)):
                return
            await self._sync_rules(without=keys)
            if not self._keeps_helpers and self._undo_records.all().keys() <= keys:
                await self._helpers.remove()
            for key in keys:
                self._undo_records.delete(key)
            self._removing -= keys

    @contextlib.asynccontextmanager
    async def enforced_while_starting(self, member: str) -> AsyncIterator[None]:
        """Keep the active faults in force while the block starts a member, by enforcing them at its peers."""
        async with self._turn:
            layers = self._undo_records.all().values()
            starting = member if any(not layer.call.policy.cut for layer in layers) else ""
            if layers:
                await self._sync_rules(starting=starting)
            yield
            if starting:
                await self._sync_rules(starting=starting)
            if layers:
                await self._sync_rules()

    def note_one_off(self, name: str) -> None:
        """Record that ``compose run`` has started a container, which may be gone before the next observation."""
        for layer in filter(_affects_unlisted, self._undo_records.all().values()):
            if self._gaps.get(layer.key) == "":
                self._gaps[layer.key] = f"{name} started during the fault, at an address that its rules did not cover"

    async def read_active_layers(self) -> dict[str, dict[str, PacketCounts]]:
        """Return the packet counts of the network faults that are installed in the kernel, by sending member and fault id.

        A container that Docker has restarted gets its rules again.
        """
        async with self._turn:
            recorded = self._undo_records.all()
            if not recorded and not await self._helpers.listed():
                return {}
            up, topology = await self._inspect()
            if recorded and self._installed_for is not None:
                if topology.changed_since(self._installed_for):
                    up = await self._sync_rules()
                    await self._helpers.remove(keep=[self._helpers.name_for(one) for one in up.values()])
                topology = self._installed_for
            found = await self._read_rules(up, required=_affected_members(recorded.values(), topology))
            layers = self._unexpired(recorded.values())
            wanted = {name: build_desired_rules(name, layers, topology.endpoints, self._host).tables for name in found}
            for name, tables in wanted.items():  # a container's queues vanish when it exits
                if not all(map(found[name].has, tables)) and not await self._still_runs(up[name]):
                    del found[name]
            counts: dict[str, dict[str, PacketCounts]] = defaultdict(dict)
            for layer in recorded.values():
                parts = [(rules, table) for name, rules in found.items() for table in wanted[name] if table.layer == layer]
                complete = layer in layers and all(rules.has(table) for rules, table in parts)
                name = layer.call.layer if complete else f"{layer.call.layer} (in part)"
                gap = self._gaps.get(layer.key) or _describe_detour(layer, found)
                counts[layer.call.member][f"{layer.call.layer}: {gap}" if gap else name] = count_packets(
                    layer, parts, found.values()
                )
        for partition, relays in _find_relays(layers, up, topology).items():  # it may be partly injected or reverted
            self.relays[partition] = [name for name in self.relays.get(partition, relays) if name in relays]
        for name, rules in found.items():
            stray = [table for table in rules.tables if layer_key_of_table(table) not in recorded]
            stray += ["a queue"] if rules.has_root and not recorded else []
            counts[name if name in self._ports else UNLISTED] |= dict.fromkeys(stray, _ZERO_COUNTS)
        return counts

    async def _sync_rules(self, *, without: Collection[str] = (), starting: str = "") -> dict[str, Container]:
        """Make each container's nftables and tc rules match the recorded network faults, and return the running containers.

        ``without`` has the keys of the faults to leave out, because they are being removed.
        """
        recorded, (up, topology) = self._undo_records.all(), await self._inspect(starting)
        layers = self._unexpired(layer for key, layer in recorded.items() if key not in without)
        for layer in layers:
            if self._installed_for is not None and self._gaps.get(layer.key) == "":
                self._gaps[layer.key] = find_gap(layer, self._installed_for, topology)
        found = await self._read_rules(up, required=_affected_members(recorded.values(), topology))
        now, known = self._clock.wall_ns(), len(self._cannot_discard)

        async def update(name: str) -> None:
            desired = build_desired_rules(name, layers, topology.endpoints, self._host)
            lines = [f"end_in {self._helper_lifetime_s(layers)}", *build_update_commands(found[name], desired, now)]
            try:
                await self._helpers.run(self._helpers.name_for(up[name]), " && ".join(lines))
            except HelperCommandFailed:  # the kernel may lack htb, or the container may have a queue of its own
                if DISCARD_QUEUE not in desired.queues or not await self._still_runs(up[name]):
                    raise
                self._cannot_discard.add(name)

        await self._gather_by_member(up, {name: update(name) for name in found})
        if len(self._cannot_discard) > known:
            return await self._sync_rules(without=without, starting=starting)
        self._installed_for, self._gaps = topology, {layer.key: self._gaps.get(layer.key, "") for layer in layers}
        return up

    async def _read_rules(self, up: Mapping[str, Container], *, required: Collection[str]) -> dict[str, InstalledRules]:
        """Read the installed network fault rules of each running member (``up``) that has a helper container.

        A helper container is first started for each ``required`` member that lacks one.
        """
        running = await self._helpers.listed()
        lasting_s = self._helper_lifetime_s(self._unexpired(self._undo_records.all().values()))

        async def read_member_rules(member: Container) -> InstalledRules:
            if not running.get(helper := self._helpers.name_for(member)):
                await self._helpers.start(helper, str(lasting_s), network=f"container:{member.id}")
            return parse_installed_rules(await self._helpers.run(helper, "show"))

        chosen = [name for name, member in up.items() if name in required or running.get(self._helpers.name_for(member))]
        return await self._gather_by_member(up, {name: read_member_rules(up[name]) for name in chosen})

    async def _gather_by_member[T](self, up: Mapping[str, Container], work: Mapping[str, Awaitable[T]]) -> dict[str, T]:
        """Await one operation per member concurrently, each to completion, and return the results by member.

        ``up`` holds the members' containers from before the operations. A member that died in the meantime has lost its network
        fault rules, so its error is ignored and it is left out.
        """
        results = {}
        for name, result in zip(work, await asyncio.gather(*work.values(), return_exceptions=True), strict=True):
            if not isinstance(result, BaseException):
                results[name] = result
            elif await self._still_runs(up[name]):
                raise result
        return results

    async def _still_runs(self, container: Container) -> bool:
        current = await self._containers.find_by_id(container.id)
        return current is not None and current.up and current.identity == container.identity

    async def _inspect(self, starting: str = "") -> tuple[dict[str, Container], Topology]:
        """Return the running containers, and the addresses of all containers.

        Containers without their own network namespace are left out, because rules there would affect the host or another one.
        So are unlisted services with ``network_mode: none``, which have no links.
        """
        found = {name: one for name, one in (await self._containers.all()).items() if not one.shared_network}
        self._addresses.remember(found)
        if any(map(_affects_unlisted, self._undo_records.all().values())):
            found = {name: one for name, one in (await self._containers.one_offs()).items() if not one.shared_network} | found
        found = {name: one for name, one in found.items() if name in self._ports or set(one.networks) != {"none"}}
        self._host = self._host or tuple(sorted(await find_host_addresses(self._containers.engine)))
        up = {name: one for name, one in found.items() if one.up}
        owners = {address: name for name, one in up.items() for address in one.addresses}
        known = {name: self._addresses.addresses_of(name) for name in sorted({*self._ports, *found})}
        known |= {name: one.addresses for name, one in up.items() if not known[name]}
        endpoints = {
            name: LinkEndpoint(
                addresses=tuple(one for one in known[name] if owners.get(one, name) == name),
                ports=self._ports.get(name, {}),
                published=_published_ports(found[name]) if name in found else (),
                listed=name in self._ports,
                starting=name == starting,
                discards=name not in self._cannot_discard,
            )
            for name in known
        }
        return up, Topology(
            endpoints=endpoints,
            identities={name: one.identity for name, one in found.items()},
            up=frozenset(up),
            stopped=frozenset(name for name, one in found.items() if one.exit_status is not None),
        )

    def _unexpired(self, layers: Iterable[LinkLayer]) -> list[LinkLayer]:
        """Return the network faults whose expiry time has not passed."""
        return [layer for layer in layers if layer.until > self._clock.wall_ns()]

    def _helper_lifetime_s(self, layers: Sequence[LinkLayer]) -> int:
        """Return the seconds until the helper containers should exit: just after the last network fault expires."""
        return max((2 + (layer.until - self._clock.wall_ns()) // 10**9 for layer in layers), default=_IDLE_HELPER_LIFETIME_S)


def _affected_members(layers: Iterable[LinkLayer], topology: Topology) -> set[str]:
    """Return the containers that send or receive the traffic which these network faults affect."""
    return {name for layer in layers for link in links_of(layer, topology.endpoints) for name in link}


def _affects_unlisted(layer: LinkLayer) -> bool:
    return UNLISTED in (layer.call.member, *layer.call.towards)


def _is_partition(call: Shape) -> bool:
    return call.policy.cut and call.policy.only == "all"


def _published_ports(container: Container) -> tuple[tuple[str, int, int], ...]:
    """Return the protocol, container port and host port of each port that is published under a fixed number."""
    return tuple(
        (key.partition("/")[2], int(key.partition("/")[0]), number)
        for key, bindings in sorted((container.facts["HostConfig"]["PortBindings"] or {}).items())
        for binding in bindings or ()
        for number in parse_port_range(binding["HostPort"])
        if key.endswith(("/tcp", "/udp"))
    )


def _describe_detour(layer: LinkLayer, found: Mapping[str, InstalledRules]) -> str:
    """Describe traffic that went around a fault through a port of the host, or return "" if there was none."""
    name = find_detour(layer, found)
    return name and f"{name} went around the fault through a published port of the host; let members use service names"


def _find_relays(layers: Sequence[LinkLayer], up: Mapping[str, Container], topology: Topology) -> dict[str, list[str]]:
    """Return the running containers that each partition leaves connected to both sides."""
    partitions = {layer.call.layer for layer in layers if _is_partition(layer.call)}
    cut = {name: _affected_members((one for one in layers if one.call.layer == name), topology) for name in partitions}
    return {name: [one for one in up if one not in cut[name]] for name in sorted(cut)}
