"""Serves git repositories over HTTP with the real `git http-backend`, to clients that send a token."""

import base64
import os
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


@dataclass
class Traffic:
    """The number of requests that a server answered, and the bytes of their bodies in both directions."""

    requests: int = 0
    size: int = 0
    downloaded: int = 0


def token_in(header: str) -> str:
    """Return the token of a bearer or basic Authorization header."""
    scheme, _, value = header.partition(" ")
    return base64.b64decode(value).decode().partition(":")[2] if scheme.lower() == "basic" else value


@contextmanager
def serve_git(root: Path, *, token: str, traffic: Traffic | None = None) -> Iterator[str]:
    """Serve the repositories below ``root``, and yield the server's URL. Like GitHub, it rejects a duplicate header."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            request = self.read_body()
            if [token_in(header) for header in self.headers.get_all("Authorization", [])] != [token]:
                self.wfile.write(b'HTTP/1.0 401 Unauthorized\r\nWWW-Authenticate: Basic realm="git"\r\n\r\n')
                return
            path, _, query = self.path.partition("?")
            variables = {
                "PATH": os.environ["PATH"],
                "GIT_PROJECT_ROOT": str(root),
                "GIT_HTTP_EXPORT_ALL": "1",
                "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
                "REMOTE_USER": "job",
                "REQUEST_METHOD": self.command,
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
                "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
            }
            reply = subprocess.run(["git", "http-backend"], input=request, env=variables, capture_output=True, check=False)
            if traffic is not None:
                traffic.requests += 1
                traffic.size += len(request) + len(reply.stdout)
                traffic.downloaded += len(reply.stdout)
            self.wfile.write(b"HTTP/1.0 " + (b"" if reply.stdout.startswith(b"Status: ") else b"200 OK\r\n"))
            self.wfile.write(reply.stdout.removeprefix(b"Status: "))

        def do_POST(self) -> None:
            self.do_GET()

        def read_body(self) -> bytes:
            if "Transfer-Encoding" not in self.headers:
                return self.rfile.read(int(self.headers.get("Content-Length", 0)))
            chunks = []
            while chunk := self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2]:
                chunks.append(chunk)
            return b"".join(chunks)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()
