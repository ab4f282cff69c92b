"""A minimal HTTP/1.1 server on the loopback interface, with optional TLS, for the fake metrics servers."""

from __future__ import annotations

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
        """The fields of the URL-encoded request body."""
        return {name: values[-1] for name, values in parse_qs(self.body.decode(), keep_blank_values=True).items()}


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """An HTTP response of a fake server, which can be truncated or sent slowly."""

    status: int = 200
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)
    cut: int | None = None
    """The number of body bytes to send before closing the connection; None sends all of them."""
    drip_s: float = 0
    """The delay in seconds between single bytes, starting with the status line; 0 sends everything at once."""

    @classmethod
    def of(cls, document: object, *, status: int = 200, **headers: str) -> Answer:
        """Create a response with ``document`` as its JSON body. Underscores in header names become hyphens."""
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        return cls(status=status, body=json.dumps(document).encode(), headers={"Content-Type": "application/json", **named})


Handler = Callable[[Request], Awaitable[Answer]]


@asynccontextmanager
async def serving(handler: Handler, *, tls: ssl.SSLContext | None = None) -> AsyncIterator[str]:
    """Run an HTTP server on a free loopback port for the duration of the context, and yield its URL."""
    open_ones: set[asyncio.Task[None]] = set()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        open_ones.add(task)
        try:
            while (request := await _read(reader)) is not None and await _write(writer, await handler(request)):
                pass
        except (ConnectionError, asyncio.CancelledError, asyncio.IncompleteReadError):
            with suppress(AttributeError):  # Python 3.11.2 raises it for closed TLS
                writer.transport.abort()  # the client left, or the server is stopping
        finally:
            open_ones.discard(task)
            writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)
    port = server.sockets[0].getsockname()[1]
    try:
        yield f"{'https' if tls else 'http'}://127.0.0.1:{port}"
    finally:
        server.close()
        for task in list(open_ones):
            task.cancel()
        await asyncio.gather(*open_ones, return_exceptions=True)
        with suppress(TimeoutError):
            await asyncio.wait_for(server.wait_closed(), 1)


async def _read(reader: asyncio.StreamReader) -> Request | None:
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


async def _write(writer: asyncio.StreamWriter, answer: Answer) -> bool:
    """Send an HTTP response, and return whether the connection stays open."""
    headers = {"Content-Length": str(len(answer.body)), **answer.headers}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    head = f"HTTP/1.1 {answer.status} {HTTPStatus(answer.status).phrase}\r\n{lines}\r\n".encode("latin-1")
    whole = head + (answer.body if answer.cut is None else answer.body[: answer.cut])
    step = 1 if answer.drip_s else len(whole)
    for start in range(0, len(whole), step):
        writer.write(whole[start : start + step])
        await writer.drain()
        await asyncio.sleep(answer.drip_s)
    return answer.cut is None
