"""Create a network namespace for each member, with an address and a TUN device that leads to the switch.

Nothing is named on the machine. A namespace exists while a process is in it or holds its descriptor, and its device while the
switch runs. Ending an environment's processes therefore removes its network completely.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.network.isolated_subnet_addresses import PREFIX_LENGTH
from meshkit_chaos.network.namespace_and_tun_syscalls import (
    CLONE_NEWNET,
    OWN_NETWORK,
    enter_namespace,
    open_tun,
    unshare_namespace,
)

DEVICE: Final = "mesh0"
_LOWEST_PORT: Final = Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")
_TX_QUEUE_LENGTH: Final = 1000
MULTICAST_SUBNET: Final = "224.0.0.0/4"


@dataclass(frozen=True, slots=True)
class MemberEndpoint:
    """The file descriptors of a member's network namespace and of the TUN device through which its packets are routed."""

    namespace: int
    tun_fd: int


@contextmanager
def in_namespace(namespace: int, *, home: int) -> Iterator[None]:
    """Run the block in a network namespace, then return the thread to ``home``. Sockets opened there stay there."""
    enter_namespace(namespace, CLONE_NEWNET)
    try:
        yield
    finally:
        enter_namespace(home, CLONE_NEWNET)


def create_endpoints(addresses: Mapping[str, str], *, mtu: int, home: int) -> dict[str, MemberEndpoint]:
    """Create a namespace with a TUN device and an address for each member.

    Raises OSError, in which case anything already created disappears with this process.
    """
    return {name: _create_endpoint(address, mtu=mtu, home=home) for name, address in addresses.items()}


def _create_endpoint(address: str, *, mtu: int, home: int) -> MemberEndpoint:
    """Create one network namespace with a configured TUN device, and return the thread to the namespace ``home``."""
    unshare_namespace(CLONE_NEWNET)
    try:
        namespace = os.open(OWN_NETWORK, os.O_RDONLY | os.O_CLOEXEC)
        tun_fd = open_tun(DEVICE)
        _configure_interfaces(address, mtu)
        allow_low_ports()
    finally:
        enter_namespace(home, CLONE_NEWNET)
    return MemberEndpoint(namespace, tun_fd)


def allow_low_ports() -> None:
    """Let any user in the current network namespace listen on ports below 1024, as name servers do. Errors are ignored."""
    with contextlib.suppress(OSError):
        _LOWEST_PORT.write_text("0", encoding="ascii")


def _configure_interfaces(address: str, mtu: int) -> None:
    """Bring up loopback and the TUN device, and route only the subnet and multicast to the device."""
    from pyroute2 import IPRoute  # noqa: PLC0415  # an optional extra
    from pyroute2.netlink.exceptions import NetlinkError  # noqa: PLC0415  # as above

    try:
        with IPRoute() as netlink:
            (loopback,) = netlink.link_lookup(ifname="lo")
            (device,) = netlink.link_lookup(ifname=DEVICE)
            netlink.link("set", index=loopback, state="up")
            netlink.link("set", index=device, mtu=mtu, txqlen=_TX_QUEUE_LENGTH, state="up")
            netlink.addr("add", index=device, address=address, prefixlen=PREFIX_LENGTH)
            netlink.route("add", dst=MULTICAST_SUBNET, oif=device)
    except NetlinkError as error:
        raise OSError(error.code, f"netlink: {error}") from error
