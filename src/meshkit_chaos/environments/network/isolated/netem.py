"""Shape links in the kernel, with a bridge between the members' namespaces and ``netem`` on its outgoing ports.

This backend takes the same lever calls as the switch. Each receiver's port has an ``htb`` qdisc with one class per sender and
packet class, and a netem below each. Unshaped packets bypass it. Packets in flight are not charged to the sender's sockets,
because they have already left it. Counts are per link, so each of several layers on a link reports the link's total.
"""

import os
import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final

lazy from pyroute2 import IPRoute  # an optional extra
lazy from pyroute2.netlink.exceptions import NetlinkError

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.network.isolated.messages import PREFIX_LENGTH, pack_address
from meshkit_chaos.environments.network.isolated.namespaces import (
    CLONE_NEWNET,
    DEVICE,
    MULTICAST_SUBNET,
    OWN_NETWORK,
    allow_low_ports,
    enter_namespace,
    unshare_namespace,
)
from meshkit_chaos.environments.network.isolated.netem_settings import Netem, PacketClass, filter_keys, settings_by_class
from meshkit_chaos.environments.network.isolated.packets import LONGEST_QUEUE_NS
from meshkit_chaos.faults import PacketCounts, Shape, Unshape, beyond_netem

BRIDGE: Final = "bridge0"
_ROOT: Final = 0x10000
_UNLIMITED: Final = "32gbit", 1 << 20
_MIN_BURST_BYTES: Final = 1600
_BURSTS_PER_SECOND: Final = 250
_DEFAULT_QUEUE_PACKETS: Final = 100_000
_MIN_QUEUE_PACKETS: Final = 10
_TYPICAL_PACKET_BITS: Final = 12_000
_IPV4: Final = 0x0800
_CLASS_OFFSETS: Final[dict[PacketClass, int]] = {"udp-dns": 0, "tcp-dns": 1, "udp": 2, "tcp": 3, "rest": 4, "all": 5}
_CLASSES_PER_SENDER: Final = 8
_FILTERS_PER_CLASS: Final = 2
Link = tuple[str, str]


@contextmanager
def _translate_netlink_errors() -> Iterator[Callable[[], Any]]:
    """Yield the class that opens a netlink socket, and convert netlink errors in the block to OSError."""
    try:
        yield IPRoute
    except NetlinkError as error:
        raise OSError(error.code, f"netlink: {os.strerror(abs(error.code))}") from error


def create_bridged_namespaces(addresses: Mapping[str, str], *, mtu: int, home: int) -> dict[str, int]:
    """Create a network namespace for each member, joined to a bridge by a veth pair, and return their descriptors.

    Raises OSError.
    """
    with _open_netlink() as netlink:
        netlink.link("add", ifname=BRIDGE, kind="bridge")
        (bridge,) = netlink.link_lookup(ifname=BRIDGE)
        netlink.link("set", index=bridge, mtu=mtu, state="up")
        namespaces = {}
        for number, (name, address) in enumerate(addresses.items()):
            namespaces[name] = _create_namespace(home)
            netlink.link(
                "add",
                ifname=bridge_port_name(number),
                kind="veth",
                mtu=mtu,
                peer={"ifname": DEVICE, "net_ns_fd": namespaces[name], "mtu": mtu},
            )
            (index,) = netlink.link_lookup(ifname=bridge_port_name(number))
            netlink.link("set", index=index, master=bridge, state="up")
            netlink.tc("add", "htb", index, _ROOT, default=0)
            _configure_namespace(namespaces[name], address, home=home)
    return namespaces


def bridge_port_name(number: int) -> str:
    """Return the name of the bridge port of the member with this index."""
    return f"port{number}"


def _create_namespace(home: int) -> int:
    """Create a network namespace and return its descriptor, leaving the thread in the namespace ``home``."""
    unshare_namespace(CLONE_NEWNET)
    try:
        return os.open(OWN_NETWORK, os.O_RDONLY | os.O_CLOEXEC)
    finally:
        enter_namespace(home, CLONE_NEWNET)


def _configure_namespace(namespace: int, address: str, *, home: int) -> None:
    """Bring up the interfaces in a member's namespace and assign its address, then return the thread to ``home``."""
    enter_namespace(namespace, CLONE_NEWNET)
    try:
        with _open_netlink() as netlink:
            (loopback,) = netlink.link_lookup(ifname="lo")
            (device,) = netlink.link_lookup(ifname=DEVICE)
            netlink.link("set", index=loopback, state="up")
            netlink.link("set", index=device, state="up")
            netlink.addr("add", index=device, address=address, prefixlen=PREFIX_LENGTH)
            netlink.route("add", dst=MULTICAST_SUBNET, oif=device)
        allow_low_ports()
    finally:
        enter_namespace(home, CLONE_NEWNET)


