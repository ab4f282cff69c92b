"""A member for ground-truth runs on real processes: ``truth_member.py NAME HOST PORT SHARED_DIRECTORY``.

It follows the outages in ``SHARED_DIRECTORY/script.json``, and writes the times at which it runs to the named pipe
``heartbeats`` there, which also works in a read-only mount. Both use the monotonic clock, which containers and pods on one
machine share. It needs only the standard library.
"""

import json
import os
import signal
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

HEARTBEAT_S = 0.02


def script(shared):
    return json.loads((shared / "script.json").read_text())


def outage_now(shared, name):
    now = time.monotonic()
    return next((one for one in script(shared)["outages"] if name in one["members"] and one["start"] <= now < one["end"]), None)


def serve(name, host, port, shared):
    log, errors = (shared / "heartbeats").open("a", buffering=1), [0]

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1" if script(shared)["keep_alive"] else "HTTP/1.0"
        disable_nagle_algorithm = True

        def do_GET(self):
            while (outage := outage_now(shared, name)) is not None and outage["hangs"]:
                time.sleep(HEARTBEAT_S)
            body = f"member_ok {int(outage is None)}\nmember_events_total {errors[0]}\n".encode()
            self.send_response(503 if outage is not None and self.path == "/health" else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            """Requests are not logged."""

    log.write(f"{name} started {time.monotonic()}\n")
    time.sleep(script(shared)["boot_time"])  # the scripted start-up time
    server = ThreadingHTTPServer((host, port), Handler)
    server.handle_error = lambda *_: None  # a probe that has timed out is gone
    threading.Thread(target=server.serve_forever, daemon=True).start()
    while True:
        log.write(f"{name} alive {time.monotonic()}\n")
        errors[0] += outage_now(shared, name) is not None
        time.sleep(HEARTBEAT_S)


if __name__ == "__main__":
    if os.getpid() == 1:  # the first process of a container ignores signals that it does not handle
        signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    serve(sys.argv[1], sys.argv[2], int(sys.argv[3]), Path(sys.argv[4]))
