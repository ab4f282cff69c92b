"""A node of a small mesh that is led by whoever holds a lease in Redis. Standard library only.

    python node.py NAME HOST PORT STORE_HOST STORE_PORT LEASE_MS LOOK_MS

Each node looks at the lease every LOOK_MS: its holder renews it, the others take it when it has ended. A leader that cannot
reach Redis leads on until its lease is over by its own clock, counted from before it asked, and not a moment longer.
"""

import signal
import socket
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

RENEW = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('pexpire', KEYS[1], ARGV[2]) or 0"
GIVE_BACK = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1]) or 0"


class Node:
    def __init__(self, name, store, lease_ms, look_ms):
        self.who, self.store, self.lease_ms = f"{name}/{time.monotonic_ns()}", store, lease_ms
        self.look_s, self.until = look_ms / 1000, 0.0

    @property
    def leads(self):
        return time.monotonic() < self.until

    def ask(self, *words):
        """One command to Redis, and the first line of its answer."""
        said = b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in (str(word).encode() for word in words))
        with socket.create_connection(self.store, timeout=self.look_s) as connection:
            connection.sendall(b"*%d\r\n%s" % (len(words), said))
            return connection.makefile("rb").readline().strip()

    def check_lease(self):
        asked = time.monotonic()
        try:
            if self.leads:
                held = self.ask("EVAL", RENEW, 1, "lease", self.who, self.lease_ms) == b":1"
            else:
                held = self.ask("SET", "lease", self.who, "NX", "PX", self.lease_ms) == b"+OK"
        except OSError:
            return  # what it holds, it holds until it is over
        self.until = asked + self.lease_ms / 1000 if held else 0.0

    def give_back(self):
        if self.leads:
            self.until = 0.0
            self.ask("EVAL", GIVE_BACK, 1, "lease", self.who)


def answers_of(node):
    class Answers(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            text = f"lease_is_leader {int(node.leads)}\n".encode()
            self.send_response(200 if self.path != "/leader" or node.leads else 503)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        def log_message(self, *_):
            """Nothing is written for each request."""

    return Answers


def main():
    name, host, port, store_host, store_port, lease_ms, look_ms = sys.argv[1:]
    node = Node(name, (store_host, int(store_port)), int(lease_ms), int(look_ms))
    server = ThreadingHTTPServer((host, int(port)), answers_of(node))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    ended = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ended.set())
    while not ended.wait(node.look_s):
        node.check_lease()
    node.give_back()


if __name__ == "__main__":
    main()