def has_netem() -> bool:
    """Return whether the kernel supports netem, by trying it on the current namespace's loopback. Raises OSError."""
    with _open_netlink() as netlink:
        (loopback,) = netlink.link_lookup(ifname="lo")
        try:
            netlink.tc("add", "netem", loopback, 0x10000, delay=1)
        except Exception:  # noqa: BLE001  # kernels without netem fail in several ways
            return False
        netlink.tc("del", index=loopback, handle=0x10000, parent=0xFFFFFFFF)
    return True


@contextmanager
def _open_netlink() -> Iterator[Any]:
    """Yield a netlink socket for the calling thread's namespace. Errors are raised as OSError."""
    with _translate_netlink_errors() as open_netlink, open_netlink() as netlink:
        yield netlink


@dataclass(frozen=True, slots=True)
class _Layer:
    """An active network fault and the monotonic time at which it expires."""

    call: Shape
    until: int


class NetemShaper:
    """Applies network faults to the links between members as kernel netem settings, and removes them when they expire."""

    def __init__(self, addresses: Mapping[str, str], clock: Clock) -> None:
        self._addresses = {name: pack_address(address) for name, address in addresses.items()}
        self._clock = clock
        self._layers: dict[tuple[str, str], _Layer] = {}
        self._applied: dict[Link, dict[PacketClass, Netem]] = {}
        with _translate_netlink_errors() as open_netlink:
            self._netlink = open_netlink()
            self._ports = {
                name: self._netlink.link_lookup(ifname=bridge_port_name(number))[0] for number, name in enumerate(addresses)
            }

    def change(self, call: Shape | Unshape) -> None:
        """Add or remove one network fault's rules. Raises OSError, or ValueError for a fault that netem cannot apply."""
        self.expire()
        key = call.member, call.layer
        existing = self._layers.get(key)
        if isinstance(call, Shape):
            if problem := beyond_netem(call.policy):
                raise ValueError(f"{problem}: set `network: {{backend: userspace}}`")
            same = existing is not None and existing.call == call
            self._layers[key] = _Layer(call, self._clock.monotonic_ns() + call.lasting.ns)
            if same:
                return
        elif existing is None:
            return
        else:
            del self._layers[key]
        touched = {(call.member, receiver) for receiver in call.towards} if isinstance(call, Shape) else set()
        if existing is not None:
            touched |= {(call.member, receiver) for receiver in existing.call.towards}
        self._configure_links(touched)

    def next_expiry(self) -> int | None:
        """Return the monotonic time at which the next network fault expires, or None if none is active."""
        return min((layer.until for layer in self._layers.values()), default=None)

    def expire(self) -> None:
        """Remove the network faults that have expired, and update the kernel's settings for their links."""
        now = self._clock.monotonic_ns()
        expired = [key for key, layer in self._layers.items() if layer.until <= now]
        links = {(key[0], receiver) for key in expired for receiver in self._layers.pop(key).call.towards}
        self._configure_links(links)

    def _configure_links(self, links: set[Link]) -> None:
        """Update the kernel's netem settings for these links to match the active network faults."""
        if not links:
            return
        with _translate_netlink_errors():
            for link in sorted(links):
                self._configure_link(link)

    def _configure_link(self, link: Link) -> None:
        """Replace the traffic classes and filters of one link with those that its active network faults require."""
        sender, receiver = link
        netlink, index = self._netlink, self._ports[receiver]
        first = list(self._addresses).index(sender) * _CLASSES_PER_SENDER
        policies = [
            layer.call.policy
            for (owner, _), layer in self._layers.items()
            if owner == sender and receiver in layer.call.towards
        ]
        wanted = settings_by_class(policies)
        for name in self._applied.pop(link, {}):
            _remove_traffic_class(
                netlink, index, first + _CLASS_OFFSETS[name], filters=len(filter_keys(name, self._addresses[sender]))
            )
        for name, netem in wanted.items():
            _add_traffic_class(netlink, index, first + _CLASS_OFFSETS[name], netem, filter_keys(name, self._addresses[sender]))
        if wanted:
            self._applied[link] = wanted

    def active_layers(self) -> dict[str, dict[str, PacketCounts]]:
        """Return how many packets each active network fault has seen and dropped, by sending member and fault name.

        The kernel counts them from when each link was last configured.
        """
        self.expire()
        out: dict[str, dict[str, PacketCounts]] = {}
        with _translate_netlink_errors():
            counted = {link: self._read_link_counters(link) for link in self._applied}
        for (member, name), layer in sorted(self._layers.items()):
            per_link = [counted.get((member, receiver), (0, 0)) for receiver in layer.call.towards]
            passed, dropped = sum(count for count, _ in per_link), sum(count for _, count in per_link)
            out.setdefault(member, {})[name] = PacketCounts(seen=passed + dropped, dropped=dropped)
        return out

    def _read_link_counters(self, link: Link) -> tuple[int, int]:
        """Return how many packets the netem qdiscs of a link have passed and dropped."""
        first = list(self._addresses).index(link[0]) * _CLASSES_PER_SENDER
        handles = {_qdisc_handle(first + _CLASS_OFFSETS[name]) for name in self._applied[link]}
        passed = dropped = 0
        for qdisc in self._netlink.get_qdiscs(self._ports[link[1]]):
            if qdisc["handle"] in handles:
                stats = qdisc.get_attr("TCA_STATS2")
                passed += stats.get_attr("TCA_STATS_BASIC")["packets"]
                queue = stats.get_attr("TCA_STATS_QUEUE")
                passed += queue["qlen"]
                dropped += queue["drops"]
        return passed, dropped


