"""A proxy for a Unix socket that delays data. It copies bytes, so streams and hijacked connections work through it."""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Literal

Direction = Literal["request", "response"]
Delay = Callable[[Direction], float]
"""Returns the seconds by which to delay the data that has just arrived. It is called in the proxy's thread."""


@contextlib.contextmanager
def slow_proxy(path: Path, upstream: Path, delay: Delay) -> Iterator[None]:
    """Forward connections from the socket ``path`` to ``upstream`` while the context is active."""
    stop: Future[None] = Future()
    with socket.socket(socket.AF_UNIX) as listener, ThreadPoolExecutor(1) as pool:
        listener.bind(str(path))
        listener.listen(1024)
        listener.setblocking(False)
        serving = pool.submit(asyncio.run, _serve(listener, upstream, delay, stop))
        try:
            yield
        finally:
            stop.set_result(None)
            path.unlink()
            serving.result()


async def _serve(listener: socket.socket, upstream: Path, delay: Delay, stop: Future[None]) -> None:
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    asyncio.wrap_future(stop).add_done_callback(lambda _: task.cancel())
    with contextlib.suppress(asyncio.CancelledError):
        async with asyncio.TaskGroup() as connections:
            while True:
                client, _ = await loop.sock_accept(listener)
                forwarding = connections.create_task(_forward(client, upstream, delay))
                forwarding.add_done_callback(lambda _, client=client: client.close())


async def _forward(client: socket.socket, upstream: Path, delay: Delay) -> None:
    try:
        with socket.socket(socket.AF_UNIX) as server:
            server.setblocking(False)
            await asyncio.get_running_loop().sock_connect(server, str(upstream))
            async with asyncio.TaskGroup() as tasks:
                for source, target, direction in ((client, server, "request"), (server, client, "response")):
                    queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()
                    tasks.create_task(_receive(source, queue, delay, direction))
                    tasks.create_task(_send(queue, target))
    except* ConnectionError:
        pass  # one side has disconnected, and the other is now closed too


async def _receive(source: socket.socket, queue: asyncio.Queue, delay: Delay, direction: Direction) -> None:
    """Queue each chunk with the time when it is due, so that the delays of a message's chunks do not add up."""
    loop = asyncio.get_running_loop()
    with contextlib.suppress(ConnectionError):
        while data := await loop.sock_recv(source, 2**16):
            queue.put_nowait((loop.time() + delay(direction), data))
    queue.put_nowait((0, b""))


async def _send(queue: asyncio.Queue, target: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    while True:
        due, data = await queue.get()
        if not data:
            break
        await asyncio.sleep(due - loop.time())
        await loop.sock_sendall(target, data)
    target.shutdown(socket.SHUT_WR)  # a hijacked connection still carries output after its input has ended
