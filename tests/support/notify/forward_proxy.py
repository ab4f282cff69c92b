"""A corporate-style forward proxy on loopback that relays plain HTTP requests and opens tunnels for TLS.

``asked`` records requests, such as ``POST http://host/x`` and ``CONNECT host:443``. If ``refuses`` is set, the proxy responds
with that status line instead of forwarding. If ``password`` is set, it requires authentication.
"""

import base64
import select
import socket
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import cast
from urllib.parse import urlsplit


@dataclass(slots=True)
class ForwardProxy:
    refuses: str = ""
    password: str = ""
    asked: list[str] = field(default_factory=list)

    def refusal(self, head: bytes) -> str:
        """Return the status line with which the proxy rejects a request, or an empty string if it allows the request."""
        wanted = base64.b64encode(self.password.encode())
        if self.password and b"proxy-authorization: basic " + wanted.lower() not in head.lower():
            return "407 Proxy Authentication Required"
        return self.refuses


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    proxy: ForwardProxy


class _Handler(socketserver.BaseRequestHandler):
    request: socket.socket

    def handle(self) -> None:
        read = b""
        while b"\r\n\r\n" not in read:
            if not (more := self.request.recv(65536)):
                return
            read += more
        head, _, rest = read.partition(b"\r\n\r\n")
        proxy = cast("_Server", self.server).proxy
        method, target, _ = head.decode("latin-1").split("\r\n", 1)[0].split(" ")
        proxy.asked.append(f"{method} {target}")
        if refusal := proxy.refusal(head):
            self.request.sendall(f"HTTP/1.1 {refusal}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".encode())
            return
        place = urlsplit(f"//{target}" if method == "CONNECT" else target)
        with socket.create_connection((place.hostname or "", place.port or 80), timeout=300) as upstream:
            if method == "CONNECT":
                self.request.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
            else:
                upstream.sendall(head.replace(target.encode(), place.path.encode(), 1) + b"\r\n\r\n" + rest)
            with suppress(OSError):
                self._relay(upstream)

    def _relay(self, there: socket.socket) -> None:
        """Copy data in both directions until one side closes the connection."""
        others = {self.request: there, there: self.request}
        while ready := select.select([self.request, there], [], [], 10)[0]:
            for end in ready:
                if not (data := end.recv(65536)):
                    return
                others[end].sendall(data)


@contextmanager
def forward_proxy(proxy: ForwardProxy) -> Iterator[str]:
    """Run the proxy and yield its address as ``host:port``."""
    with _Server(("127.0.0.1", 0), _Handler) as server:
        server.proxy = proxy
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()
