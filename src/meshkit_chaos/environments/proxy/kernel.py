"""What the kernel reports about the TCP sockets in a proxy's network namespace. None of it needs privileges.

The layouts are those of sock_diag(7).
"""

import asyncio
import contextlib
import ipaddress
import socket
import struct
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_TCP_DESTROY_GROUPS: Final = 0b101
"""The multicast groups that announce destroyed TCP sockets, for IPv4 and IPv6."""
_INET_DIAG_INFO: Final = 2
_HEADER: Final = struct.Struct("=IHHII")
_ENDPOINTS: Final = struct.Struct("!B3xHH16s16s")
_ATTRIBUTES_OFFSET: Final = _HEADER.size + 72
_ATTRIBUTE: Final = struct.Struct("=HH")
_DATA_SEGMENTS: Final = struct.Struct("=152xII")
"""``tcpi_data_segs_in`` and ``tcpi_data_segs_out`` of ``struct tcp_info``."""
_MESSAGE_BYTES: Final = 8192
_MESSAGES_AT_ONCE: Final = 256


@dataclass(frozen=True, slots=True, kw_only=True)
class ClosedSocket:
    local: tuple[str, int]
    remote: tuple[str, int]
    carried_data: bool


def _open_netlink() -> socket.socket:
    return socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, _NETLINK_SOCK_DIAG)


def is_listening(host: str, port: int) -> bool:
    """Return whether the kernel knows a listener for an IPv4 address, without connecting to it."""
    with contextlib.suppress(OSError), _open_netlink() as netlink:
        request = struct.pack("=BBxxI", socket.AF_INET, socket.IPPROTO_TCP, 0)
        request += struct.pack("!H2x16s16x4x", port, socket.inet_aton(host)) + b"\xff" * 8  # no peer, and no cookie
        netlink.send(_HEADER.pack(_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 0, 0) + request)
        return bool(_HEADER.unpack_from(netlink.recv(_MESSAGE_BYTES))[1] == _SOCK_DIAG_BY_FAMILY)
    return False


def count_sent_resets() -> int:
    """Return how many resets the namespace has sent. A closed port answers each connection attempt with one."""
    lines = Path("/proc/net/snmp").read_text(encoding="ascii").splitlines()
    names, values = (line.split() for line in lines if line.startswith("Tcp:"))
    return int(values[names.index("OutRsts")])


class ClosedSocketWatch:
    """Reports each socket that is closed, however briefly it existed, if it has one of ``ports`` at either end."""

    def __init__(self, ports: frozenset[int], report: Callable[[ClosedSocket], None]) -> None:
        self._ports, self._report = ports, report
        self._netlink: socket.socket | None = None

    def start(self) -> None:
        if self._netlink is None:
            with contextlib.suppress(OSError):  # a kernel without socket diagnostics
                self._netlink = _open_netlink()
                self._netlink.bind((0, _TCP_DESTROY_GROUPS))
                asyncio.get_running_loop().add_reader(self._netlink, self.read)

    def stop(self) -> None:
        if self._netlink is not None:
            asyncio.get_running_loop().remove_reader(self._netlink)
            self._netlink.close()
            self._netlink = None

    def read(self) -> None:
        if (netlink := self._netlink) is None:
            return
        with contextlib.suppress(OSError):  # nothing is left, or the kernel has dropped messages
            for _ in range(_MESSAGES_AT_ONCE):
                message = netlink.recv(_MESSAGE_BYTES)
                family, local_port, remote_port, local, remote = _ENDPOINTS.unpack_from(message, _HEADER.size)
                if local_port in self._ports or remote_port in self._ports:
                    ends = (_parse_host(family, local), local_port), (_parse_host(family, remote), remote_port)
                    self._report(ClosedSocket(local=ends[0], remote=ends[1], carried_data=_carried_data(message)))


def _parse_host(family: int, packed: bytes) -> str:
    address = ipaddress.ip_address(packed[:4] if family == socket.AF_INET else packed)
    return str(getattr(address, "ipv4_mapped", None) or address)


def _carried_data(message: bytes) -> bool:
    offset = _ATTRIBUTES_OFFSET
    while offset < len(message):
        length, kind = _ATTRIBUTE.unpack_from(message, offset)
        if kind == _INET_DIAG_INFO:
            return any(_DATA_SEGMENTS.unpack_from(message, offset + _ATTRIBUTE.size))
        offset += (length + 3) & ~3
    return False
