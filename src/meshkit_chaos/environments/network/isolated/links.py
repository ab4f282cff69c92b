"""The links of an isolated network and their fault layers, which deliver, delay or drop each packet.

Times are monotonic ns and are passed in by the caller. A layer expires by itself. A packet that a lifted layer held is then
delayed only by the other layers. A packet in flight when a layer changes keeps its delivery time, and a packet that is held
when its link is cut never arrives.
"""

import heapq
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from meshkit_chaos.environments.network.isolated.packets import (
    NO_PORTS,
    LinkImpairment,
    PacketCounter,
    PortPair,
    RandomSource,
    SharedRate,
)
from meshkit_chaos.faults import LinkPolicy, PacketCounts, Shape, Unshape

Link = tuple[str, str]
"""A sender and a receiver."""
Delivery = tuple[str, bytes]
"""A receiver and a packet."""
LayerKey = tuple[str, str]
"""The identifier of a layer: the sending member and the layer's name."""
MAX_HELD_BYTES: Final = 256 * 1024 * 1024
"""The most bytes that are held for delayed delivery. Further packets are dropped, and counted as such."""


@dataclass(frozen=True, slots=True)
class _Layer:
    """An active network fault: its call, expiry time, packet counters, and the state of each link that it affects."""

    call: Shape
    until: int
    tally: PacketCounter
    on: dict[Link, LinkImpairment]


@dataclass(frozen=True, slots=True, order=True)
class _DelayedPacket:
    """A packet that awaits delivery at the time ``at``, with the delay that each network fault added to it."""

    at: int
    number: int
    link: Link = field(compare=False)
    packet: bytes = field(compare=False)
    delays: tuple[tuple[LayerKey, int], ...] = field(compare=False)

    def without(self, key: LayerKey, now: int) -> _DelayedPacket:
        """Return this packet without the delay that the network fault ``key`` added, but not due before ``now``."""
        saved = sum(delay for layer, delay in self.delays if layer == key)
        return replace(self, at=max(min(self.at, now), self.at - saved)) if saved else self


