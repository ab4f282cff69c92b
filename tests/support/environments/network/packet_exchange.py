"""Shapes the links of an isolated network, sends packets over them, and counts what arrives."""

import asyncio
import socket
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from meshkit_chaos.environments.network.isolated.client import IsolatedNetwork
from meshkit_chaos.faults import LinkPolicy, PacketCounts, Shape
from meshkit_chaos.slo import Duration

PORT = 7000
QUIET_S = 0.25
POLL_S = 0.02
ARRIVAL_TIMEOUT_S = 10.0
ExpectedCount = Callable[[], Awaitable[int]]


def shape(member: str = "a", *towards: str, layer: str = "x", lasting: str = "60s", **policy: Any) -> Shape:
    return Shape(
        member=member,
        towards=towards or ("b",),
        policy=LinkPolicy(**policy),
        layer=layer,
        lasting=Duration.parse(lasting),
    )


@dataclass
class Wire:
    """A sending and a receiving socket, each inside its member's namespace."""

    sender: socket.socket
    receiver: socket.socket
    to: tuple[str, int]

    @classmethod
    async def between(
        cls, lab: IsolatedNetwork, sender: str, receiver: str, *, port: int = PORT, size: int = 4 * 1024 * 1024
    ) -> Wire:
        out, into = await lab.open_socket(sender, "udp"), await lab.open_socket(receiver, "udp")
        into.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUFFORCE if hasattr(socket, "SO_RCVBUFFORCE") else 33, size)
        to = lab.addresses[receiver], port
        into.bind(to)
        return cls(out, into, to)

    async def send(
        self, count: int, *, every_s: float = 0.0, size: int = 64, to_come: ExpectedCount | None = None
    ) -> list[tuple[int, float]]:
        """Send numbered packets, and return the number and delay in seconds of each that arrives, in arrival order.

        ``to_come`` returns how many packets to wait for. Without it, the wait ends when nothing has arrived for a while.
        """
        arrived: list[tuple[int, float]] = []
        loop = asyncio.get_running_loop()

        def receive() -> None:
            while True:
                try:
                    data = self.receiver.recv(65_536)
                except BlockingIOError:
                    return
                number, sent = data[:40].split()[:2]
                arrived.append((int(number), (time.monotonic_ns() - int(sent)) / 1e9))

        loop.add_reader(self.receiver, receive)
        for number in range(count):
            self.sender.sendto(f"{number} {time.monotonic_ns()} ".encode().ljust(size, b"."), self.to)
            await asyncio.sleep(every_s)
        before, until = -1, loop.time() + ARRIVAL_TIMEOUT_S
        while len(arrived) > before if to_come is None else len(arrived) < await to_come() and loop.time() < until:
            before = len(arrived)
            await asyncio.sleep(QUIET_S if to_come is None else POLL_S)
        loop.remove_reader(self.receiver)
        return arrived

    def close(self) -> None:
        self.sender.close()
        self.receiver.close()


async def send_packets(
    lab: IsolatedNetwork,
    count: int,
    *,
    sender: str = "a",
    receiver: str = "b",
    all_come: bool = False,
    counted: bool = False,
    port: int = PORT,
    **how: Any,
) -> list[tuple[int, float]]:
    """Send ``count`` packets and return the number and delay of each that arrives.

    ``all_come`` waits for all packets. ``counted`` waits for as many as layer x reports having let through.
    """

    async def everyone() -> int:
        return count

    async def let_through() -> int:
        now = await counts(lab)
        left = now.seen - now.dropped - (now.corrupted or 0) + (now.duplicated or 0)
        return left if now.seen - before >= count else count * 2

    before = (await counts(lab)).seen if counted else 0
    wire = await Wire.between(lab, sender, receiver, port=port)
    try:
        return await wire.send(count, to_come=everyone if all_come else let_through if counted else None, **how)
    finally:
        wire.close()


async def counts(lab: IsolatedNetwork, layer: str = "x", member: str = "a") -> PacketCounts:
    return (await lab.active_layers())[member][layer]
