"""A member that uses every resource that a fault can limit, and survives errors: busy_member.py HOST PORT PEER..."""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

HOST, PORT, PEERS = sys.argv[1], int(sys.argv[2]), sys.argv[3].split(",")
MEGABYTE = 2**20
CHILD = ["/bin/sleep", "300"]
FIRST_CHILD = subprocess.Popen(CHILD)  # a fault can target it as soon as the port is open
LISTENER = socket.create_server((HOST, PORT))
DATAGRAMS = socket.socket(type=socket.SOCK_DGRAM)
DATAGRAMS.bind((HOST, PORT))
STATE, JOURNAL, SPARSE = (os.open(name, os.O_RDWR | os.O_CREAT) for name in ("state", "journal", "sparse"))
os.ftruncate(SPARSE, 24 * MEGABYTE)


def serve() -> None:
    connection, _ = LISTENER.accept()
    with connection:
        connection.settimeout(1)
        if connection.recv(1, socket.MSG_PEEK) == b"G":
            connection.recv(MEGABYTE)
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\nConnection: close\r\n\r\nbusy")
            return
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(os.environ["CERT"], os.environ["KEY"])
        with contextlib.suppress(OSError):
            context.wrap_socket(connection, server_side=True).close()


def sync() -> None:
    os.pwrite(STATE, time.ctime().encode(), 0)
    os.fdatasync(STATE)


def fill() -> None:
    """Allocate 2 MB of disk briefly, without writing to it."""
    try:
        os.posix_fallocate(JOURNAL, 0, 2 * MEGABYTE)
    finally:
        os.ftruncate(JOURNAL, 0)


def cache() -> None:
    """Use CPU time and reclaimable page cache."""
    os.posix_fadvise(SPARSE, 0, 0, os.POSIX_FADV_DONTNEED)
    for offset in range(0, 24 * MEGABYTE, MEGABYTE // 8):
        os.pread(SPARSE, 1, offset)
    until = time.thread_time() + 0.02
    while time.thread_time() < until:
        pass


def open_files() -> None:
    with contextlib.ExitStack() as files:
        for _ in range(40):
            files.enter_context(Path(os.devnull).open("rb"))


def gossip() -> None:
    for peer in PEERS:
        for port in (PORT, 53):
            DATAGRAMS.sendto(b"x" * 200, (peer, port))


def call_proxy() -> None:
    host, port = os.environ["PROXY"].split(":")
    with socket.create_connection((host, int(port)), timeout=1) as connection:
        connection.sendall(b"GET / HTTP/1.1\r\nHost: member\r\n\r\n")
        connection.recv(MEGABYTE)


def keep_child() -> None:
    FIRST_CHILD.wait()
    subprocess.run(CHILD, check=False)


def forever(work: Callable[[], None], pause: float) -> None:
    while True:
        try:
            work()
        except OSError as error:
            os.write(2, f"{error}\n".encode())
        threading.Event().wait(pause)


for job, every in ((sync, 0.05), (fill, 0.2), (cache, 0.15), (open_files, 0.2), (gossip, 0.05), (keep_child, 0.1)):
    if job is gossip or PEERS[0] == HOST:  # only the first member is a target
        threading.Thread(target=forever, args=(job, every), daemon=True).start()
if "PROXY" in os.environ and PEERS[-1] == HOST:
    threading.Thread(target=forever, args=(call_proxy, 0.05), daemon=True).start()
forever(serve, 0.001)
