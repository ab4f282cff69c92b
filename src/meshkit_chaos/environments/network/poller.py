"""Repeat the same GET requests over kept-alive connections, with little CPU.

A general HTTP client needs more CPU to fetch a metrics page than Prometheus needs for a whole scrape. This module handles only
the ordinary exchange. For anything else, such as a redirect, an error status or credentials in the URL, ``get`` returns None
and the caller uses the general client.
"""

import asyncio
import ssl
from collections.abc import Mapping
from functools import lru_cache
from typing import Final, NamedTuple

import httpx2

from meshkit_chaos import __version__
from meshkit_chaos.environments.network import tcp
from meshkit_chaos.environments.network.pool import Connect
from meshkit_chaos.environments.network.response_parser import BodyTooLarge, BrokenResponse, ResponseParser, UnusualResponse

_RECEIVE_BUFFER: Final = 256 * 1024
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_MAX_PORT: Final = 65535
_SKIPPED_AFTER_UNUSUAL: Final = 20
"""This many requests go straight to the general client, so a target that always redirects is rarely queried twice."""


class CompleteResponse(NamedTuple):
    """A complete response with status 200. Header names and values are in lower case, and the body is not decoded."""

    headers: Mapping[str, str]
    body: bytes


class _Target(NamedTuple):
    """The host, port and TLS flag of a URL, with the prebuilt start of its GET request."""

    host: str
    port: int
    secure: bool
    request_start: bytes


class RepeatedGet:
    """A minimal HTTP client for repeated GET requests, which keeps one idle connection per URL.

    ``connect`` opens connections if members cannot be reached directly.
    """

    def __init__(self, *, tls: ssl.SSLContext, connect: Connect | None) -> None:
        self._tls, self._connect = tls, connect or tcp.connect
        self._idle: dict[str, _Connection] = {}
        self._skip: dict[str, int] = {}
        self._buffer = memoryview(bytearray())

    async def get(self, url: str, *, headers: Mapping[str, str], largest: int) -> CompleteResponse | None:
        """Fetch a URL whose body has at most ``largest`` bytes, or return None if the general client must handle it.

        Raises httpx2.ConnectError, BrokenResponse or BodyTooLarge.
        """
        target = _parse_target(url)
        if target is None or self._skip.get(url):
            self._skip[url] = max(0, self._skip.get(url, 0) - 1)
            return None
        request = target.request_start + "".join(f"{name}: {value}\r\n" for name, value in headers.items()).encode() + b"\r\n"
        while True:
            kept = self._idle.pop(url, None)
            connection, parser = kept or await self._open_connection(target), ResponseParser(largest=largest)
            try:
                await connection.exchange(request, parser)
            except UnusualResponse:
                self._skip[url] = _SKIPPED_AFTER_UNUSUAL
                return None
            except BrokenResponse:
                if kept is None or parser.started:
                    raise
                continue  # the member had closed the idle connection, which is not a failed request
            if not parser.reusable or self._idle.setdefault(url, connection) is not connection:
                connection.close()
            return CompleteResponse(parser.headers, parser.body)

    async def close(self) -> None:
        if self._idle:
            while self._idle:
                self._idle.popitem()[1].close()
            await asyncio.sleep(0)  # a transport releases its socket in the next turn of the loop

    async def _open_connection(self, target: _Target) -> _Connection:
        try:
            _, writer = await self._connect(target.host, target.port)
            try:
                if target.secure:
                    await writer.start_tls(self._tls, server_hostname=target.host)
            except BaseException:
                writer.transport.abort()
                raise
        except OSError as error:
            raise httpx2.ConnectError(str(error) or type(error).__name__) from error
        self._buffer = self._buffer or memoryview(bytearray(_RECEIVE_BUFFER))
        return _Connection(writer, self._buffer)


class _Connection(asyncio.BufferedProtocol):
    """One kept-alive HTTP connection that parses response bytes directly in the transport's callback.

    A page arrives in many pieces, and waking a task for each would be the main cost. All connections share ``buffer``, which is
    consumed before the callback returns.
    """

    def __init__(self, writer: asyncio.StreamWriter, buffer: memoryview) -> None:
        self._writer, self._buffer = writer, buffer
        self._waiting: tuple[ResponseParser, asyncio.Future[None]] | None = None
        self._streams = writer.transport.get_protocol()
        self._closed = writer.transport.is_closing()
        if not self._closed:
            writer.transport.set_protocol(self)

    async def exchange(self, request: bytes, parser: ResponseParser) -> None:
        """Send the request and feed the parser to the end. Any failure, or cancellation, closes the connection."""
        if self._closed:
            raise BrokenResponse("the connection was closed before the request")
        done = asyncio.get_running_loop().create_future()
        self._waiting = (parser, done)
        try:
            self._writer.write(request)
            await done
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        self._waiting, self._closed = None, True
        self._writer.transport.abort()

    def get_buffer(self, sizehint: int) -> memoryview:
        del sizehint
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self._waiting is None:  # unrequested bytes must not become the next response
            self.close()
            return
        try:
            if self._waiting[0].feed(bytes(self._buffer[:nbytes])):
                self._finish(None)
        except (UnusualResponse, BrokenResponse, BodyTooLarge) as error:
            self._finish(error)

    def eof_received(self) -> None:
        self._closed = True

    def connection_lost(self, exc: Exception | None) -> None:
        self._closed = True
        self._finish(BrokenResponse(f"the connection ended before the response was complete{f': {exc}' if exc else ''}"))
        self._streams.connection_lost(None)  # the opener may be waiting for it to close

    def _finish(self, error: Exception | None) -> None:
        """Complete the pending request, if there is one, successfully or with ``error``."""
        waiting, self._waiting = self._waiting, None
        if waiting is None or waiting[1].done():
            return
        if error is None:
            waiting[1].set_result(None)
        else:
            waiting[1].set_exception(error)


@lru_cache(maxsize=1024)
def _parse_target(url: str) -> _Target | None:
    """Parse a URL into a request target, or return None if it is invalid or needs the general client."""
    try:
        parsed = httpx2.URL(url)
    except httpx2.InvalidURL:
        return None
    port = parsed.port or _DEFAULT_PORTS.get(parsed.scheme, 0)
    if parsed.scheme not in _DEFAULT_PORTS or not parsed.host or parsed.userinfo or not 0 < port <= _MAX_PORT:
        return None
    agent = f"meshkit-chaos/{__version__}".encode()
    start = b"GET %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: %s\r\n" % (parsed.raw_path, parsed.netloc, agent)
    return _Target(parsed.raw_host.decode(), port, parsed.scheme == "https", start)
