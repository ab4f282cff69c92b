"""A node of a small mesh whose leader leads by a lease, with the standard library only: what a control plane with leases does.

The lease is a file that all nodes share. Its holder renews it when little is left; the others look now and then, and take it
when it has ended. So a crashed leader is missed for what was left of its lease, and an orderly end gives the lease back. Who is
started again knows nothing of the lease that it held. The first lease begins when all nodes are there, and the cycles with it.

With ``wall`` it goes by the time of day, as leases in a database do, and who took a lease trusts it until it is to be renewed.

    python lease_node.py NAME PORT FOLDER NODES LASTING LEFT LOOK [wall]      (times in seconds)
"""

from __future__ import annotations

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
class Terms:
    """The lease lasts so long, is renewed when no more than ``left`` is left, and everybody looks at it every ``look``."""

    lasting: float
    left: float
    check_every: float


class Node:
    """One process. Instants are of the machine's monotonic clock, which all nodes share."""

    now = staticmethod(time.monotonic)

    def __init__(self, name: str, folder: Path, *, nodes: int, terms: Terms) -> None:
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
        """What an orderly end does."""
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
        """Who leads, as far as the lease says; empty while nobody does."""
        with self.store.open(encoding="utf-8") as file:
            fcntl.flock(file, fcntl.LOCK_SH)
            lease = json.loads(file.read())
        return lease["holder"] if self.now() < lease["until"] else ""


class TrustingNode(Node):
    """Instants are of its own clock, and what it took is its own until then, whatever the store says meanwhile."""

    now = staticmethod(time.time)  # noqa: TID251  # the very mistake that is to be seen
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

        def do_GET(self) -> None:  # the name that http.server asks for
            leader = node.leader()
            if self.path == "/metrics":
                self._say(200, f"lease_is_leader {int(leader == node.who)}\n")
            else:  # ready as soon as somebody leads; a node says only of itself that it does
                self._say(200 if leader else 503, json.dumps({"leads": leader == node.who}))

        def _say(self, status: int, text: str) -> None:
            self.send_response(status)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text.encode())

        def log_message(self, *args: object) -> None:
            """Nothing is written for each request."""

    return Answers


def main() -> None:
    name, port, folder, nodes, lasting, left, look, *wall = sys.argv[1:]
    terms = Terms(float(lasting), float(left), float(look))
    node = (TrustingNode if wall else Node)(name, Path(folder), nodes=int(nodes), terms=terms)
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
