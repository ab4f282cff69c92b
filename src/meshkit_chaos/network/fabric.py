"""The links of an isolated network and their fault layers, which deliver, delay or drop each packet.

Times are monotonic ns and are passed in by the caller. A layer expires by itself. A packet that a lifted layer held is then
delayed only by the other layers. A packet in flight when a layer changes keeps its delivery time, and a packet that is held
when its link is cut never arrives.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from meshkit_chaos.faults import LinkPolicy, PacketCounts, Shape, Unshape
from meshkit_chaos.network.packets import NO_PORTS, Ends
from meshkit_chaos.network.treatment import Draw, SharedRate, Tally, Treatment

Link = tuple[str, str]
"""A sender and a receiver."""
Delivery = tuple[str, bytes]
"""A receiver and a packet."""
Key = tuple[str, str]
"""The identifier of a layer: the sending member and the layer's name."""
MOST_HELD: Final = 256 * 1024 * 1024
"""The most bytes that are held for delayed delivery. Further packets are dropped, and counted as such."""


@dataclass(frozen=True, slots=True)
class _Layer:
    """An active network fault: its call, expiry time, packet counters, and the state of each link that it affects."""

    call: Shape
    until: int
    tally: Tally
    on: dict[Link, Treatment]


@dataclass(frozen=True, slots=True, order=True)
class _Held:
    """A packet that awaits delivery at the time ``at``, with the delay that each layer added."""

    at: int
    number: int
    link: Link = field(compare=False)
    packet: bytes = field(compare=False)
    late: tuple[tuple[Key, int], ...] = field(compare=False)

    def without(self, key: Key, now: int) -> _Held:
        """Return this packet with the delay of the layer ``key`` removed, without moving its delivery into the past."""
        spared = sum(by for layer, by in self.late if layer == key)
        return replace(self, at=max(min(self.at, now), self.at - spared)) if spared else self