def _htb_class_id(number: int) -> int:
    """Return the id of the ``htb`` traffic class with this number."""
    return _ROOT + 0x10 + number


def _qdisc_handle(number: int) -> int:
    """Return the handle of the netem qdisc below the traffic class with this number."""
    return (0x100 + number) << 16


def _filter_priority(number: int, position: int) -> int:
    """Return the unique priority of one of the ``u32`` filters of the traffic class with this number."""
    return 1 + number * _FILTERS_PER_CLASS + position


def _add_traffic_class(netlink: Any, index: int, number: int, netem: Netem, filters: list[list[str]]) -> None:
    """Add an ``htb`` class with its netem qdisc and ``u32`` filters to the interface ``index``."""
    rate, burst = (
        (f"{netem.rate}bit", max(_MIN_BURST_BYTES, netem.rate // 8 // _BURSTS_PER_SECOND)) if netem.rate else _UNLIMITED
    )
    netlink.tc("add-class", "htb", index, _htb_class_id(number), parent=_ROOT, rate=rate, burst=burst)
    netlink.tc("add", "netem", index, _qdisc_handle(number), parent=_htb_class_id(number), **_netem_arguments(netem))
    for position, match_keys in enumerate(filters):
        netlink.tc(
            "add-filter",
            "u32",
            index,
            parent=_ROOT,
            prio=_filter_priority(number, position),
            protocol=_IPV4,
            target=_htb_class_id(number),
            keys=match_keys,
        )


def _remove_traffic_class(netlink: Any, index: int, number: int, *, filters: int) -> None:
    """Remove an ``htb`` class and its filters from the interface ``index``."""
    for position in range(filters):
        netlink.tc(
            "del-filter",
            index=index,
            parent=_ROOT,
            info=_filter_priority(number, position) << 16 | socket.htons(_IPV4),
            handle=0,
        )
    netlink.tc("del-class", index=index, handle=_htb_class_id(number), parent=_ROOT)


def _netem_arguments(netem: Netem) -> dict[str, Any]:
    """Convert netem settings to pyroute2 arguments, in percent and microseconds. The parent class enforces the rate."""
    return {
        "limit": queue_limit(netem),
        "delay": netem.delay_us,
        "jitter": netem.jitter_us,
        "loss": netem.loss * 100,
        "duplicate": netem.duplicate * 100,
        "prob_reorder": netem.reorder * 100,
        "prob_corrupt": netem.corrupt * 100,
    }


def queue_limit(netem: Netem) -> int:
    """Return netem's queue limit in packets.

    With a rate limit, it is chosen so that typical packets wait no longer than with the userspace backend.
    """
    if not netem.rate:
        return _DEFAULT_QUEUE_PACKETS
    seconds = LONGEST_QUEUE_NS / 1e9 + netem.delay_us / 1e6
    return max(_MIN_QUEUE_PACKETS, round(netem.rate * seconds / _TYPICAL_PACKET_BITS))
