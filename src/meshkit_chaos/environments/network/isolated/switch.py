"""A userspace switch that forwards packets between the members' TUN devices, applying link faults.

It runs in one thread until its process is killed. Control requests take priority.
"""

import os
import random
import select
from collections.abc import Callable, Mapping
from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.network.isolated.links import Fabric
from meshkit_chaos.environments.network.isolated.messages import pack_address
from meshkit_chaos.environments.network.isolated.packets import destination, is_multicast_or_broadcast

_BATCH: Final = 64
_MAX_PACKET_BYTES: Final = 65_536


def seeded_random(name: str) -> Callable[[], float]:
    """Return a random source whose numbers depend only on ``name``, on every machine and Python version."""
    return random.Random(name).random  # noqa: S311  # repeatable on purpose


class Switch:
    """A userspace packet switch that forwards packets between members and applies network faults to them.

    ``tun_fds`` holds the descriptor of each member's TUN device.
    """

    def __init__(
        self,
        addresses: Mapping[str, str],
        tun_fds: Mapping[str, int],
        clock: Clock,
        *,
        ports: Mapping[str, Mapping[str, int]],
    ) -> None:
        self.fabric = Fabric(seeded_random, ports)
        self._clock = clock
        self._tun_fds = dict(tun_fds)
        self._senders = {tun_fd: name for name, tun_fd in tun_fds.items()}
        self._receivers = {pack_address(address): name for name, address in addresses.items()}
        self._routes: dict[int, dict[bytes, int]] = {}
        self._routes_version = -1
        self._poll = select.epoll()
        for tun_fd in tun_fds.values():
            self._poll.register(tun_fd, select.EPOLLIN)

    def serve(self, control: int, on_control: Callable[[], None]) -> None:
        """Forward packets forever, and call ``on_control`` whenever the ``control`` descriptor is readable."""
        self._poll.register(control, select.EPOLLIN)
        while True:
            self._wait()
            ready = [descriptor for descriptor, _ in self._poll.poll(0)]
            self._deliver_due()
            if control in ready:
                on_control()
            self._update_routes()
            for tun_fd in ready:
                if tun_fd != control:
                    self._forward(tun_fd)

    def _wait(self) -> None:
        """Wait until a descriptor is readable or a packet is due. This uses ``select``, as epoll counts only milliseconds."""
        at = self.fabric.next_event_at()
        timeout = None if at is None else max(0, at - self._clock.monotonic_ns()) / 1e9
        select.select([self._poll], [], [], timeout)

    def _deliver_due(self) -> None:
        """Deliver the delayed packets that are due."""
        for receiver, packet in self.fabric.pop_due(self._clock.monotonic_ns()):
            self._write(self._tun_fds[receiver], packet)

    def _update_routes(self) -> None:
        """Rebuild the direct routes for links without network faults, if the set of links with faults has changed."""
        if self._routes_version == self.fabric.version:
            return
        self._routes_version = self.fabric.version
        for tun_fd, sender in self._senders.items():
            self._routes[tun_fd] = {
                address: self._tun_fds[receiver]
                for address, receiver in self._receivers.items()
                if not self.fabric.is_shaped((sender, receiver))
            }

    def _forward(self, tun_fd: int) -> None:
        """Forward a batch of packets from one member's device. Packets on links without faults take a fast path."""
        routes, write, read = self._routes[tun_fd], self._write, os.read
        try:
            for _ in range(_BATCH):
                packet = read(tun_fd, _MAX_PACKET_BYTES)
                route = routes.get(packet[16:20])
                if route is not None:
                    write(route, packet)
                else:
                    self._send_through_fabric(self._senders[tun_fd], packet)
        except BlockingIOError:
            return

    def _send_through_fabric(self, sender: str, packet: bytes) -> None:
        """Send a packet through the link faults to its receiver, or to all for multicast. Unknown addresses are dropped."""
        address = destination(packet)
        receiver = self._receivers.get(address)
        if receiver is not None:
            receivers = {receiver}
        else:
            receivers = self._tun_fds.keys() - {sender} if address and is_multicast_or_broadcast(address) else set()
        now = self._clock.monotonic_ns()
        for name in receivers:
            for arrived in self.fabric.send((sender, name), packet, now):
                self._write(self._tun_fds[name], arrived)

    def _write(self, tun_fd: int, packet: bytes) -> None:
        """Write a packet to a member's TUN device, and drop it if the kernel rejects it."""
        try:
            os.write(tun_fd, packet)
        except OSError:
            return  # dropped, as a network card drops a malformed frame