@dataclass(slots=True)
class Fabric:
    """The set of links between members, which applies the active network faults to each packet.

    ``make_random`` creates a random source from a name, so that each layer on each link has an independent one. ``ports`` holds
    the port numbers that a policy may refer to, by member and port name.
    """

    draws: Callable[[str], Draw]
    ports: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    _layers: dict[Key, _Layer] = field(default_factory=dict)
    _links: dict[Link, tuple[tuple[Key, Treatment], ...]] = field(default_factory=dict)
    _held: list[_Held] = field(default_factory=list)
    _held_bytes: int = 0
    _number: int = 0
    version: int = 0
    """A number that changes whenever the set of shaped links may have changed."""
    _first_end: int | None = None

    def change(self, call: Shape | Unshape, now: int) -> None:
        """Add or remove a network fault layer. Adding an identical layer again only restarts its duration.

        Raises ValueError if the policy names a port that a member does not have.
        """
        key = call.member, call.layer
        there = self._layers.get(key)
        if isinstance(call, Unshape):
            if there is not None:
                self._lift(key, now)
            return
        until = now + call.lasting.ns
        if there is not None and there.call == call:
            self._put(key, _Layer(call, until, there.tally, there.on))
            return
        tally, outlet = Tally(), SharedRate()
        on = {
            (call.member, receiver): Treatment(
                call.policy,
                self.draws(f"{call.policy.seed}/{call.layer}/{call.member}/{receiver}"),
                tally,
                outlet,
                self._ports_on((call.member, receiver), call.policy),
            )
            for receiver in call.towards
        }
        for link, treatment in on.items():
            if there is not None and link in there.on:  # its held packets are still in flight
                treatment.last_due = there.on[link].last_due
        self._put(key, _Layer(call, until, tally, on))
        if there is not None:
            self._let_go(key, there.on.keys() - on.keys(), now)
        self._rewire((there.on if there is not None else {}) | on)

    def _ports_on(self, link: Link, policy: LinkPolicy) -> Ends:
        """Return the policy's port number for the sender and the receiver of a link, empty for a side it does not cover."""
        if policy.only != "port":
            return NO_PORTS
        for member in policy.port_of:
            if policy.port not in self.ports.get(member, {}):
                raise ValueError(f"{member} has no port {policy.port!r} in this network")
        sender, receiver = (
            self.ports[member][policy.port].to_bytes(2, "big") if member in policy.port_of else b"" for member in link
        )
        return sender, receiver

    def _put(self, key: Key, layer: _Layer) -> None:
        self._layers[key] = layer
        self._first_end = min(one.until for one in self._layers.values())

    def _lift(self, key: Key, now: int) -> None:
        """Remove a layer, and take its delay off the packets that it holds."""
        layer = self._layers.pop(key)
        self._rewire(layer.on)
        self._let_go(key, layer.on.keys(), now)
        self._first_end = min((left.until for left in self._layers.values()), default=None)

    def _let_go(self, key: Key, links: Collection[Link], now: int) -> None:
        """Take the delay that the layer ``key`` added off the held packets on these links."""
        if links and self._held:
            self._held = [one.without(key, now) if one.link in links else one for one in self._held]
            heapq.heapify(self._held)

    def _rewire(self, links: Iterable[Link]) -> None:
        """Recompute which layers apply to each of these links."""
        self.version += 1
        for link in links:
            self._links[link] = tuple((key, layer.on[link]) for key, layer in self._layers.items() if link in layer.on)
            if not self._links[link]:
                del self._links[link]

    def is_shaped(self, link: Link) -> bool:
        return link in self._links

    def send(self, link: Link, packet: bytes, now: int) -> list[bytes]:
        """Pass a packet through a link's layers, oldest first, and return the packets to deliver immediately.

        Delayed packets are held until they are due.
        """
        arrivals: list[tuple[int, bytes, tuple[tuple[Key, int], ...]]] = [(now, packet, ())]
        treatments = self._links.get(link, ())
        for key, treatment in treatments:
            arrivals = [
                (later, treated, (*late, (key, later - at)))
                for at, one, late in arrivals
                for later, treated in treatment.treat(one, at)
            ]
        at_once = []
        overdue = bool(self._held) and self._held[0].at <= now  # overdue packets go first
        for at, one, late in arrivals:
            if at <= now and not overdue:
                at_once.append(one)
            elif self._held_bytes + len(one) > MOST_HELD:
                treatments[0][1].tally.dropped += 1
            else:
                self._number += 1
                self._held_bytes += len(one)
                heapq.heappush(self._held, _Held(at, self._number, link, one, late))
        return at_once

    def due(self, now: int) -> list[Delivery]:
        """Remove expired layers, and return the held packets that are due by ``now``, in order."""
        if self._first_end is not None and self._first_end <= now:
            for key in [key for key, layer in self._layers.items() if layer.until <= now]:
                self._lift(key, now)
        out = []
        while self._held and self._held[0].at <= now:
            held = heapq.heappop(self._held)
            self._held_bytes -= len(held.packet)
            if not self._is_cut(held.link, held.packet):
                out.append((held.link[1], held.packet))
        return out

    def _is_cut(self, link: Link, packet: bytes) -> bool:
        """Return whether an active layer cuts the link for this packet, and count the drop if so."""
        for _, treatment in self._links.get(link, ()):
            if treatment.policy.cut and treatment.is_for(packet):
                treatment.tally.seen += 1
                treatment.tally.dropped += 1
                return True
        return False

    def next_at(self) -> int | None:
        """Return the time by which ``pop_due`` must be called again, or None if nothing is pending."""
        first_held = self._held[0].at if self._held else None
        return min((at for at in (self._first_end, first_held) if at is not None), default=None)

    def in_force(self, now: int) -> dict[str, dict[str, PacketCounts]]:
        """Return the packet counts of the active layers, by sending member and layer name."""
        out: dict[str, dict[str, PacketCounts]] = {}
        for (member, name), layer in sorted(self._layers.items()):
            if layer.until > now:
                out.setdefault(member, {})[name] = layer.tally.counts()
        return out
