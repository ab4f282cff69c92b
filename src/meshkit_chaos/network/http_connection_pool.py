"""An HTTP connection pool whose connections are opened by a given function, such as inside a member's namespace.

Unix sockets are not supported, because no member is reached through one.
"""

from __future__ import annotations

import asyncio
import contextlib
import select
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from typing import Any

import httpcore2
import httpx2

from meshkit_chaos.network.namespace_control_client import Streams

Connect = Callable[[str, int], Awaitable[Streams]]


def build_connection_pool(connect: Connect, *, tls: ssl.SSLContext, limits: httpx2.Limits) -> httpcore2.AsyncConnectionPool:
    """Create an HTTP connection pool that opens its TCP connections with ``connect``."""
    return httpcore2.AsyncConnectionPool(
        ssl_context=tls,
        max_connections=limits.max_connections,
        max_keepalive_connections=limits.max_keepalive_connections,
        keepalive_expiry=limits.keepalive_expiry,
        network_backend=_Backend(connect),
    )


class _Backend(httpcore2.AsyncNetworkBackend):
    """An httpcore network backend that opens connections with a given function."""

    def __init__(self, connect: Connect) -> None:
        self._connect = connect

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,  # noqa: ASYNC109  # as in the base class
        local_address: str | None = None,  # noqa: ARG002  # the source address is never chosen
        socket_options: Iterable[Any] | None = None,  # noqa: ARG002  # none are set
    ) -> httpcore2.AsyncNetworkStream:
        async with _as_http_errors(timeout, httpcore2.ConnectTimeout, httpcore2.ConnectError):
            return _Stream(*await self._connect(host, port))

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class _Stream(httpcore2.AsyncNetworkStream):
    """An httpcore network stream on top of an asyncio reader and writer."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:  # noqa: ASYNC109  # as above
        async with _as_http_errors(timeout, httpcore2.ReadTimeout, httpcore2.ReadError):
            return await self._reader.read(max_bytes)

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:  # noqa: ASYNC109  # as above
        async with _as_http_errors(timeout, httpcore2.WriteTimeout, httpcore2.WriteError):
            self._writer.write(buffer)
            await self._writer.drain()

    async def aclose(self) -> None:
        self._writer.transport.abort()  # an orderly TLS shutdown would wait for a member that is frozen
        with contextlib.suppress(OSError):
            # All callers await one future. If a timeout cancelled it, every later close would raise CancelledError.
            await asyncio.shield(self._writer.wait_closed())

    async def start_tls(
        self,
        ssl_context: ssl.SSLContext,
        server_hostname: str | None = None,
        timeout: float | None = None,  # noqa: ASYNC109  # as above
    ) -> httpcore2.AsyncNetworkStream:
        async with _as_http_errors(timeout, httpcore2.ConnectTimeout, httpcore2.ConnectError):
            await self._writer.start_tls(ssl_context, server_hostname=server_hostname)
        return self

    def get_extra_info(self, info: str) -> Any:
        """Return the connection detail that httpcore requests by name, such as the socket, or None if it is unknown."""
        socket = self._writer.get_extra_info("socket")
        match info:
            case "ssl_object":
                return self._writer.get_extra_info("ssl_object")
            case "client_addr":
                return self._writer.get_extra_info("sockname")
            case "server_addr":
                return self._writer.get_extra_info("peername")
            case "socket":
                return socket
            case "is_readable":  # between requests, this means that the peer closed it
                return self._reader.at_eof() or socket is None or _is_readable(socket)
            case _:
                pass
        return None


def _is_readable(socket: Any) -> bool:
    """Return whether a socket has data or was closed. This uses ``poll``, as ``select`` fails for descriptors above 1023."""
    poll = select.poll()
    poll.register(socket, select.POLLIN)
    return bool(poll.poll(0))


@asynccontextmanager
async def _as_http_errors(
    within: float | None, timeout_error: type[Exception], io_error: type[Exception]
) -> AsyncIterator[None]:
    """Apply a timeout to the block, and translate timeouts and OSError into the given httpcore exceptions."""
    try:
        async with asyncio.timeout(within):
            yield
    except TimeoutError as error:
        raise timeout_error(str(error) or "timed out") from error
    except OSError as error:
        raise io_error(error.strerror or str(error)) from error
