"""Relays connections from a port-forward to the Services of one namespace. This runs in a pod, as real clients do.

The arguments are the port, the namespace, and the idle seconds after which to exit. Opening a port-forward takes a TLS
handshake with the API server, so one carries all connections, as frames with the connection's number. An OPEN frame has ``HOST
PORT``, and is answered by an OPEN frame with an error or with nothing. DATA frames follow until either side sends CLOSE.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import socket
import struct
import sys
from collections.abc import AsyncIterator

OPEN, DATA, CLOSE = range(3)
_HEADER = struct.Struct("!QBI")
_DNS_CACHE_S = 1


class Frames:
    """One end of the tunnel."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self.writer = reader, writer
        self._draining = asyncio.Lock()

    def send(self, number: int, kind: int, data: bytes = b"") -> None:
        if not self.writer.is_closing():
            self.writer.write(_HEADER.pack(number, kind, len(data)) + data)

    async def receive(self) -> AsyncIterator[tuple[int, int, bytes]]:
        """Yield each frame's number, kind and data, until the tunnel ends."""
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                number, kind, length = _HEADER.unpack(await self._reader.readexactly(_HEADER.size))
                yield number, kind, await self._reader.readexactly(length)

    async def forward(self, number: int, reader: asyncio.StreamReader) -> None:
        """Send what a connection receives, and then its end."""
        with contextlib.suppress(OSError):
            while chunk := await reader.read(65536):
                self.send(number, DATA, chunk)
                async with self._draining:
                    await self.writer.drain()
        self.send(number, CLOSE)


class Relay:
    """The pod's side of the tunnels. ``active`` is set by every frame."""

    def __init__(self, namespace: str) -> None:
        self.active = True
        self._request = re.compile(rf"([\w.-]+\.{namespace}\.svc) (\d+)")
        self._addresses: dict[str, list[str]] = {}

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        frames = Frames(reader, writer)
        tasks: dict[int, asyncio.Task[None]] = {}
        writers: dict[int, asyncio.StreamWriter] = {}

        async def relay(number: int, request: str) -> None:
            try:
                far_reader, writers[number] = await self._connect(request)
                frames.send(number, OPEN)
                await frames.forward(number, far_reader)
            except (OSError, ValueError, OverflowError) as error:
                frames.send(number, OPEN, (str(error) or repr(error)).encode())
            finally:
                del tasks[number]
                if number in writers:
                    writers.pop(number).close()

        async for number, kind, data in frames.receive():
            self.active = True
            if kind == OPEN:
                tasks[number] = asyncio.create_task(relay(number, data.decode()))
            elif kind == DATA and number in writers:
                writers[number].write(data)
            elif kind == CLOSE and number in tasks:
                asyncio.get_running_loop().call_soon(tasks[number].cancel)  # it must have started, to clean up
        for task in tasks.values():
            task.cancel()
        writer.close()

    async def _connect(self, request: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect to the first address of a Service that accepts. A load should not test the cluster's DNS server."""
        if not (asked := self._request.fullmatch(request)):
            raise ValueError("it is not a Service in the members' namespace")
        host, port, loop = asked[1], int(asked[2]), asyncio.get_running_loop()
        if host not in self._addresses:
            self._addresses[host] = [str(one[4][0]) for one in await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
            loop.call_later(_DNS_CACHE_S, self._addresses.pop, host, [])
        *others, last = self._addresses[host]
        for address in others:
            with contextlib.suppress(OSError):
                return await asyncio.open_connection(address, port)
        return await asyncio.open_connection(last, port)


async def main() -> None:
    """Serve connections until none has been used for the idle time."""
    relay = Relay(sys.argv[2])
    server = await asyncio.start_server(relay.serve, "127.0.0.1", int(sys.argv[1]))
    while relay.active:
        relay.active = False
        await asyncio.sleep(int(sys.argv[3]))
    server.close()


if __name__ == "__main__":
    asyncio.run(main())
