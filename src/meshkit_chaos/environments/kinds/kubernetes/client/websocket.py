"""The WebSockets of the Kubernetes API, in which the first byte of each message is its channel."""

from __future__ import annotations

import asyncio
import base64
import os
from collections.abc import AsyncIterator
from http import HTTPStatus
from typing import Final

import httpcore2
import httpx2
from wsproto import ConnectionType
from wsproto.connection import Connection
from wsproto.events import BytesMessage, CloseConnection, Ping

from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal
from meshkit_chaos.environments.kinds.kubernetes.client.connection import ApiConnection
from meshkit_chaos.errors import EnvironmentProblem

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
