"""Relays connections from a port-forward to the Services of one namespace. This runs in a pod, as real clients do.

The arguments are the port, the namespace, and the idle seconds after which to exit. A connection sends ``HOST PORT``, and gets
an empty line once it is relayed. After any other line, which is an error, it may send another request.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import sys


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, active: asyncio.Event | None = None) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while chunk := await reader.read(65536):
            if active is not None:
                active.set()
            writer.write(chunk)
            await writer.drain()


async def main() -> None:
    """Serve connections until none has been used for the idle time."""
    active = asyncio.Event()

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while line := await reader.readline():
                active.set()
                if not (asked := re.fullmatch(rf"([\w.-]+\.{sys.argv[2]}\.svc) (\d+)\n", line.decode())):
                    writer.write(f"it is not a Service in namespace {sys.argv[2]}\n".encode())
                    continue
                try:
                    far_reader, far_writer = await asyncio.open_connection(asked[1], int(asked[2]))
                except OSError as error:
                    writer.write(f"{error}\n".encode())
                    continue
                writer.write(b"\n")
                await asyncio.gather(copy(reader, far_writer, active), copy(far_reader, writer, active))

    server = await asyncio.start_server(relay, "127.0.0.1", int(sys.argv[1]))
    active.set()
    while active.is_set():
        active.clear()
        await asyncio.sleep(int(sys.argv[3]))
    server.close()


if __name__ == "__main__":
    asyncio.run(main())
