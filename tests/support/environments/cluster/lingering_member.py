"""A leader that keeps serving for LINGER seconds after SIGTERM. With BROKEN, it keeps leading and counts errors at the end."""

import math
import os
import signal
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

BROKEN = bool(os.environ.get("BROKEN"))
LINGER = int(os.environ.get("LINGER", "14"))
terminated = [math.inf]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # a kept-alive connection must not stay with the old pod

    def do_GET(self):
        since = time.monotonic() - min(terminated)
        leads, errors = BROKEN or since < 0, int(max(0, since - 9)) * BROKEN
        page = f"leads {leads:d}\nerrors_total {errors}\nready {since < 9:d}\n"
        self.send_response(503 if self.path == "/leader" and not leads else 200)
        self.send_header("Content-Length", str(len(page)))
        self.end_headers()
        self.wfile.write(page.encode())


if __name__ == "__main__":
    signal.signal(signal.SIGALRM, lambda *_: os._exit(0))
    signal.signal(signal.SIGTERM, lambda *_: (terminated.append(time.monotonic()), signal.alarm(LINGER)))
    time.sleep(float(os.environ.get("START_DELAY", "0")))  # a slow start
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
