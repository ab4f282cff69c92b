"""Create and enter a network namespace for each member.

Nothing is named on the machine. A namespace exists while a process is in it or holds its descriptor, and its device while the
switch runs. Ending an environment's processes therefore removes its network completely.
"""

import contextlib
import ctypes
import fcntl
import os
import struct
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

lazy from pyroute2 import IPRoute  # an optional extra
lazy from pyroute2.netlink.exceptions import NetlinkError

from meshkit_chaos.environments.network.isolated.messages import PREFIX_LENGTH

CLONE_NEWUSER: Final = 0x10000000
CLONE_NEWNET: Final = 0x40000000
TUN: Final = Path("/dev/net/tun")
OWN_NETWORK: Final = Path("/proc/thread-self/ns/net")
OWN_USER: Final = Path("/proc/thread-self/ns/user")
_TUNSETIFF: Final = 0x400454CA
_IFF_TUN_NO_PI: Final = 0x0001 | 0x1000
_PR_SET_TIMERSLACK: Final = 29
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def _raise_on_error(result: int, call: str) -> None:
    """Raise OSError if a C library call failed. Unlike the errors of ``os.setns`` and ``os.unshare``, it names the call."""
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{call}: {os.strerror(number)}")


def enter_namespace(namespace: int, kind: int) -> None:
    """Move the calling thread into the namespace that a descriptor refers to."""
    _raise_on_error(_LIBC.setns(namespace, kind), "setns")


def unshare_namespace(kind: int) -> None:
    """Move the calling thread into a new namespace of the given kind."""
    _raise_on_error(_LIBC.unshare(kind), "unshare")


def enter_new_user_namespace() -> None:
    """Enter a new user namespace in which this user keeps its ids and may administer the networks that it creates.

    The process must have a single thread.
    """
    user, group = os.geteuid(), os.getegid()
    unshare_namespace(CLONE_NEWUSER)
    for name, text in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
        try:
            (Path("/proc/self") / name).write_text(text, encoding="ascii")
        except OSError as error:
            raise OSError(error.errno, f"{name} of a user namespace: {error.strerror}") from error


def open_tun(name: str) -> int:
    """Create a TUN device in the calling thread's network namespace. It exists as long as the descriptor is open."""
    descriptor = os.open(TUN, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TUN_NO_PI))
    except OSError as error:
        os.close(descriptor)
        raise OSError(error.errno, error.strerror, str(TUN)) from error
    return descriptor


def minimise_timer_slack() -> None:
    """Make this thread's timers fire on time, instead of up to 50 µs late to save power."""
    _LIBC.prctl(_PR_SET_TIMERSLACK, 1, 0, 0, 0)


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