@dataclass(slots=True)
class Fabric:
    """The set of links between members, which applies the active network faults to each packet.

    ``make_random`` creates a random source from a name, so that each layer on each link has an independent one. ``ports`` holds
    the port numbers that a policy may refer to, by member and port name.
    """

    make_random: Callable[[str], RandomSource]
    ports: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    _layers: dict[LayerKey, _Layer] = field(default_factory=dict)
    _links: dict[Link, tuple[tuple[LayerKey, LinkImpairment], ...]] = field(default_factory=dict)
    _held: list[_DelayedPacket] = field(default_factory=list)
    _held_bytes: int = 0
    _number: int = 0
    version: int = 0
    """A number that changes whenever the set of shaped links may have changed."""
    _next_expiry: int | None = None

    def change(self, call: Shape | Unshape, now: int) -> None:
        """Add or remove one network fault's rules on a member's links. Adding the same again only restarts its duration.

        Raises ValueError if the fault names a port that a member does not have.
        """
        key = call.member, call.layer
        existing = self._layers.get(key)
        if isinstance(call, Unshape):
            if existing is not None:
                self._remove_layer(key, now)
            return
        until = now + call.lasting.ns
        if existing is not None and existing.call == call:
            self._store_layer(key, _Layer(call, until, existing.tally, existing.on))
            return
        tally, outlet = PacketCounter(), SharedRate()
        links = {
            (call.member, receiver): LinkImpairment(
                call.policy,
                self.make_random(f"{call.policy.seed}/{call.layer}/{call.member}/{receiver}"),
                tally,
                outlet,
                self._policy_ports((call.member, receiver), call.policy),
            )
            for receiver in call.towards
        }
        for link, impairment in links.items():
            if existing is not None and link in existing.on:  # its held packets are still in flight
                impairment.last_due = existing.on[link].last_due
        self._store_layer(key, _Layer(call, until, tally, links))
        if existing is not None:
            self._remove_delay(key, existing.on.keys() - links.keys(), now)
        self._rebuild_links((existing.on if existing is not None else {}) | links)

    def _policy_ports(self, link: Link, policy: LinkPolicy) -> PortPair:
        """Return the sender's and receiver's port to which a network fault is restricted, empty for a side without one."""
        if policy.only != "port":
            return NO_PORTS
        for member in policy.port_of:
            if policy.port not in self.ports.get(member, {}):
                raise ValueError(f"{member} has no port {policy.port!r} in this network")
        sender, receiver = (
            self.ports[member][policy.port].to_bytes(2, "big") if member in policy.port_of else b"" for member in link
        )
        return sender, receiver

    def _store_layer(self, key: LayerKey, layer: _Layer) -> None:
        """Store an active network fault under its key, and update when the next one expires."""
        self._layers[key] = layer
        self._next_expiry = min(stored.until for stored in self._layers.values())

    def _remove_layer(self, key: LayerKey, now: int) -> None:
        """Remove an active network fault, and take its delay off the packets that are still waiting for delivery."""
        layer = self._layers.pop(key)
        self._rebuild_links(layer.on)
        self._remove_delay(key, layer.on.keys(), now)
        self._next_expiry = min((left.until for left in self._layers.values()), default=None)

    def _remove_delay(self, key: LayerKey, links: Collection[Link], now: int) -> None:
        """Take the delay that the network fault ``key`` added off the packets that await delivery on these links."""
        if links and self._held:
            self._held = [held.without(key, now) if held.link in links else held for held in self._held]
            heapq.heapify(self._held)

    def _rebuild_links(self, links: Iterable[Link]) -> None:
        """Recompute which active network faults apply to each of these links."""
        self.version += 1
        for link in links:
            self._links[link] = tuple((key, layer.on[link]) for key, layer in self._layers.items() if link in layer.on)
            if not self._links[link]:
                del self._links[link]

    def is_shaped(self, link: Link) -> bool:
        """Return whether any network fault is active on a link from one member to another."""
        return link in self._links

    def send(self, link: Link, packet: bytes, now: int) -> list[bytes]:
        """Pass a packet through a link's network faults, oldest first, and return the packets to deliver immediately.

        Delayed packets are held until they are due.
        """
        arrivals: list[tuple[int, bytes, tuple[tuple[LayerKey, int], ...]]] = [(now, packet, ())]
        impairments = self._links.get(link, ())
        for key, impairment in impairments:
            arrivals = [
                (later, treated, (*delays, (key, later - at)))
                for at, data, delays in arrivals
                for later, treated in impairment.process(data, at)
            ]
        immediate = []
        overdue = bool(self._held) and self._held[0].at <= now  # overdue packets go first
        for at, data, delays in arrivals:
            if at <= now and not overdue:
                immediate.append(data)
            elif self._held_bytes + len(data) > MAX_HELD_BYTES:
                impairments[0][1].tally.dropped += 1
            else:
                self._number += 1
                self._held_bytes += len(data)
                heapq.heappush(self._held, _DelayedPacket(at, self._number, link, data, delays))
        return immediate

    def pop_due(self, now: int) -> list[Delivery]:
        """Remove expired network faults, and return the delayed packets that are due by ``now`` with their receivers.

        The packets are in delivery order.
        """
        if self._next_expiry is not None and self._next_expiry <= now:
            for key in [key for key, layer in self._layers.items() if layer.until <= now]:
                self._remove_layer(key, now)
        out = []
        while self._held and self._held[0].at <= now:
            held = heapq.heappop(self._held)
            self._held_bytes -= len(held.packet)
            if not self._is_cut(held.link, held.packet):
                out.append((held.link[1], held.packet))
        return out

    def _is_cut(self, link: Link, packet: bytes) -> bool:
        """Return whether an active network fault blocks the link for this packet, and count the drop if so."""
        for _, impairment in self._links.get(link, ()):
            if impairment.policy.cut and impairment.applies_to(packet):
                impairment.tally.seen += 1
                impairment.tally.dropped += 1
                return True
        return False

    def next_event_at(self) -> int | None:
        """Return when the next delayed packet is due or a network fault expires, or None if nothing is pending.

        ``pop_due`` must be called again by then.
        """
        first_held = self._held[0].at if self._held else None
        return min((at for at in (self._next_expiry, first_held) if at is not None), default=None)

    def active_layers(self, now: int) -> dict[str, dict[str, PacketCounts]]:
        """Return how many packets each active network fault has seen and affected, by sending member and fault name."""
        out: dict[str, dict[str, PacketCounts]] = {}
        for (member, name), layer in sorted(self._layers.items()):
            if layer.until > now:
                out.setdefault(member, {})[name] = layer.tally.counts()
        return out
