"""Finds the sockets with which callers reach a service directly, in the kernel's tables of TCP connections."""

import contextlib
import ipaddress
import sys
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

_TIME_WAIT: Final = "06"


@dataclass(frozen=True, slots=True, kw_only=True)
class TcpSocket:
    """A connected socket. The kernel still lists it for a minute after it ``has_ended``, and then it has no ``inode``."""

    local: tuple[str, int]
    remote: tuple[str, int]
    inode: int
    has_ended: bool


def read_sockets(pid: int, port: int) -> Iterator[TcpSocket]:
    """Yield the sockets in the network namespace of a process that have ``port`` at either end."""
    wanted = f":{port:04X} "
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(OSError):  # the process has exited, or the kernel has no IPv6
            for line in Path(f"/proc/{pid}/net/{table}").read_text(encoding="ascii").splitlines():
                if wanted in line:
                    _, local, remote, state, *_, inode = line.split()[:10]
                    yield TcpSocket(local=_parse(local), remote=_parse(remote), inode=int(inode), has_ended=state == _TIME_WAIT)


def _parse(text: str) -> tuple[str, int]:
    """Parse an address of 32-bit words in the machine's byte order, and its port."""
    words, port = text.split(":")
    packed = b"".join(int(words[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(words), 8))
    address = ipaddress.ip_address(packed)
    return str(getattr(address, "ipv4_mapped", None) or address), int(port, 16)


def is_same_host(address: str, host: str) -> bool:
    return address == host or (ipaddress.ip_address(address).is_loopback and ipaddress.ip_address(host).is_loopback)


DirectSockets = Collection[tuple[str, TcpSocket]]
"""The sockets that bypass a proxy, each with the name of its caller."""
