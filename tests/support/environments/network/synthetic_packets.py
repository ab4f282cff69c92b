"""Synthetic packets and seeded randomness for the link tests."""

import random
import struct
from collections.abc import Callable, Iterable
from functools import cache

from meshkit_chaos.environments.network.isolated.packets import LinkImpairment, PacketCounter
from meshkit_chaos.faults import LinkPolicy

MS = 10**6
S = 10**9
TCP, UDP, ICMP = 6, 17, 1


@cache
def packet(
    *, size: int = 100, protocol: int = UDP, ports: tuple[int, int] = (4000, 5000), to: str = "10.1.2.3", fragment: int = 0
) -> bytes:
    """Return an IPv4 packet of ``size`` bytes, with ports at the offset that UDP and TCP use."""
    address = bytes(map(int, to.split(".")))
    head = struct.pack("!BBHHHBBH4s4s", 0x45, 0, size, 1, fragment, 64, protocol, 0, b"\x0a\x01\x02\x02", address)
    return (head + struct.pack("!HH", *ports)).ljust(size, b"\0")[:size]


def seeded_random(seed: object) -> Callable[[], float]:
    return random.Random(str(seed)).random


def impair_packets(
    policy: LinkPolicy, *, every: int = MS, count: int = 10_000, size: int = 100
) -> tuple[list[int], PacketCounter]:
    """Send evenly spaced packets through ``policy``, and return the delay of each arrival and the counters."""
    tally = PacketCounter()
    treatment = LinkImpairment(policy, seeded_random(policy.seed), tally)
    one = packet(size=size)
    late = [at - number * every for number in range(count) for at, _ in treatment.process(one, number * every)]
    return late, tally


def loss_burst_lengths(lost: Iterable[bool]) -> list[int]:
    """Return the length of each run of consecutive losses."""
    out, length = [], 0
    for gone in (*lost, False):
        if gone:
            length += 1
        elif length:
            out.append(length)
            length = 0
    return out
