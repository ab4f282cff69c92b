"""An HTTP connection pool with our own connections, and timeouts for responses that end with their connection.

Unix sockets are not supported, because no member is reached through one.
"""

import asyncio
import contextlib
import select
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from contextvars import ContextVar
from typing import Any, Final

import httpcore2
import httpx2

from meshkit_chaos.environments.network.isolated.client import Streams
from meshkit_chaos.environments.network.timeouts import Stopwatch, current_stopwatch
from meshkit_chaos.slo import Duration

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


# Timeouts for HTTP responses that end with their connection, when a relay closes that connection late.
#
# containerd closes a port-forward one second after the pod does. That second is not the member's response time.

RELAYED_LIMITS: Final = httpx2.Limits(max_connections=1000, max_keepalive_connections=20, keepalive_expiry=0.9)
"""A request on a connection whose close is still on its way would time out, and servers' idle timeouts start at one second."""
LATE_CLOSE_S: Final = 1.0
_operation: ContextVar[OperationTimer | None] = ContextVar("operation", default=None)


class OperationTimer:
    """The timeout of one workload operation. ``discounted_s`` is the time that it waited for a late close."""

    def __init__(self, limit: Duration) -> None:
        self.discounted_s = 0.0
        self._deadline = asyncio.get_running_loop().time() + limit.seconds
        self._timeout = asyncio.timeout_at(self._deadline)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Time the block. Raises TimeoutError."""
        token = _operation.set(self)
        try:
            async with self._timeout:
                yield
        finally:
            _operation.reset(token)

    def expect_late_close(self, lag_s: float) -> None:
        if not self._timeout.expired():
            self._timeout.reschedule(self._deadline + lag_s)

    def discount_late_close(self, _lag_s: float, waited_s: float) -> None:
        self.discounted_s = waited_s
        if asyncio.get_running_loop().time() - waited_s > self._deadline:
            raise TimeoutError


def allow_for_late_close(response: httpx2.Response) -> None:
    """Keep the relay's lag out of the current request's time, if only a close marks the end of this unread response."""
    has_length = "content-length" in response.headers or "transfer-encoding" in response.headers
    timer = current_stopwatch() or _operation.get()
    if timer is not None and not has_length and isinstance(response.stream, httpx2.AsyncByteStream):
        timer.expect_late_close(LATE_CLOSE_S)
        response.stream = _CloseDelimitedBody(response.stream, timer)


class _CloseDelimitedBody(httpx2.AsyncByteStream):
    def __init__(self, stream: httpx2.AsyncByteStream, timer: Stopwatch | OperationTimer) -> None:
        self._stream, self._timer = stream, timer

    async def __aiter__(self) -> AsyncIterator[bytes]:
        now = asyncio.get_running_loop().time
        last_data = now()
        async for chunk in self._stream:
            last_data = now()
            yield chunk
        self._timer.discount_late_close(LATE_CLOSE_S, min(now() - last_data, LATE_CLOSE_S))

    async def aclose(self) -> None:
        await self._stream.aclose()
