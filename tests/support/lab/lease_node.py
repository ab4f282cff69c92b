"""A node of a small mesh with a leader lease, like a lease-based control plane. Uses only the standard library.

The lease is a file shared by all nodes. Its holder renews it shortly before it expires, and the other nodes poll it and take it
once it has expired. A crashed leader is therefore missing for the rest of its lease, whereas a graceful stop releases the
lease. A restarted node does not remember its lease. The first lease, and with it the renewal cycle, starts when all nodes are
present.

With ``wall``, leases use the wall clock, as they do in a database, and the holder trusts its lease until renewal is due.

    python lease_node.py NAME PORT FOLDER NODES LASTING LEFT POLL [wall]      (times in seconds)
"""

import fcntl
import json
import os
import signal
import sys
import threading
import time
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any


@dataclass(frozen=True)
class LeaseTiming:
    """A lease's duration, the remaining time at which it is renewed, and the polling interval, all in seconds."""

    lasting: float
    left: float
    check_every: float


class Node:
    """One node. Times come from the machine's monotonic clock, which all nodes share."""

    now = staticmethod(time.monotonic)

    def __init__(self, name: str, folder: Path, *, nodes: int, terms: LeaseTiming) -> None:
        self.who = f"{name}/{os.getpid()}"
        self.name, self.nodes, self.terms = name, nodes, terms
        self.store = folder / "lease.json"
        self.store.touch()

    def check_lease(self) -> dict[str, Any]:
        """Take, renew or leave the lease, as it stands; and tell it."""
        with self.store.open("r+", encoding="utf-8") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            lease = json.loads(file.read() or '{"nodes": [], "holder": "", "until": 0}')
            now = self.now()
            lease["nodes"] = sorted({*lease["nodes"], self.name})
            free = now >= lease["until"] and len(lease["nodes"]) >= self.nodes
            if free or (lease["holder"] == self.who and lease["until"] - now <= self.terms.left):
                lease |= {"holder": self.who, "until": now + self.terms.lasting}
            self._write(file, lease)
        return dict(lease)

    def give_back(self) -> None:
        """Release the lease if this node holds it, as part of a graceful stop."""
        with self.store.open("r+", encoding="utf-8") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            lease = json.loads(file.read())
            if lease["holder"] == self.who:
                self._write(file, lease | {"holder": "", "until": 0})

    def _write(self, file: Any, lease: dict[str, Any]) -> None:
        file.seek(0)
        file.write(json.dumps(lease))
        file.truncate()

    def leader(self) -> str:
        """Return the holder of the lease, or an empty string if the lease has expired."""
        with self.store.open(encoding="utf-8") as file:
            fcntl.flock(file, fcntl.LOCK_SH)
            lease = json.loads(file.read())
        return lease["holder"] if self.now() < lease["until"] else ""


class WallClockNode(Node):
    """A node that uses its own wall clock and trusts its lease until it expires, whatever the store says meanwhile."""

    now = staticmethod(time.time)  # noqa: TID251  # the bug that the tests must detect
    until = 0.0

    def check_lease(self) -> dict[str, Any]:
        if self.until - self.now() > self.terms.left:
            return {}
        lease = super().check_lease()
        self.until = lease["until"] if lease["holder"] == self.who else 0.0
        return lease

    def leader(self) -> str:
        return self.who if self.now() < self.until else super().leader()


def handler(node: Node) -> type[BaseHTTPRequestHandler]:
    class Answers(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:  # name required by http.server
            leader = node.leader()
            if self.path == "/metrics":
                self._say(200, f"lease_is_leader {int(leader == node.who)}\n")
            else:  # ready once there is any leader; a node reports only whether it leads itself
                self._say(200 if leader else 503, json.dumps({"leads": leader == node.who}))

        def _say(self, status: int, text: str) -> None:
            self.send_response(status)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text.encode())

        def log_message(self, *args: object) -> None:
            """Do not log requests."""

    return Answers


def main() -> None:
    name, port, folder, nodes, lasting, left, look, *wall = sys.argv[1:]
    terms = LeaseTiming(float(lasting), float(left), float(look))
    node = (WallClockNode if wall else Node)(name, Path(folder), nodes=int(nodes), terms=terms)
    node.check_lease()
    server = ThreadingHTTPServer(("127.0.0.1", int(port)), handler(node))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    ended = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ended.set())
    while not ended.wait(node.terms.check_every):
        node.check_lease()
    node.give_back()


if __name__ == "__main__":
    main()
