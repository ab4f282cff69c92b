"""Translate the policies on a link into the kernel's ``netem`` settings and filters, by class of packets.

Layers are merged into one setting instead of being applied in sequence: delays and jitters add up, probabilities combine as
independent events, and the lowest rate wins.
"""

import math
from collections.abc import Sequence
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.faults import LinkPolicy, Packets

PacketClass = Literal["udp-dns", "tcp-dns", "udp", "tcp", "rest", "all"]
_CLASSES: Final[dict[PacketClass, frozenset[Packets]]] = {
    "udp-dns": frozenset({"all", "udp", "dns"}),
    "tcp-dns": frozenset({"all", "tcp", "dns"}),
    "udp": frozenset({"all", "udp"}),
    "tcp": frozenset({"all", "tcp"}),
    "rest": frozenset({"all"}),
}
"""The packet selectors that apply to each class. A packet belongs to the first class that it matches."""


class Netem(Struct, frozen=True, kw_only=True):
    """The settings of one netem qdisc: probabilities from 0 to 1, times in microseconds, and a rate in bit/s (0 for none)."""

    delay_us: int = 0
    jitter_us: int = 0
    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0
    corrupt: float = 0.0
    rate: int = 0


def settings_by_class(policies: Sequence[LinkPolicy]) -> dict[PacketClass, Netem]:
    """Return the netem settings for each class of packets that the policies affect.

    If no policy distinguishes between packets, there is a single class ``all``.
    """
    if all(policy.only == "all" for policy in policies):
        return {"all": _merge_policies(policies)} if policies else {}
    fitting = {name: [policy for policy in policies if policy.only in fits] for name, fits in _CLASSES.items()}
    return {name: _merge_policies(found) for name, found in fitting.items() if found}


def _merge_policies(policies: Sequence[LinkPolicy]) -> Netem:
    """Merge link policies into one netem setting."""
    rates = [policy.rate for policy in policies if policy.rate]
    return Netem(
        delay_us=round(sum(policy.delay.ns for policy in policies) / 1000),
        jitter_us=round(sum(policy.jitter.ns for policy in policies) / 1000),
        loss=_combined_probability([1.0 if policy.cut else policy.loss.value for policy in policies]),
        duplicate=_combined_probability([policy.duplicate.value for policy in policies]),
        reorder=_combined_probability([policy.reorder.value for policy in policies]),
        corrupt=_combined_probability([policy.corrupt.value for policy in policies]),
        rate=min(rates, default=0),
    )


def _combined_probability(shares: Sequence[float]) -> float:
    """Return the probability that at least one of several independent events occurs."""
    return 1 - math.prod(1 - share for share in shares)


def filter_keys(name: PacketClass, source: bytes) -> list[list[str]]:
    """Return the match keys of the ``u32`` filters for one sender and packet class, as one list per filter.

    Port offsets assume packets without IP options.
    """
    sender = f"0x{source.hex()}/0xffffffff+12"
    protocol = {"udp": "0x0011/0x00ff+8", "tcp": "0x0006/0x00ff+8"}.get(name.partition("-")[0])
    if protocol is None:
        return [[sender]]
    if not name.endswith("-dns"):
        return [[sender, protocol]]
    return [[sender, protocol, f"0x0035/0xffff+{offset}"] for offset in (20, 22)]
