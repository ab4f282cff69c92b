"""Inspect raw IPv4 packets, and apply one fault layer to those of a link.

Times are monotonic ns and are passed in by the caller. Randomness comes from a function that returns numbers from 0 to 1, so
the same numbers give the same result.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.faults import LinkPolicy, PacketCounts, Packets

# Inspect and modify raw IPv4 packets: read the destination, match a policy's selector, and flip a bit.
#
# Data that is not IPv4, or is too short, has no address and no protocol.

_TCP: Final = 6
_UDP: Final = 17
_DNS_PORT: Final = (53).to_bytes(2, "big")
_MIN_HEADER_BYTES: Final = 20
PortPair = tuple[bytes, bytes]
"""A source port and a destination port, as they appear in a packet."""
NO_PORTS: Final = b"", b""
_FRAGMENT_OFFSET: Final = 0x1FFF


def destination(packet: bytes) -> bytes:
    """Return the destination address of an IPv4 packet, or empty bytes if it has none."""
    return packet[16:20] if len(packet) >= _MIN_HEADER_BYTES and packet[0] >> 4 == 4 else b""


def is_multicast_or_broadcast(address: bytes) -> bool:
    return 224 <= address[0] <= 239 or address[3] == 255


def matches_selector(selector: Packets, packet: bytes, ports: PortPair = NO_PORTS) -> bool:
    """Return whether an IPv4 packet is of the kind that a network fault selects: all, TCP, UDP, DNS or a given port.

    Only the first fragment of a datagram has ports.
    """
    if selector == "all":
        return True
    if not destination(packet):
        return False
    protocol = packet[9]
    match selector:
        case "tcp":
            return protocol == _TCP
        case "udp":
            return protocol == _UDP
        case "dns":
            return protocol in {_TCP, _UDP} and _DNS_PORT in _packet_ports(packet)
        case "port":
            return protocol in {_TCP, _UDP} and any(
                port == end for port, end in zip(ports, _packet_ports(packet), strict=True) if port
            )


def _packet_ports(packet: bytes) -> PortPair:
    """Return a packet's source and destination ports, or empty bytes for a later fragment."""
    if int.from_bytes(packet[6:8], "big") & _FRAGMENT_OFFSET:
        return NO_PORTS
    start = (packet[0] & 15) * 4
    return packet[start : start + 2], packet[start + 2 : start + 4]


