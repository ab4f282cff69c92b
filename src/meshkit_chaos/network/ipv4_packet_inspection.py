"""Inspect and modify raw IPv4 packets: read the destination, match a policy's selector, and flip a bit.

Data that is not IPv4, or is too short, has no address and no protocol.
"""

from __future__ import annotations

from typing import Final

from meshkit_chaos.faults import Packets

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
