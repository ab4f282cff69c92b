"""One HTTP request to the fake API server, and its response: a body or a stream of lines."""

import json
from collections.abc import AsyncIterator, Callable
from email.utils import formatdate
from http import HTTPStatus
from urllib.parse import parse_qsl, urlsplit

from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject
from meshkit_chaos.environments.network.isolated.client import Streams


class ApiExchange:
    """One request to the fake API server, with methods that send the response.

    Header names are lower case. ``now`` is the server's time.
    """

    def __init__(self, head: bytes, streams: Streams, now: float) -> None:
        self._now = now
        self._reader, self._writer = streams
        first, *lines = head.decode("latin-1").strip().split("\r\n")
        self.method, self.target, _ = first.split(" ")
        self.headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
        self.path, self.query = urlsplit(self.target).path, dict(parse_qsl(urlsplit(self.target).query))
        self.content = b""

    @classmethod
    async def read(cls, streams: Streams, now: Callable[[], float]) -> ApiExchange:
        """Read the next HTTP request from a connection."""
        exchange = cls(await streams[0].readuntil(b"\r\n\r\n"), streams, now())
        exchange.content = await streams[0].readexactly(int(exchange.headers.get("content-length", 0)))
        return exchange

    @property
    def body(self) -> KubeObject:
        return dict(json.loads(self.content or "{}"))

    @property
    def disconnected(self) -> bool:
        """Whether the client has closed the connection."""
        return self._reader.at_eof() or self._writer.is_closing()

    def answer(self, body: KubeObject | bytes, status: int = 200, headers: dict[str, str] | None = None) -> None:
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        if not self._writer.is_closing():
            self._writer.write(self._response_head(status, {"Content-Length": str(len(content)), **(headers or {})}) + content)

    def _response_head(self, status: int, headers: dict[str, str]) -> bytes:
        """Encode the status line and the headers of a response."""
        headers = {"Content-Type": "application/json", "Date": formatdate(self._now, usegmt=True), **headers}
        lines = [f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", *(f"{name}: {value}" for name, value in headers.items())]
        return "\r\n".join((*lines, "", "")).encode("latin-1")

    async def stream(self, events: AsyncIterator[KubeObject]) -> None:
        """Send the events as a response of JSON lines, then close the connection."""
        self._writer.write(self._response_head(200, {"Connection": "close"}))
        async for event in events:
            self._writer.write(json.dumps(event).encode() + b"\n")
        self._writer.close()