def with_flipped_bit(packet: bytes, number: int) -> bytes:
    """Return the packet with one bit flipped. Checksums are unchanged, so the receiver can detect it, as on a real link."""
    flipped = bytearray(packet)
    flipped[number // 8] ^= 1 << number % 8
    return bytes(flipped)


RandomSource = Callable[[], float]
Arrival = tuple[int, bytes]

LONGEST_QUEUE_NS: Final = 200 * 10**6
"""A rate-limited link drops packets that would wait longer than this."""
_MIN_QUEUE_PACKETS: Final = 10  # so that a slow link can still queue packets
_PARETO_SHAPE: Final = 3.0
_PARETO_MEAN: Final = 1.5
_PARETO_DEVIATION: Final = math.sqrt(0.75)


@dataclass(slots=True)
class PacketCounter:
    """Running counts of the packets that one network fault has seen, dropped, delayed or altered, over all its links."""

    seen: int = 0
    dropped: int = 0
    delayed: int = 0
    duplicated: int = 0
    reordered: int = 0
    corrupted: int = 0

    def counts(self) -> PacketCounts:
        """Return an immutable snapshot of the packet counts."""
        return PacketCounts(
            seen=self.seen,
            dropped=self.dropped,
            delayed=self.delayed,
            duplicated=self.duplicated,
            reordered=self.reordered,
            corrupted=self.corrupted,
        )


@dataclass(slots=True)
class SharedRate:
    """The state of one fault's bandwidth limit, which all of a sender's links share: when it can send again."""

    free_at: int = 0


class LinkImpairment:
    """Applies one network fault, such as loss, delay or corruption, to the packets on one link between two members.

    It tracks whether a loss burst is active, and when its last packet is due. ``ports`` are the sender's and the receiver's
    port if the fault applies to only one port.
    """

    def __init__(
        self,
        policy: LinkPolicy,
        draw: RandomSource,
        tally: PacketCounter,
        outlet: SharedRate | None = None,
        ports: PortPair = NO_PORTS,
    ) -> None:
        self.policy = policy
        self.tally = tally
        self._draw = draw
        self._ports = ports
        self._losing = False
        self._outlet = outlet or SharedRate()
        self.last_due = 0
        self._loss = policy.loss.value
        self._leave_burst = 1 / policy.loss_burst
        self._enter_burst = self._loss * self._leave_burst / (1 - self._loss) if self._loss < 1 else 1.0

    def applies_to(self, packet: bytes) -> bool:
        """Return whether the policy applies to this packet."""
        return matches_selector(self.policy.only, packet, self._ports)

    def process(self, packet: bytes, at: int) -> list[Arrival]:
        """Apply the link's network fault to a packet sent at the time ``at``, and return the (arrival time, packet) pairs.

        There are none if the packet is dropped, and two if it is duplicated.
        """
        policy, tally = self.policy, self.tally
        if policy.only != "all" and not self.applies_to(packet):
            return [(at, packet)]
        tally.seen += 1
        if policy.cut or (self._loss and self._is_lost()):
            tally.dropped += 1
            return []
        sent = [packet]
        if policy.duplicate.value and self._draw() < policy.duplicate.value:
            tally.duplicated += 1
            sent.append(packet)
        arrivals = (self._transmit(copy, at) for copy in sent)
        return [arrival for arrival in arrivals if arrival is not None]

    def _is_lost(self) -> bool:
        """Decide at random whether the next packet is lost.

        Bursts follow the Gilbert model: every packet in a burst is lost, and bursts start often enough to give the policy's
        loss rate.
        """
        if self.policy.loss_burst == 1:
            return self._draw() < self._loss
        self._losing = self._draw() >= self._leave_burst if self._losing else self._draw() < self._enter_burst
        return self._losing

    def _transmit(self, packet: bytes, at: int) -> Arrival | None:
        """Apply corruption, rate limit, reordering and delay to a packet. Returns its arrival, or None if the queue is full."""
        policy, tally, waits = self.policy, self.tally, False
        if policy.corrupt.value and self._draw() < policy.corrupt.value:
            tally.corrupted += 1
            packet = with_flipped_bit(packet, int(self._draw() * len(packet) * 8))
        if policy.rate:
            send_time = len(packet) * 8 * 10**9 // policy.rate
            free_at = self._outlet.free_at
            if free_at - at > max(LONGEST_QUEUE_NS, _MIN_QUEUE_PACKETS * send_time):
                tally.dropped += 1
                return None
            waits = free_at > at
            at = self._outlet.free_at = max(free_at, at) + send_time
        if policy.delay.ns or policy.jitter.ns:
            if policy.reorder.value and self._draw() < policy.reorder.value:
                tally.reordered += self.last_due > at  # only counts if another packet is in flight
                return at, packet
            waits = True
            at += self._sample_delay()
            if policy.in_order:
                at = max(at, self.last_due)
            self.last_due = max(self.last_due, at)
        tally.delayed += waits
        return at, packet

    def _sample_delay(self) -> int:
        """Return a packet's delay in ns, including random jitter."""
        policy = self.policy
        if not policy.jitter.ns:
            return policy.delay.ns
        return max(0, policy.delay.ns + round(policy.jitter.ns * self._sample_jitter()))

    def _sample_jitter(self) -> float:
        """Return a random deviation from the mean delay, in units of the policy's jitter.

        A uniform deviation is at most 1 in size. The other distributions have a standard deviation of 1.
        """
        drawn = self._draw()
        match self.policy.distribution:
            case "uniform":
                return 2 * drawn - 1
            case "normal":  # Box-Muller transform
                return math.sqrt(-2 * math.log(1 - drawn)) * math.cos(2 * math.pi * self._draw())
            case "pareto":
                return (math.pow(1 - drawn, -1 / _PARETO_SHAPE) - _PARETO_MEAN) / _PARETO_DEVIATION
