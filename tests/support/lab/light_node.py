"""A member that starts at once and uses almost no CPU, for tests of the runner. Uses only the standard library.

Its arguments are its host and port, the seconds that its start takes, and the addresses of all members. A member takes the lead
when it gets a request while the leader is dead or paused, so a busy machine causes no election. It is ready while most members
run. Its datagrams give network faults some packets to act on.
"""

import fcntl
import os
import socket
import sys
import time
from contextlib import suppress
from pathlib import Path


def is_running(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid or 0}/stat").read_text().rpartition(")")[2].split()[0] not in "TtZX"
    return False


def is_leader():
    with Path("../leader").open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        if is_running(leader := file.read()):
            return leader == str(os.getpid())
        file.truncate(0)
        file.write(str(os.getpid()))
        return True


def answer(request, member_count):
    if b" /ready" in request:
        running = sum(is_running(file.read_text()) for file in Path("..").glob("*/pid"))
        return (200 if running > member_count / 2 else 503), ""
    return 200, ("node_is_leader %d\n" if b" /metrics" in request else '{"leads": %d}') % is_leader()


def main(host, port, delay, addresses):
    time.sleep(float(delay))  # lets a test act while the member starts
    peers = [(peer, int(number)) for peer, number in (address.split(":") for address in addresses.split(","))]
    server, datagrams = socket.create_server((host, int(port))), socket.socket(type=socket.SOCK_DGRAM)
    server.settimeout(0.1)
    Path("pid").write_text(str(os.getpid()))
    while True:
        for peer in peers:
            with suppress(OSError):
                datagrams.sendto(b"heartbeat", peer)
        with suppress(OSError), server.accept()[0] as client:
            client.settimeout(5)
            status, body = answer(client.recv(4096), len(peers))
            client.sendall(f"HTTP/1.0 {status} Status\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


if __name__ == "__main__":
    main(*sys.argv[1:])
