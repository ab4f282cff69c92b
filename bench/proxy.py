"""Measure the proxy beside HAProxy, without a fault: ``python bench/proxy.py``. It needs haproxy, wrk and h2load."""

import argparse
import contextlib
import http.client
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import psutil

from meshkit_chaos.environments.kinds.process.specs import HOST, free_ports
from meshkit_chaos.environments.proxy.control import ProxyLaunch
from meshkit_chaos.slo.json_codec import encode

HAPROXY = """
global
  nbthread 1
defaults
  mode http
  timeout connect 5s
  timeout client 60s
  timeout server 60s
listen bench
  bind 127.0.0.1:{port}
  {rule}
"""
GIGABYTE = 2**30


@contextlib.contextmanager
def running(argv: list[str], port: int) -> Iterator[psutil.Process]:
    with psutil.Popen(argv) as process:
        try:
            while process.poll() is None:
                with contextlib.suppress(OSError), socket.create_connection((HOST, port)):
                    break
                time.sleep(0.05)
            yield process
        finally:
            process.kill()


def haproxy(folder: Path, port: int, rule: str) -> contextlib.AbstractContextManager[psutil.Process]:
    (config := folder / f"{port}.cfg").write_text(HAPROXY.format(port=port, rule=rule))
    return running(["haproxy", "-db", "-f", str(config)], port)


def proxy(folder: Path, port: int, service_port: int) -> contextlib.AbstractContextManager[psutil.Process]:
    addresses = {"listen": (f"{HOST}/8",), "port": port, "service_host": HOST, "service_port": service_port}
    launch = ProxyLaunch(service=f"s{port}", protocol="http", folder=str(folder), **addresses)
    return running([sys.executable, "-m", "meshkit_chaos.environments.proxy.server", encode(launch).decode()], port)


def print_rate(name: str, process: psutil.Process, argv: list[str], seconds: int) -> None:
    before = sum(process.cpu_times()[:2])
    output = subprocess.run(argv, capture_output=True, text=True, check=True).stdout
    count = int(re.search(r"(\d+) (?:requests in|succeeded)", output)[1])
    cpu_us = (sum(process.cpu_times()[:2]) - before) / count * 1e6
    print(f"{name}: {count / seconds:,.0f} requests a second, {cpu_us:.0f} µs of CPU each")


def print_added_latency(ports: dict[str, int], seconds: int) -> None:
    """Send 1,000 requests a second to each port in turn, and compare the medians with that of the first."""
    medians = {}
    for name, port in ports.items():
        with socket.create_connection((HOST, port)) as connection:
            times, first = [], time.perf_counter()
            for number in range(1000 * seconds):
                time.sleep(max(0, first + number / 1000 - time.perf_counter()))
                start = time.perf_counter()
                connection.sendall(b"GET / HTTP/1.1\r\nHost: api\r\n\r\n")
                connection.recv(4096)
                times.append(time.perf_counter() - start)
        medians[name] = statistics.median(times) * 1e3
    direct = medians.pop("direct")
    print(*(f"{name} adds {median - direct:.2f} ms at the median" for name, median in medians.items()), sep="\n")


def print_memory(folder: Path, port: int, size: int) -> None:
    """Pass one response of ``size`` bytes through a new proxy."""

    def serve() -> None:
        while True:
            with listener.accept()[0] as connection:
                if connection.recv(4096):
                    connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size)
                    for _ in range(size // 2**20):
                        connection.sendall(bytes(2**20))
                    return

    with socket.create_server((HOST, 0)) as listener, proxy(folder, port, listener.getsockname()[1]) as process:
        threading.Thread(target=serve).start()
        client = http.client.HTTPConnection(HOST, port)
        client.request("GET", "/")
        response = client.getresponse()
        while response.read(2**16):
            pass
        peak = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]
        print(f"peak memory with a body of {size // 2**20} MB: {int(peak) / 1024:.0f} MB")


def main(seconds: int) -> None:
    service, ours, theirs, theirs_h2, *others = free_ports(6)
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder = Path(name)
        stack.enter_context(haproxy(folder, service, "http-request return status 200 content-type text/plain string ok"))
        our_process = stack.enter_context(proxy(folder, ours, service))
        for title, port, process in (
            ("HAProxy", theirs, stack.enter_context(haproxy(folder, theirs, f"server api {HOST}:{service}"))),
            ("meshkit-chaos", ours, our_process),
        ):
            print_rate(f"{title}, HTTP/1.1", process, ["wrk", "-t1", "-c32", f"-d{seconds}", f"http://{HOST}:{port}/"], seconds)
        for title, port, process in (
            ("HAProxy", theirs_h2, stack.enter_context(haproxy(folder, theirs_h2, f"server api {HOST}:{service} proto h2"))),
            ("meshkit-chaos", ours, our_process),
        ):
            print_rate(f"{title}, HTTP/2", process, ["h2load", "-c4", "-m8", f"-D{seconds}", f"http://{HOST}:{port}/"], seconds)
        print_added_latency({"direct": service, "HAProxy": theirs, "meshkit-chaos": ours}, seconds)
        for port, size in zip(others, (2**20, GIGABYTE), strict=True):
            print_memory(folder, port, size)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=5)
    main(parser.parse_args().seconds)
