"""The WebSockets of the Kubernetes API, and the TCP connections to pods that they carry.

The first byte of each message is its channel: 0 for data, 1 for errors. Each channel starts with the two-byte port number. The
caller gets one end of a socket pair, so TLS and other protocols work as on any connection.

``AsyncClient.websocket`` is not used, because it discards the body of a rejection, which shows whether the pod is gone.
"""

import asyncio
import base64
import contextlib
import os
import socket
from collections import defaultdict
from collections.abc import AsyncIterator
from http import HTTPStatus
from typing import Final

import httpcore2
import httpx2
from wsproto import ConnectionType
from wsproto.connection import Connection
from wsproto.events import BytesMessage, CloseConnection, Ping

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal
from meshkit_chaos.environments.kinds.kubernetes.client.connection import ApiConnection
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS
from meshkit_chaos.environments.network.isolated.client import Streams
from meshkit_chaos.environments.network.timeouts import pause_stopwatch, report_tool_failure

PROTOCOL: Final = "v4.channel.k8s.io"
_FRAME_READ_BYTES: Final = 65536


class ChannelSocket:
    """An open WebSocket to a subresource of a pod, such as ``portforward`` or ``attach``."""

    def __init__(self, response: httpx2.Response) -> None:
        self._response = response
        self._stream: httpcore2.AsyncNetworkStream = response.extensions["network_stream"]
        self._frames = Connection(ConnectionType.CLIENT)
        self._writing = asyncio.Lock()

    @classmethod
    async def open(cls, connection: ApiConnection, target: str, *, what: str) -> ChannelSocket:
        """Open a WebSocket, which messages call ``what``. Raises ApiRefusal, or EnvironmentProblem if the connection fails."""
        headers = {
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
            "Sec-WebSocket-Protocol": PROTOCOL,
        }
        try:
            response = await connection.send("GET", target, headers=headers)
            if response.status_code == HTTPStatus.SWITCHING_PROTOCOLS:
                return cls(response)
            await response.aread()
        except (httpx2.HTTPError, OSError) as error:
            raise EnvironmentProblem(f"{what} failed: {str(error) or type(error).__name__}") from None
        raise ApiRefusal(what, response)

    async def send(self, channel: bytes, data: bytes) -> None:
        await self._write(self._frames.send(BytesMessage(channel + data)))

    async def messages(self) -> AsyncIterator[tuple[bytes, bytes]]:
        """Yield the channel and data of each message until the server closes the connection."""
        message = b""
        while chunk := await self._stream.read(_FRAME_READ_BYTES):
            self._frames.receive_data(chunk)
            for event in self._frames.events():
                if isinstance(event, CloseConnection):
                    return
                if isinstance(event, Ping):
                    await self._write(self._frames.send(event.response()))
                elif isinstance(event, BytesMessage):
                    message += event.data
                    if event.message_finished:
                        yield message[:1], message[1:]
                        message = b""

    async def _write(self, data: bytes) -> None:
        async with self._writing:
            await self._stream.write(data)

    async def aclose(self) -> None:
        await self._response.aclose()


DATA_CHANNEL: Final = b"\0"
ERROR_CHANNEL: Final = b"\1"
_MAX_OPENING: Final = 3
"""The number of tunnels to one pod that are opened at a time, so that a slow API server gets no further load."""
_CHUNK_BYTES: Final = 65536
_POD_GONE_STATUSES: Final = frozenset({HTTPStatus.BAD_REQUEST, HTTPStatus.NOT_FOUND})
_POD_GONE_MESSAGES: Final = ("sandbox", "not found", "not running")
"""Errors of the container runtime, which the kubelet passes on with status 500."""


class _TunnelUnavailable(ConnectionError):
    """The API server or the kubelet failed to open a port-forward, so the state of the pod is unknown."""


