"""One member: ``server.py TAG PORT_FILE GREETING``. The tag only identifies the process."""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Greeter(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(sys.argv[3].encode())


if __name__ == "__main__":
    server = ThreadingHTTPServer(("127.0.0.1", 0), Greeter)
    Path(sys.argv[2]).write_text(str(server.server_port), encoding="ascii")
    server.serve_forever()
