"""A member for tests on the cluster, with threads and a child process. It serves HTTP on port 8000 and echoes UDP on 9000.

``GET /bytes/N`` returns N bytes, and ``GET /keep/N`` also keeps them in memory. It logs its starts and each SIGTERM.
"""

import os
import signal
import socket
import threading
import time

OFFSET = int(os.environ.get("PORT_OFFSET", "0"))
kept = []


def log(event):
    with open("/data/events", "a") as file:  # noqa: PTH123  # importing pathlib would double the start time
        file.write(f"{event}\n")


def echo():
    server = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    server.bind(("::", 9000 + OFFSET))
    while True:
        server.sendto(*server.recvfrom(2048))


def respond(connection):
    with connection:
        while request := connection.recv(4096):
            _, action, size, *_ = [*request.split()[1].split(b"/"), b"2"]
            body = b"1" * int(size)
            kept.append(body if action == b"keep" else b"")
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


if __name__ == "__main__":
    if not os.fork():
        signal.pause()
    signal.signal(signal.SIGTERM, lambda *_: (log("term"), os._exit(0)))
    log("start")
    time.sleep(float(os.environ.get("START_DELAY", "0")))  # a slow start
    threading.Thread(target=echo, daemon=True).start()
    listener = socket.create_server(("::", 8000 + OFFSET), family=socket.AF_INET6, dualstack_ipv6=True)
    while True:
        threading.Thread(target=respond, args=listener.accept()[:1], daemon=True).start()
