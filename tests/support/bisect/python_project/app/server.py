"""A server that reports whether it is healthy. Its arguments are a port and a data directory."""

import contextlib
import socket
import sys
from pathlib import Path

from restart_rules import RECOVERS

started = Path(sys.argv[2], "started")
healthy = RECOVERS or not started.exists()
started.touch()
with socket.create_server(("127.0.0.1", int(sys.argv[1]))) as server:
    while True:
        with server.accept()[0] as client, contextlib.suppress(OSError):
            client.sendall(b"healthy\n" if healthy else b"broken\n")