class PortForwarder:
    """Opens port-forward tunnels to pods, and tracks them so that ``close`` can end them."""

    def __init__(self, connection: ApiConnection) -> None:
        self._connection = connection
        self._opening: dict[str, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(_MAX_OPENING))
        self._tunnels: set[asyncio.Task[None]] = set()

    async def connect(self, namespace: str, pod: str, port: int) -> Streams:
        """Open a TCP connection to a pod's port. Raises OSError.

        If nothing listens on the port, the error is raised only by the first read.
        """
        try:
            with pause_stopwatch(f"the port-forward to {pod}"):
                websocket = await self._upgrade(namespace, pod, port)
        except _TunnelUnavailable as error:
            report_tool_failure(str(error))
            raise
        near, far = socket.socketpair()
        far.setblocking(False)
        tunnel = _Tunnel(websocket, far, label=f"port {port} of pod {pod}")
        task = asyncio.create_task(tunnel.relay())
        self._tunnels.add(task)
        task.add_done_callback(self._tunnels.discard)
        reader, writer = await asyncio.open_connection(sock=near)
        tunnel.reader.set_result(reader)
        return reader, writer

    async def ping(self, namespace: str, pod: str, port: int) -> None:
        """Check that the API server and the kubelet respond, even if only to report that the pod is gone. Raises OSError."""
        with contextlib.suppress(ConnectionRefusedError):
            await (await self._upgrade(namespace, pod, port)).aclose()

    async def _upgrade(self, namespace: str, pod: str, port: int) -> ChannelSocket:
        target = f"{PODS.path(namespace, pod, 'portforward')}?ports={port}"
        try:
            async with self._opening[pod]:
                return await ChannelSocket.open(self._connection, target, what="a port-forward")
        except ApiRefusal as error:
            pod_is_gone = error.status in _POD_GONE_STATUSES or any(words in error.said for words in _POD_GONE_MESSAGES)
            raise (ConnectionRefusedError if pod_is_gone else _TunnelUnavailable)(error.message) from None
        except EnvironmentProblem as error:
            raise _TunnelUnavailable(error.message) from None

    async def close(self) -> None:
        for task in self._tunnels:
            task.cancel()
        await asyncio.gather(*self._tunnels, return_exceptions=True)


class _Tunnel:
    """Relays bytes between a local socket and a port-forward WebSocket until either side closes.

    ``reader`` is the caller's stream, which receives any error.
    """

    def __init__(self, websocket: ChannelSocket, far: socket.socket, *, label: str) -> None:
        self._websocket, self._far, self._label = websocket, far, label
        self._loop = asyncio.get_running_loop()
        self._started_channels: set[bytes] = set()
        self._received_data = False
        self.reader: asyncio.Future[asyncio.StreamReader] = self._loop.create_future()

    async def relay(self) -> None:
        """Copy data in both directions until one side ends, then close both."""
        tasks = [asyncio.create_task(self._copy_to_pod()), asyncio.create_task(self._copy_from_pod())]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            with self._far:
                await asyncio.gather(*tasks, return_exceptions=True)  # on any failure, the caller sees the connection end
            await self._websocket.aclose()

    async def _copy_to_pod(self) -> None:
        while chunk := await self._loop.sock_recv(self._far, _CHUNK_BYTES):
            await self._websocket.send(DATA_CHANNEL, chunk)

    async def _copy_from_pod(self) -> None:
        async for channel, data in self._websocket.messages():
            await self._deliver(channel, data)

    async def _deliver(self, channel: bytes, data: bytes) -> None:
        """Pass one WebSocket message to the caller: data to its socket, or an error to its reader."""
        if channel not in self._started_channels:
            self._started_channels.add(channel)
            data = data[2:]
        if data and channel == DATA_CHANNEL:
            self._received_data = True
            await self._loop.sock_sendall(self._far, data)
        elif data and not self._received_data:  # a later error would discard data that is still unread
            message = data.decode(errors="replace")
            if "connection refused" in message.lower():  # the runtime's own message starts with a long id
                message = f"{self._label}: connection refused on its loopback address, which a port-forward uses"
            (await self.reader).set_exception(ConnectionRefusedError(message))
