"""One HTTP request to the fake API server, and its response: a body, a stream of lines or a port-forward."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from email.utils import formatdate
from http import HTTPStatus
from typing import TypeVar
from urllib.parse import parse_qsl, urlsplit

from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, BytesMessage, CloseConnection

from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import KubeObject
from meshkit_chaos.environments.kinds.kubernetes.client.port_forward import DATA_CHANNEL, ERROR_CHANNEL
from meshkit_chaos.environments.kinds.kubernetes.client.websocket import PROTOCOL
from meshkit_chaos.network.namespace_control_client import Streams

T = TypeVar("T")


class ApiExchange:
    """One request to the fake API server, with methods that send the response.

    Header names are lower case. ``now`` is the server's time.
    """

    def __init__(self, head: bytes, streams: Streams, now: float) -> None:
        self._head, self._now = head, now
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
    def common_name(self) -> str:
        """The common name in the client's certificate, or "" if the client presented none."""
        subject = (self._writer.get_extra_info("peercert") or {}).get("subject", ())
        return next((str(value) for part in subject for key, value in part if key == "commonName"), "")

    @property
    def disconnected(self) -> bool:
        """Whether the client has closed the connection."""
        return self._reader.at_eof() or self._writer.is_closing()

    async def await_while_connected(self, awaitable: Awaitable[T]) -> T:
        """Await a result, but raise ConnectionError if the client disconnects, so requests to a frozen pod do not pile up."""
        task = asyncio.ensure_future(awaitable)
        try:
            while not self.disconnected:
                if (await asyncio.wait([task], timeout=0.25))[0]:
                    return task.result()
            raise ConnectionError("the client has gone")
        finally:
            task.cancel()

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

    async def serve_port_forward(self, port: int, connect: Callable[[], Awaitable[Streams]]) -> None:
        """Accept the WebSocket upgrade, and relay data between the client and the connection that ``connect`` opens."""
        socket = WSConnection(ConnectionType.SERVER)
        socket.receive_data(self._head)
        next(socket.events())
        self._writer.write(socket.send(AcceptConnection(subprotocol=PROTOCOL)))
        for channel in (DATA_CHANNEL, ERROR_CHANNEL):
            self._writer.write(socket.send(BytesMessage(channel + port.to_bytes(2, "little"))))
        try:
            reader, writer = await connect()
            inbound = asyncio.create_task(self._copy_from_client(socket, writer))
            try:
                while (chunk := await reader.read(32768)) and not self.disconnected:
                    self._writer.write(socket.send(BytesMessage(DATA_CHANNEL + chunk)))
            finally:
                inbound.cancel()
                writer.close()
        except OSError as error:
            self._writer.write(socket.send(BytesMessage(ERROR_CHANNEL + f"error forwarding port {port}: {error}".encode())))
        self._writer.write(socket.send(CloseConnection(1000)))
        self._writer.close()

    async def _copy_from_client(self, socket: WSConnection, writer: asyncio.StreamWriter) -> None:
        """Copy the client's WebSocket data to the pod, without the channel bytes."""
        at_message_start = True
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while chunk := await self._reader.read(32768):
                socket.receive_data(chunk)
                for event in socket.events():
                    if isinstance(event, BytesMessage) and event.data:
                        writer.write(event.data[1:] if at_message_start else event.data)
                        at_message_start = event.message_finished
