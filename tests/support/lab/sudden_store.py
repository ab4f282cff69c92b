"""A set store that syncs only when it notices trouble, which a real power cut gives it no time for.

Its arguments are its port and the ports of all members. ``MODE`` selects what it notices: the death of a ``peer``, or of
its main process by a ``worker``. With ``elsewhere``, its data is not on its disk. With ``slow``, it obeys SIGTERM after 6 s.
"""

import contextlib
import os
import signal
import socket
import socketserver
import sys
import threading
import time
from pathlib import Path

MODE, PORT = os.environ["MODE"], int(sys.argv[1])
LOG = Path(os.environ["TMPDIR"], f"elsewhere-{PORT}") if MODE == "elsewhere" else Path("log")


def sync_after(wait_for_end):
    with contextlib.suppress(OSError):
        wait_for_end()
    os.fsync(log.fileno())


def watch_peer(port):
    while (peer := socket.socket()).connect_ex(("127.0.0.1", port)):
        peer.close()
        time.sleep(0.05)
    sync_after(lambda: peer.recv(1))


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            verb, *words = line.decode().split()
            if verb == "add":
                log.write(f"{words[0]} {words[1]}\n".encode())
            rows = (row.split() for row in LOG.read_text().splitlines()) if verb == "read" else ()
            self.wfile.write(f"ok {''.join(f'{row[1]},' for row in rows if row[0] == words[0])}\n".encode())


if __name__ == "__main__":
    Path("pid").write_text(str(os.getpid()))
    log = LOG.open("ab", buffering=0)
    if MODE == "worker":
        reader, writer = os.pipe()
        if os.fork() == 0:
            os.close(writer)
            sync_after(lambda: os.read(reader, 1))
            sys.exit()
    for other in map(int, sys.argv[2].split(",")) if MODE == "peer" else ():
        threading.Thread(target=watch_peer, args=(other,), daemon=True).start()
    if MODE == "slow":
        signal.signal(signal.SIGTERM, lambda *_: threading.Timer(6, os._exit, [0]).start())
    socketserver.ThreadingTCPServer.allow_reuse_address = socketserver.ThreadingTCPServer.daemon_threads = True
    socketserver.ThreadingTCPServer(("127.0.0.1", PORT), Handler).serve_forever()
