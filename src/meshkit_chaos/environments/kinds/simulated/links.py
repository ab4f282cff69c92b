"""The network links of the simulation: which fault layers are active, and which members can reach each other.

Times are monotonic ns. Packet counts assume that every running member is sent one packet every 10 ms. There is no randomness: a
share of packets is exactly that share.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.faults import LinkPolicy, PacketCounts, Shape, Unshape
from meshkit_chaos.scenario.templates import template_references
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

    def is_active(self, now: int) -> bool:
        return now < self.until


@dataclass(slots=True)
class SimulatedLinks:
    """The network faults that are applied in the simulation, by sending member and fault id."""

    layers: dict[tuple[str, str], _Layer] = field(default_factory=dict)

    def change(self, call: Shape | Unshape, now: int) -> None:
        """Add (``Shape``) or remove (``Unshape``) a simulated network fault. Adding it again only restarts its duration."""
        if isinstance(call, Unshape):
            self.layers.pop((call.member, call.layer), None)
            return
        existing = self.layers.get((call.member, call.layer))
        since = existing.since if existing is not None and existing.call == call and existing.is_active(now) else now
        self.layers[call.member, call.layer] = _Layer(call, since, now + call.lasting.ns)

    def active_layers(self, member: str, now: int) -> tuple[str, ...]:
        """Return the ids of the simulated network faults that are active on a member's outgoing traffic."""
        return tuple(sorted(name for (sender, name), layer in self.layers.items() if sender == member and layer.is_active(now)))

    def are_connected(self, first: str, second: str, now: int, *, port: str = PEER_PORT) -> bool:
        """Return whether packets pass in both directions between two members on the named port."""
        return (
            first == second
            or not self.layers
            or not (self._is_cut(first, second, port, now) or self._is_cut(second, first, port, now))
        )

    def _is_cut(self, sender: str, receiver: str, port: str, now: int) -> bool:
        """Return whether an active network fault drops all packets from ``sender`` to ``receiver`` on the named port."""
        return any(
            owner == sender
            and receiver in layer.call.towards
            and _drops_everything(layer.call.policy, port)
            and layer.is_active(now)
            for (owner, _), layer in self.layers.items()
        )

    def counts(self, member: str, now: int, is_up: Callable[[str], bool]) -> dict[str, PacketCounts]:
        """Return the simulated packet counts of each network fault on a member's outgoing traffic, by fault id.

        The counts assume steady traffic to each peer that is up.
        """
        return {
            name: _expected_counts(
                layer.call.policy, (now - layer.since) // _PACKET_EVERY_NS * sum(map(is_up, layer.call.towards))
            )
            for name in self.active_layers(member, now)
            for layer in (self.layers[member, name],)
        }


def check_port_name(check: Check) -> str:
    """Return the name of the member port that a check connects to, or an empty string if it names none."""
    address = check.url if isinstance(check, HttpCheck) else check.address if isinstance(check, TcpCheck) else ""
    return next((name.removeprefix(_PORT) for name in template_references(address) if name.startswith(_PORT)), "")


def _drops_everything(policy: LinkPolicy, port: str) -> bool:
    """Return whether a network fault's settings drop all traffic on the named port. All simulated traffic is TCP."""
    return (policy.only in {"all", "tcp"} or policy.port == port) and (policy.cut or policy.loss.value == 1)


def _expected_counts(policy: LinkPolicy, seen: int) -> PacketCounts:
    """Return how many of ``seen`` packets a network fault with these settings would drop, delay, duplicate and so on."""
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
