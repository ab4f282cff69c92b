"""A member for scrape_cpu.py: replays recorded metrics pages in turn, framed as Go's HTTP server frames them.

Usage: page_server.py PORT FOLDER. It announces itself with the file FOLDER/PORT.port.
"""

import contextlib
import itertools
import socket
import sys
import threading
from pathlib import Path

CHUNK = 2048
WRITE = 4096


def response(body: bytes, headers: str) -> bytes:
    chunks = (body[start : start + CHUNK] for start in range(0, len(body), CHUNK))
    head = f"HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\n{headers}Transfer-Encoding: chunked\r\n\r\n"
    return head.encode() + b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks) + b"0\r\n\r\n"


def serve(connection: socket.socket, pages: list[Path]) -> None:
    with connection, contextlib.suppress(OSError):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for page in itertools.cycle(pages):
            if not (request := connection.recv(WRITE)):
                return
            if b"gzip" in request:
                data = response(page.with_suffix(".gz").read_bytes(), "Content-Encoding: gzip\r\n")
            else:
                data = response(page.read_bytes(), "")
            for start in range(0, len(data), WRITE):
                connection.sendall(data[start : start + WRITE])


def main(port: int, folder: Path) -> None:
    pages = sorted(folder.glob("*.prom"))
    with socket.create_server(("127.0.0.1", port)) as server:
        (folder / f"{port}.port").touch()
        while True:
            threading.Thread(target=serve, args=(server.accept()[0], pages), daemon=True).start()


if __name__ == "__main__":
    main(int(sys.argv[1]), Path(sys.argv[2]))
