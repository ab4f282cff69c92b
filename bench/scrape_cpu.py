"""The CPU time of a whole `meshkit-chaos run` beside Prometheus, while both scrape the same members every 250 ms.

Usage: scrape_cpu.py [--seconds N] [MEMBERS...]. Needs `etcd` and `prometheus` on PATH. Asserts nothing.
"""

import argparse
import gzip
import json
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx2

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record

EVERY_S = 0.25
WARM_UP_S = 8
PAGES = 120
ENVIRONMENT = """
version: 1
name: replayed-etcd
kind: process
members: {count: %(members)d, name: "node-${index}"}
ports: [client]
command: [%(python)s, -I, -S, %(server)s, "${member.port.client}", %(pages)s]
ready: {tcp: {address: "${member.host}:${member.port.client}"}, within: 60s}
metrics: {url: "http://${member.host}:${member.port.client}/metrics", every: 250ms}
"""
SCENARIOS = """
version: 1
environment: environment.yaml
indicators:
  led: {promql: min(etcd_server_has_leader), good: "== 1"}
  leaders: {promql: sum(etcd_server_is_leader), good: ">= 1"}
  same-leader: {promql: etcd_server_leader_changes_seen_total, kind: event}
scenarios:
  - id: watch
    title: The members are only observed
    steps: [{wait: %(seconds)ds}]
    objectives: [{stay: led, during: hold}, {stay: leaders, during: hold}, {stay: same-leader, during: hold}]
"""


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return f"127.0.0.1:{server.getsockname()[1]}"


@contextmanager
def running(*argv: object) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([str(word) for word in argv], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.terminate()


def record_pages(folder: Path) -> None:
    """Consecutive pages of a real etcd that takes writes, so that values change as they do in a run."""
    client, peer = f"http://{free_address()}", f"http://{free_address()}"
    urls = (f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}")
    with running("etcd", f"--data-dir={folder / 'etcd'}", *urls), httpx2.Client(trust_env=False) as http:
        time.sleep(WARM_UP_S)
        for number in range(PAGES):
            http.post(f"{client}/v3/kv/put", json={"key": "YQ==", "value": "MQ=="}).raise_for_status()
            page = http.get(f"{client}/metrics").content
            (folder / f"{number:03d}.prom").write_bytes(page)
            (folder / f"{number:03d}.gz").write_bytes(gzip.compress(page))
            time.sleep(EVERY_S)


def cpu_seconds(pid: int) -> float:
    """User and system time of all threads, from the process's CPU clock."""
    return time.clock_gettime((~pid << 3) | 2)  # what clock_getcpuclockid(3) returns on Linux


def measure(members: int, pages: Path, folder: Path, seconds: int) -> str:
    """One row of the table. Ours is every process of the command: scraping, evaluating, recording and watching members."""
    server = Path(__file__).with_name("page_server.py").absolute()
    values = {"members": members, "python": sys.executable, "server": server, "pages": pages}
    (folder / "environment.yaml").write_text(ENVIRONMENT % values)
    (folder / "scenarios.yaml").write_text(SCENARIOS % {"seconds": seconds + 3 * WARM_UP_S})
    for stale in pages.glob("*.port"):
        stale.unlink()
    run = folder / "out" / "runs" / "watch" / "001"
    with running(
        sys.executable, "-m", "meshkit_chaos", "run", "-f", folder / "scenarios.yaml", "--out", folder / "out"
    ) as ours:
        while len(ports := list(pages.glob("*.port"))) < members:
            if ours.poll() is not None:
                sys.exit(f"the run ended with {ours.returncode} before its members were up")
            time.sleep(EVERY_S)
        job = {"job_name": "etcd", "static_configs": [{"targets": [f"127.0.0.1:{port.stem}" for port in ports]}]}
        (folder / "prometheus.yml").write_text(json.dumps({"global": {"scrape_interval": "250ms"}, "scrape_configs": [job]}))
        address = free_address()
        files = (f"--config.file={folder / 'prometheus.yml'}", f"--storage.tsdb.path={folder / 'tsdb'}")
        with running("prometheus", *files, f"--web.listen-address={address}") as theirs:
            time.sleep(2 * WARM_UP_S)
            record = read_record(run)
            pids = {ours.pid, next(record.of(ev.RunStarted))[1].pid, next(record.of(ev.WatchdogStarted))[1].pid}
            began, our_cpu, their_cpu = time.monotonic_ns(), -sum(map(cpu_seconds, pids)), -cpu_seconds(theirs.pid)
            time.sleep(seconds)
            our_cpu, their_cpu = our_cpu + sum(map(cpu_seconds, pids)), their_cpu + cpu_seconds(theirs.pid)
            query = {"query": f"sum(sum_over_time(up[{seconds}s]))"}
            answer = httpx2.get(f"http://{address}/api/v1/query", params=query, trust_env=False).json()
        ours.wait()
    rounds = [one for one in read_record(run).samples.rounds_of("scrape") if began <= one.tick < began + seconds * 10**9]
    our_pages, their_pages = sum(members - len(one.failed) for one in rounds), int(answer["data"]["result"][0]["value"][1])
    ratio = (our_cpu / our_pages) / (their_cpu / their_pages)
    shares = f"{our_cpu / seconds:>8.1%} {their_cpu / seconds:>14.1%}"
    return f"{members:>7} {shares} {our_pages:>9} {their_pages:>11} {ratio:>14.2f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("members", nargs="*", type=int, default=[3, 30, 60])
    parser.add_argument("--seconds", type=int, default=20)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        pages = Path(temporary)
        record_pages(pages)
        page = (pages / "000.prom").read_bytes()
        print(f"page of {len(page.splitlines())} lines, {len(page) / 1000:.0f} kB; {arguments.seconds} s each")
        print("members  our CPU Prometheus CPU our pages their pages ratio per page")
        for members in arguments.members:
            print(measure(members, pages, Path(tempfile.mkdtemp(dir=pages)), arguments.seconds), flush=True)


if __name__ == "__main__":
    main()
