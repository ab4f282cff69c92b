"""Measure the rate, the accuracy and the memory of a request load on one core: ``python bench/request_load.py``."""

import asyncio
import os
import resource
import subprocess
import sys
import tempfile
from itertools import count
from pathlib import Path

SECONDS = 10
DELAYS_MS = (50,) * 80 + (100,) * 15 + (200,) * 5
"""The server's delays, which it takes in turn. Their p50, p90 and p99 are 50, 100 and 200 ms."""
ENVIRONMENT = """
version: 1
name: one-server
kind: process
members: [server]
ports: [main]
command: ["%s", "%s", "${member.port.main}"]
ready: {tcp: {address: "${member.host}:${member.port.main}"}}
"""
SCENARIOS = """
version: 1
environment: server.yaml
workloads:
  traffic: {model: requests, rate: %d, timeout: 10s, http: {url: "http://${member.host}:${member.port.main}/%d"}}
scenarios:
  - {id: load, title: Load, steps: [{wait: %ds}], objectives: [{serve: traffic, during: hold}]}
"""


async def serve(port: int) -> None:
    """Answer ``GET /SIZE`` with that many bytes, after the next delay. Another core is used if there is one."""
    os.sched_setaffinity(0, {(os.cpu_count() or 1) - 1})
    numbers, chunk = count(), bytes(65536)

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while size := int((await reader.readuntil(b"\r\n\r\n")).split()[1][1:]):
                await asyncio.sleep(DELAYS_MS[next(numbers) * 37 % 100] / 1000)
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + chunk[: size % len(chunk)])
                for _ in range(size // len(chunk)):
                    writer.write(chunk)
                    await writer.drain()
        except OSError, asyncio.IncompleteReadError:
            writer.close()

    await (await asyncio.start_server(answer, "127.0.0.1", port, backlog=1024)).serve_forever()


def measure(rate: int, size: int) -> None:
    from meshkit_chaos.verdict.journal.reader import read_record  # noqa: PLC0415  # not in the server
    from meshkit_chaos.verdict.objectives.request_load import longest_latency, percentile_of, requests_of  # noqa: PLC0415  # as above

    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "server.yaml").write_text(ENVIRONMENT % (sys.executable, Path(__file__).resolve()))
        Path(folder, "chaos-scenarios.yaml").write_text(SCENARIOS % (rate, size, SECONDS))
        tool = subprocess.Popen(
            [sys.executable, "-m", "meshkit_chaos", "run", "--quiet", "--out", "out"], cwd=folder, stdout=subprocess.DEVNULL
        )
        usage: resource.struct_rusage = os.wait4(tool.pid, 0)[2]
        run = Path(folder, "out/runs/load/001")
        record = read_record(run)
        stored = sum(file.stat().st_size for file in (run / "samples").iterdir())
    assert record.started is not None
    requests = requests_of(record, record.started.plan.scenario.objectives[0])
    answered = [request for request in requests if request.outcome == "ok"]
    latencies = list(map(longest_latency, requests))
    print(f"rate {rate:,}, body of {size:,} bytes:")
    print(f"  {(len(answered) - 1) / (answered[-1].start - answered[0].start) * 1e9:,.0f} successful requests a second")
    print("  " + ", ".join(f"p{rank} {percentile_of(latencies, rank) / 1e6:.1f} ms" for rank in (50, 90, 99)))
    print(
        f"  peak memory {usage.ru_maxrss / 1024:.0f} MB, {stored / len(record.requests['traffic']):.1f} bytes stored a request"
    )


if __name__ == "__main__":
    if sys.argv[1:]:
        asyncio.run(serve(int(sys.argv[1])))
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    for settings in ((2, 2), (2, 200 * 10**6), (2000, 2)):
        measure(*settings)
