"""The runner's end of the tunnel to the client pod, which carries all connections to Services."""

import asyncio
import contextlib
import contextvars
import socket
from collections.abc import Coroutine
from itertools import count
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.injector.service_client import DATA, OPEN, Frames
from meshkit_chaos.environments.network.isolated.client import Streams
from meshkit_chaos.environments.network.timeouts import Stopwatch, current_stopwatch, report_tool_failure

CLIENT_POD: Final = "the client pod"
_BROKEN: Final = f"the connection to {CLIENT_POD} was lost"


class ServiceTunnel:
    """Opens connections through one stream to ``service_client.py``. Each is a local socket, so that TLS works on it."""

    def __init__(self, streams: Streams) -> None:
        self._frames, self._numbers = Frames(*streams), count()
        self._answers: dict[int, asyncio.Future[str | None]] = {}
        self._connections: dict[int, tuple[asyncio.StreamWriter, Stopwatch | None]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._start(self._receive())

    @property
    def is_open(self) -> bool:
        return not self._frames.writer.is_closing()

    def _start(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work, context=contextvars.Context())  # it outlives the current request
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def connect(self, host: str, port: int) -> Streams:
        """Open a connection to a Service. Raises OSError."""
        number, (near, far) = next(self._numbers), socket.socketpair()
        with contextlib.ExitStack() as on_error:
            on_error.enter_context(near)
            reader, writer = await asyncio.open_connection(sock=far)
            self._connections[number] = writer, current_stopwatch()
            self._start(self._forward(number, reader))
            if problem := await self._ask(number, f"{host} {port}"):
                raise ConnectionRefusedError(f"{host}:{port}: {problem}")
            on_error.pop_all()
        return await asyncio.open_connection(sock=near)

    async def ping(self) -> None:
        """Wait for an answer from the client pod. Raises OSError."""
        await self._ask(next(self._numbers), "")

    async def _ask(self, number: int, request: str) -> str:
        self._answers[number] = asyncio.get_running_loop().create_future()
        try:
            self._frames.send(number, OPEN, request.encode())
            answer = await self._answers[number] if self.is_open else None
        finally:
            del self._answers[number]
        if answer is None:
            report_tool_failure(_BROKEN)
            raise ConnectionResetError(_BROKEN)
        return answer

    async def _forward(self, number: int, reader: asyncio.StreamReader) -> None:
        try:
            await self._frames.forward(number, reader)
        finally:
            self._connections.pop(number)[0].close()

    async def _receive(self) -> None:
        async for number, kind, data in self._frames.receive():
            if kind == OPEN and number in self._answers and not self._answers[number].done():
                self._answers[number].set_result(data.decode(errors="replace"))
            elif kind != OPEN and number in self._connections and not (writer := self._connections[number][0]).is_closing():
                if kind == DATA:
                    writer.write(data)
                    with contextlib.suppress(OSError):
                        await writer.drain()
                else:
                    writer.close()
        self.abandon()

    def abandon(self) -> None:
        """End the tunnel and its connections. Their requests do not count as failures of the system."""
        self._frames.writer.close()
        for answer in self._answers.values():
            if not answer.done():
                answer.set_result(None)
        for writer, stopwatch in self._connections.values():
            if stopwatch is not None:
                stopwatch.record_tool_failure(_BROKEN)
            writer.transport.abort()

    async def close(self) -> None:
        self.abandon()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
