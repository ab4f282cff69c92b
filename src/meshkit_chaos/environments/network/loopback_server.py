"""A minimal HTTP/1.1 server on the loopback interface, with optional TLS, for the fake metrics servers.

``http.server`` uses threads, whereas these handlers are coroutines on the caller's event loop.
"""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from urllib.parse import parse_qs, urlsplit


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """An HTTP request. Header names are lower case, and the last value of a repeated parameter or form field wins."""

    method: str
    path: str
    query: Mapping[str, str]
    headers: Mapping[str, str]
    body: bytes

    @property
    def form(self) -> dict[str, str]:
        return {name: values[-1] for name, values in parse_qs(self.body.decode(), keep_blank_values=True).items()}


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpResponse:
    """An HTTP response of a fake server, which can be truncated or sent slowly."""

    status: int = 200
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)
    cut: int | None = None
    """The number of body bytes to send before closing the connection; None sends all of them."""
    drip_s: float = 0
    """The delay in seconds between single bytes, starting with the status line; 0 sends everything at once."""

    @classmethod
    def from_json(cls, document: object, *, status: int = 200, **headers: str) -> HttpResponse:
        """Create a response with ``document`` as its JSON body. Underscores in header names become hyphens."""
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        return cls(status=status, body=json.dumps(document).encode(), headers={"Content-Type": "application/json", **named})


Handler = Callable[[Request], Awaitable[HttpResponse]]


@asynccontextmanager
async def serve_on_loopback(handler: Handler, *, tls: ssl.SSLContext | None = None) -> AsyncIterator[str]:
    """Run an HTTP server on a free loopback port for the duration of the context, and yield its URL."""
    connections: set[asyncio.Task[None]] = set()

    async def serve_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        connections.add(task)
        try:
            while (request := await _read_request(reader)) is not None and await _write_response(
                writer, await handler(request)
            ):
                pass
        except ConnectionError, asyncio.CancelledError, asyncio.IncompleteReadError:
            writer.transport.abort()  # the client left, or the server is stopping
        finally:
            connections.discard(task)
            writer.close()

    server = await asyncio.start_server(serve_connection, "127.0.0.1", 0, ssl=tls)
    port = server.sockets[0].getsockname()[1]
    try:
        yield f"{'https' if tls else 'http'}://127.0.0.1:{port}"
    finally:
        server.close()
        for task in list(connections):
            task.cancel()
        await asyncio.gather(*connections, return_exceptions=True)
        with suppress(TimeoutError):
            await asyncio.wait_for(server.wait_closed(), 1)


async def _read_request(reader: asyncio.StreamReader) -> Request | None:
    """Read one HTTP request; None if the client has closed the connection."""
    try:
        head = await reader.readuntil(b"\r\n\r\n")
    except asyncio.IncompleteReadError:
        return None
    first, *lines = head.decode("latin-1").rstrip("\r\n").split("\r\n")
    method, target, _ = first.split(" ", 2)
    headers = {name.strip().lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    body = await reader.readexactly(int(headers.get("content-length", "0")))
    parts = urlsplit(target)
    query = {name: values[-1] for name, values in parse_qs(parts.query, keep_blank_values=True).items()}
    return Request(method=method, path=parts.path, query=query, headers=headers, body=body)


async def _write_response(writer: asyncio.StreamWriter, response: HttpResponse) -> bool:
    """Send an HTTP response, and return whether the connection stays open."""
    headers = {"Content-Length": str(len(response.body)), **response.headers}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    head = f"HTTP/1.1 {response.status} {HTTPStatus(response.status).phrase}\r\n{lines}\r\n".encode("latin-1")
    data = head + (response.body if response.cut is None else response.body[: response.cut])
    step = 1 if response.drip_s else len(data)
    for start in range(0, len(data), step):
        writer.write(data[start : start + step])
        await writer.drain()
        await asyncio.sleep(response.drip_s)
    return response.cut is None
