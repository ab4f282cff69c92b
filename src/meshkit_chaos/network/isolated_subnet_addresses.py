"""The IPv4 addresses of an isolated network: a private subnet derived from the environment's marker.

Isolated networks are not connected to each other or to the machine. Their subnets differ so that a packet trace shows which
network it came from.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final

PREFIX_LENGTH: Final = 24
MAX_MEMBERS: Final = 250


def assign_addresses(marker: str, names: Sequence[str]) -> dict[str, str]:
    """Assign each name an IPv4 address, in order, in a private subnet derived from the environment's id ``marker``.

    Raises ValueError if the subnet is too small.
    """
    if len(names) > MAX_MEMBERS:
        raise ValueError(f"an isolated network supports at most {MAX_MEMBERS} members, but there are {len(names)}")
    first, second = hashlib.blake2s(marker.encode(), digest_size=2).digest()
    return {name: f"10.{first}.{second}.{number}" for number, name in enumerate(names, start=1)}


def pack_address(address: str) -> bytes:
    """Convert a dotted IPv4 address to its four bytes."""
    return bytes(int(part) for part in address.split("."))


def hosts_file(addresses: dict[str, str]) -> str:
    """Return the content of the members' ``/etc/hosts``, which lists every member by name."""
    lines = ("127.0.0.1 localhost", *(f"{address} {name}" for name, address in addresses.items()))
    return "\n".join(lines) + "\n"
