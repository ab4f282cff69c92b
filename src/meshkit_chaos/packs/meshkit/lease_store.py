"""The lease store for the MeshKit stand-in. It is a separate process, so that faults can target it as a dependency.

It grants one lease per scope, and expires leases by its own clock. Each acquisition gets a new fence token. All leases are
saved in a file, so that tokens stay unique after a restart.

It is also a fenced store for tests, which MeshKit does not have: it counts the writes that arrive with an old fence token.

Usage: ``python3 lease_store.py HOST PORT FILE``
"""

from __future__ import annotations

import contextlib
import json
import sys
import threading
import time
from collections import Counter
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any


def stamp(seconds: float) -> str:
    """Format a Unix time in seconds as an ISO 8601 timestamp in UTC."""
    return datetime.fromtimestamp(seconds, UTC).isoformat()


class Store:
    """A store of leader leases by scope, which is saved in a file.

    A lease's expiry (``until``) is a Unix time, because the file outlives the process.
    """

    def __init__(self, file: Path) -> None:
        """Load the leader leases from ``file``, or start with none if it does not exist."""
        self.file, self.lock = file, threading.Lock()
        self.leases: dict[str, dict[str, Any]] = json.loads(file.read_text("utf-8")) if file.exists() else {}
        self.rejected: Counter[int] = Counter()

    def answer(self, action: str, request: dict[str, Any]) -> dict[str, Any]:
        """Perform an action if it is allowed. Return whether it was, and the lease, which stays after its expiry."""
        with self.lock:
            now = time.time()
            lease = self.leases.setdefault(request["scope"], {"leaderId": "", "fenceToken": 0, "until": 0.0, "since": 0.0})
            held = (lease["leaderId"], lease["fenceToken"]) == (request["leaderId"], request["fenceToken"])
            expired = now >= lease["until"]
            granted = {"acquire": expired, "renew": held and not expired, "release": held}.get(action, False)
            if action == "write" and request["fenceToken"] < lease["fenceToken"]:
                self.rejected[request["fenceToken"]] += 1
            if granted:
                if action == "acquire":
                    lease |= {"leaderId": request["leaderId"], "fenceToken": next_token(lease, request["bugs"])}
                lease |= (
                    {"leaderId": "", "until": 0.0} if action == "release" else {"since": now, "until": now + request["seconds"]}
                )
                self._save()
            return {"granted": granted, "lease": describe(request["scope"], lease) if lease["leaderId"] else None}

    def _save(self) -> None:
        """Save all leases to the file atomically."""
        new = self.file.with_suffix(".new")
        new.write_text(json.dumps(self.leases), encoding="utf-8")
        new.replace(self.file)


def next_token(previous: dict[str, Any], bugs: list[str]) -> int:
    """Return the fence token that follows a released or expired lease, given the stand-in's deliberate bugs."""
    ending = "expiry" if previous["leaderId"] else "release"
    return 1 if "repeated-token" in bugs or f"token-restarts-after-{ending}" in bugs else int(previous["fenceToken"]) + 1


def describe(scope: str, lease: dict[str, Any]) -> dict[str, Any]:
    """Return a lease as the JSON object that clients receive."""
    return {
        "scope": scope, "scopeKind": "global", "leaderId": lease["leaderId"], "term": lease["fenceToken"],
        "fenceToken": lease["fenceToken"], "issuedAt": stamp(lease["since"]), "expiresAt": stamp(lease["until"]), "labels": {},
    }  # fmt: skip


class Answers(BaseHTTPRequestHandler):
    """The lease store's HTTP handler.

    ``POST /acquire``, ``/renew``, ``/release``, ``/get`` and ``/write`` take a scope. ``GET`` is a health check.
    """

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    store: Store

    def handle(self) -> None:
        """Serve one connection. A killed node resets it, which needs no traceback."""
        with contextlib.suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:  # name required by http.server
        """Respond to a health check with the number of leases and of late writes.

        One write for each token is not late, because a correct leader can be frozen just after it has checked its lease.
        """
        with self.store.lock:
            late = sum(count - 1 for count in self.store.rejected.values())
        self._respond({"leases": len(self.store.leases), "lateWrites": late})

    def do_POST(self) -> None:  # name required by http.server
        """Perform the lease action that the path names, and respond with the lease."""
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self._respond(self.store.answer(self.path.strip("/"), request))

    def _respond(self, answer: object) -> None:
        """Send a JSON response with status 200."""
        data = json.dumps(answer).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *args: object) -> None:
        """Suppress the request log, which would be too large."""


def main() -> None:
    """Serve the lease store with the host, port and file given on the command line."""
    host, port, file = sys.argv[1:]
    Answers.store = Store(Path(file))
    ThreadingHTTPServer.request_queue_size = 128  # connections pile up while the store is frozen
    ThreadingHTTPServer((host, int(port)), Answers).serve_forever()


if __name__ == "__main__":
    main()
