"""Loopback HTTP servers for synchronous senders, run on an event loop in a background thread.

``serve_in_thread`` serves any loopback handler. ``FaultyHandler`` wraps a handler and injects faults into the next responses.
``create_certificates`` creates a CA and a server certificate, and requires openssl.
"""

import asyncio
import socket
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request, serve_on_loopback

Fault = Literal["cut-before", "cut-after", "silent", "late", "drip", "oversized", "half"] | HttpResponse
"""A way in which the server mishandles one request.

``cut-before`` disconnects without processing it, and ``cut-after`` after processing it. ``silent`` neither processes nor
responds. The other faults process the request first: ``late`` never responds, ``drip`` responds too slowly, ``oversized`` sends
a huge body, and ``half`` disconnects in the middle of the body. An ``HttpResponse`` is returned instead of processing the
request.
"""


@contextmanager
def serve_in_thread(handler: Handler, *, tls: ssl.SSLContext | None = None) -> Iterator[str]:
    """Serve the handler on loopback and yield its URL."""
    ready, stop = threading.Event(), asyncio.Event()
    address: list[str] = []
    loop = asyncio.new_event_loop()

    async def serve() -> None:
        async with serve_on_loopback(handler, tls=tls) as url:
            address.append(url)
            ready.set()
            await stop.wait()
        while handshakes := asyncio.all_tasks() - {asyncio.current_task()}:  # connections that have not reached the handler yet
            for task in handshakes:
                task.cancel()
            await asyncio.gather(*handshakes, return_exceptions=True)
        for _ in range(10):
            await asyncio.sleep(0)  # a dropped connection needs a few loop iterations to close, more with TLS

    thread = threading.Thread(target=lambda: loop.run_until_complete(serve()), daemon=True)
    thread.start()
    assert ready.wait(10)
    try:
        yield address[0]
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join(10)
        loop.close()


@dataclass(slots=True)
class FaultyHandler:
    """A handler wrapper that applies ``faults`` to the next requests in order, and records all ``requests``."""

    handler: Handler
    faults: list[Fault] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)

    async def __call__(self, request: Request) -> HttpResponse:
        self.requests.append(request)
        fault = self.faults.pop(0) if self.faults else None
        if isinstance(fault, HttpResponse):
            return fault
        if fault == "cut-before":
            raise ConnectionResetError
        if fault == "silent":
            await asyncio.Event().wait()
        answer = await self.handler(request)
        match fault:
            case "cut-after":
                raise ConnectionResetError
            case "late":
                await asyncio.Event().wait()
            case "drip":
                return HttpResponse(status=answer.status, body=answer.body, headers=answer.headers, drip_s=0.05)
            case "oversized":
                return HttpResponse(status=answer.status, body=b" " * (8 * 2**20), headers=answer.headers)
            case "half":
                return HttpResponse(status=answer.status, body=answer.body, headers=answer.headers, cut=len(answer.body) // 2)
        return answer


def closed_address() -> str:
    """Return a loopback URL on which nothing listens."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{free.getsockname()[1]}"


def create_certificates(folder: Path) -> ssl.SSLContext:
    """Write ``ca.pem``, ``server.pem`` and ``server.key`` for localhost and 127.0.0.1, and return the server's TLS context."""

    def openssl(*arguments: str) -> None:
        subprocess.run(["openssl", *arguments], cwd=folder, check=True, capture_output=True)

    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
    usage = ("-addext", "keyUsage=critical,keyCertSign,cRLSign")
    openssl("req", "-x509", *key, "-keyout", "ca.key", "-out", "ca.pem", "-subj", "/CN=our own authority", *usage)
    openssl("req", *key, "-keyout", "server.key", "-out", "server.csr", "-subj", "/CN=localhost")
    (folder / "server.ext").write_text(
        "subjectAltName=DNS:localhost,IP:127.0.0.1\nextendedKeyUsage=serverAuth\n", encoding="ascii"
    )
    signing = ("-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial", "-extfile", "server.ext", "-days", "2")
    openssl("x509", "-req", "-in", "server.csr", "-out", "server.pem", *signing)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "server.pem", folder / "server.key")
    return context
