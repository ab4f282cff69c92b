"""The service under test: a shop that shows a price from the API. Usage: shop.py PORT API_URL ATTEMPTS TIMEOUT.

ATTEMPTS and TIMEOUT (in seconds) can be ``unlimited``.
"""

import contextlib
import itertools
import json
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import ProxyHandler, build_opener

port, api_url, attempts, timeout = sys.argv[1:]
opener = build_opener(ProxyHandler({}))


def fetch_price() -> int | None:
    for _ in itertools.count() if attempts == "unlimited" else range(int(attempts)):
        with (
            contextlib.suppress(OSError),
            opener.open(api_url, timeout=None if timeout == "unlimited" else float(timeout)) as reply,
        ):
            return int(reply.read())
        time.sleep(0.01)
    return None


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        page = json.dumps({"price": fetch_price()})  # a page without a price is better than none
        self.send_response(200)
        self.end_headers()
        self.wfile.write(page.encode())


ThreadingHTTPServer.request_queue_size = 1024
ThreadingHTTPServer(("127.0.0.1", int(port)), Shop).serve_forever()
