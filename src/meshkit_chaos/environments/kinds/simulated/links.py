"""The network links of the simulation: which fault layers are active, and which members can reach each other.

Times are monotonic ns. Packet counts assume that every running member is sent one packet every 10 ms. There is no randomness: a
share of packets is exactly that share.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.faults import LinkPolicy, PacketCounts, Shape, Unshape
from meshkit_chaos.scenario.templates import references
from meshkit_chaos.slo import Check, HttpCheck, TcpCheck

_PACKET_EVERY_NS: Final = 10 * 10**6
_PORT: Final = "member.port."
PEER_PORT: Final = "peer"
"""The name of the port on which members communicate with each other."""


@dataclass(frozen=True, slots=True)
class _Layer:
    """A network fault on a simulated member's links, with the times at which it starts and expires."""

    call: Shape
    since: int
    until: int

    def holds(self, now: int) -> bool:
        return now < self.until


@dataclass(slots=True)
class SimulatedLinks:
    """The network fault layers of the simulation, by sending member and layer name."""

    layers: dict[tuple[str, str], _Layer] = field(default_factory=dict)

    def change(self, call: Shape | Unshape, now: int) -> None:
        """Add or remove a network fault layer. Adding an identical layer again only restarts its duration."""
        if isinstance(call, Unshape):
            self.layers.pop((call.member, call.layer), None)
            return
        there = self.layers.get((call.member, call.layer))
        since = there.since if there is not None and there.call == call and there.holds(now) else now
        self.layers[call.member, call.layer] = _Layer(call, since, now + call.lasting.ns)

    def in_force(self, member: str, now: int) -> tuple[str, ...]:
        """Return the names of the layers that are active on a member's outgoing links."""
        return tuple(sorted(name for (of, name), layer in self.layers.items() if of == member and layer.holds(now)))

    def reach(self, one: str, other: str, now: int, *, port: str = PEER_PORT) -> bool:
        """Return whether packets pass in both directions between two members on the named port."""
        return one == other or not self.layers or not (self._cut(one, other, port, now) or self._cut(other, one, port, now))

    def _cut(self, sender: str, receiver: str, port: str, now: int) -> bool:
        """Return whether an active layer drops all packets from ``sender`` to ``receiver`` on the named port."""
        return any(
            of == sender and receiver in layer.call.towards and _stops_all(layer.call.policy, port) and layer.holds(now)
            for (of, _), layer in self.layers.items()
        )

    def counts(self, member: str, now: int, is_up: Callable[[str], bool]) -> dict[str, PacketCounts]:
        """Return the packet counts of a member's active layers, assuming steady traffic to each peer that is up."""
        return {
            name: _counted(layer.call.policy, (now - layer.since) // _PACKET_EVERY_NS * sum(map(is_up, layer.call.towards)))
            for name in self.in_force(member, now)
            for layer in (self.layers[member, name],)
        }


def port_asked(check: Check) -> str:
    """Return the name of the member port that a check connects to, or an empty string if it names none."""
    address = check.url if isinstance(check, HttpCheck) else check.address if isinstance(check, TcpCheck) else ""
    return next((name.removeprefix(_PORT) for name in references(address) if name.startswith(_PORT)), "")


def _stops_all(policy: LinkPolicy, port: str) -> bool:
    """Return whether a link policy drops all traffic on a port. All simulated traffic is TCP."""
    return (policy.only in {"all", "tcp"} or policy.port == port) and (policy.cut or policy.loss.value == 1)


def _counted(policy: LinkPolicy, seen: int) -> PacketCounts:
    """Return the packet counts that result if a link policy is applied to ``seen`` packets."""
    dropped = seen if policy.cut else round(seen * policy.loss.value)
    passed = seen - dropped
    return PacketCounts(
        seen=seen,
        dropped=dropped,
        delayed=passed if policy.delay.ns or policy.jitter.ns or policy.rate else 0,
        duplicated=round(passed * policy.duplicate.value),
        reordered=round(passed * policy.reorder.value),
        corrupted=round(passed * policy.corrupt.value),
    )
