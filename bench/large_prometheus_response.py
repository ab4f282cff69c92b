"""Measure the time and peak memory from a Prometheus response of 2,000,000 samples to a convergence interval.

This process serves the response on loopback, and each method runs in a process of its own. ``slices`` processes ten scrapes at
a time, as a polling run does. ``whole`` processes all at once, as after a server outage, and has a time limit. For comparison,
the script also measures the standard library's JSON decoder, the ``floor`` of only receiving and decoding, and
``prometheus-api-client`` with pandas in a temporary virtual environment. Imports count as memory but not as time. The target is
1 s and 300 MB. ``--python PATH`` names an interpreter that already has the client.
"""

import argparse
import asyncio
import json
import resource
import subprocess
import sys
import tempfile
import time
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from types import GenericAlias
from typing import Any, Final

AIM_S: Final = 1.0
AIM_MB: Final = 300
MEMBERS: Final = 20
S: Final = 10**9
BEGIN: Final = 1_700_000_000
OUTAGE: Final = 30
SLICE: Final = 10
CLIENT: Final = "prometheus-api-client[dataframe]"
THEIRS: Final = """
import sys, time
from prometheus_api_client import MetricRangeDataFrame, PrometheusConnect
sys.path.insert(0, sys.argv[1])
from large_prometheus_response import peak_memory_mb, read_clocks, report_stage
start = read_clocks()
answer = PrometheusConnect(url=sys.argv[2]).custom_query(query='{job="mesh"}[3h]')
report_stage("read", start)
frame = MetricRangeDataFrame(answer)
report_stage("frame", start)
leads = frame[frame["__name__"] == "is_leader"]["value"]
bad = leads.groupby(leads.index.floor("1s")).sum() != 1
found = bad[bad].index
report_stage("judge", start, f"bad for {(found[-1] - found[0]).total_seconds() + 1:.1f} s")
"""


def peak_memory_mb() -> float:
    """Prefer the count in ``/proc``, because ``ru_maxrss`` is inherited from the parent process."""
    try:
        status = Path("/proc/self/status").read_text(encoding="ascii")
        return int(status.split("VmHWM:")[1].split()[0]) / 1000
    except OSError, IndexError:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1000


def read_clocks() -> tuple[float, float]:
    """Return the wall time and the CPU time. On a shared machine, only the CPU time shows the cost."""
    return time.perf_counter(), time.process_time()


def report_stage(stage: str, start: tuple[float, float], result: str = "") -> None:
    """Print one line of progress for the parent process."""
    wall, busy = (now - then for now, then in zip(read_clocks(), start, strict=True))
    print(json.dumps([stage, busy, wall, peak_memory_mb(), result]), flush=True)


def build_matrix(series: int, samples: int) -> bytes:
    """Build a Prometheus matrix with one scrape per second, in which the leader is missing for 30 s."""
    names = ["up", "is_leader", "scrape_duration_seconds"]
    names += [f"load_{number}" for number in range(series // MEMBERS - len(names))]
    out = []
    for member in range(MEMBERS):
        stamps = [f"{BEGIN + number}.{member * 20 + 1:03d}" for number in range(samples)]
        for name in names:
            away = range(samples // 2, samples // 2 + OUTAGE)
            fixed = {"up": "1", "is_leader": str(int(member == 0)), "scrape_duration_seconds": "0.004"}.get(name)
            values = [fixed or f"{number}.5" for number in range(samples)]
            if name == "is_leader":
                values[away.start : away.stop] = ["0"] * OUTAGE
            pairs = ",".join(f'[{at},"{value}"]' for at, value in zip(stamps, values, strict=True))
            metric = json.dumps({"__name__": name, "instance": f"m{member}:80", "job": "mesh"})
            out.append(f'{{"metric":{metric},"values":[{pairs}]}}')
    body = f'{{"status":"success","data":{{"resultType":"matrix","result":[{",".join(out)}]}}}}'
    return body.encode()


async def run_meshkit_chaos(url: str, samples: int, *, sliced: bool, limit: float) -> None:
    """Go from the query to the recovery interval in this process."""
    from meshkit_chaos.base.clock import SystemClock  # noqa: PLC0415
    from meshkit_chaos.cli import reduce_gc_frequency  # noqa: PLC0415  # what is imported counts as memory: only where it is used
    from meshkit_chaos.environments.sampling.servers.interface import RawSeries, RequestFailure, SourceWindow  # noqa: PLC0415
    from meshkit_chaos.environments.sampling.servers.prometheus import PrometheusApi  # noqa: PLC0415
    from meshkit_chaos.environments.sampling.servers.requests import (  # noqa: PLC0415
        ServerSession,
        SourceSecrets,
        open_server_client,
    )
    from meshkit_chaos.environments.sampling.servers.rounds import ClockMap, RoundAssembler, ScrapeSchedule  # noqa: PLC0415
    from meshkit_chaos.scenario.environment.settings import ServerAccess  # noqa: PLC0415
    from meshkit_chaos.slo import Band, Duration, Indicator  # noqa: PLC0415
    from meshkit_chaos.verdict.journal.record import Record  # noqa: PLC0415
    from meshkit_chaos.verdict.journal.sample_store import Recorder  # noqa: PLC0415
    from meshkit_chaos.verdict.objectives.estimator import RecoveryQuery, estimate_recovery  # noqa: PLC0415
    from meshkit_chaos.verdict.series import series_of, to_readings  # noqa: PLC0415

    reduce_gc_frequency()  # as the command does it
    folder = Path()
    access = ServerAccess(url=url, timeout=Duration(60 * S))
    door = open_server_client(access, secrets=SourceSecrets(folder=folder), folder=folder, variables={})
    begin, end = BEGIN * S, (BEGIN + samples) * S
    start = read_clocks()
    async with door.client:
        api = PrometheusApi(ServerSession(door, SystemClock()), flavour="prometheus")
        fetched = await api.raw('{job="mesh"}', SourceWindow(start=begin, end=end))
    if isinstance(fetched, RequestFailure):
        raise SystemExit(fetched.cause)
    report_stage("read", start)

    def parts(series: Sequence[RawSeries]) -> Iterator[tuple[int, list[RawSeries]]]:
        if not sliced:
            yield end, list(series)
            return
        for until in range(begin + SLICE * S, end + SLICE * S, SLICE * S):
            cut = [(one, bisect_right(one.times, until - SLICE * S), bisect_right(one.times, until)) for one in series]
            yield until, [RawSeries(one.labels, one.times[low:high], one.values[low:high]) for one, low, high in cut]

    members = {f"m{number}:80": f"m{number}" for number in range(MEMBERS)}
    assembler = RoundAssembler(ScrapeSchedule(every=S, lag=0, member_label="instance", members=members), begin=begin)
    recorder, given = Recorder(), 0
    for seen, several in parts(fetched.series):
        assembler.take(several)
        for round_, timed in assembler.emit_due_rounds(seen, ClockMap(offset=0, error=10**6)):
            recorder.add_timed(round_, timed)
            given += 1
            if time.perf_counter() - start[0] > limit:
                report_stage("rounds", start, f"stopped after {given:,} of {samples:,} rounds")
                return
    report_stage("rounds", start)
    del fetched, assembler
    record = Record(entries=(), samples=recorder.samples())
    indicator = Indicator(name="one-leader", query="sum(is_leader)", band=Band.parse("== 1"))
    act = begin + samples // 2 * S - S // 2
    question = RecoveryQuery(
        kind="state",
        since=act,
        origin=(act, act + S // 100),
        limit=60 * S,
        settle=S,
        watched=61 * S,
        every=S,
        until=end,
        ended=end - S,
    )
    answer = estimate_recovery(to_readings(series_of(record, indicator), indicator.band), question)
    found = getattr(answer, "measurement", None)
    report_stage("judge", start, f"[{found.lo / S:.2f} s, {found.hi / S:.2f} s]" if found and found.hi else str(answer))


def run_standard_json(url: str) -> None:
    from urllib.request import urlopen  # noqa: PLC0415

    start = read_clocks()
    with urlopen(f"{url}/api/v1/query") as answer:
        json.loads(answer.read())
    report_stage("read", start)


def run_decoder_only(url: str) -> None:
    """Only decode the response's numbers, with the fastest available decoder."""
    from urllib.request import urlopen  # noqa: PLC0415

    import msgspec  # noqa: PLC0415

    series = msgspec.defstruct("Series", [("values", msgspec.Raw)])
    data = msgspec.defstruct("Data", [("result", GenericAlias(list, series))])
    envelope: Any = msgspec.defstruct("Envelope", [("data", data)])
    start = read_clocks()
    with urlopen(f"{url}/api/v1/query") as answer:
        for one in msgspec.json.decode(answer.read(), type=envelope).data.result:
            msgspec.json.decode(b"[%b]" % bytes(one.values).translate(None, b'[]"'), type=list[float])
    report_stage("read", start)


def client_python(folder: Path, given: str) -> tuple[str, str]:
    """Return an interpreter that has the client, or the reason why there is none."""
    if given:
        return given, ""
    python = folder / "venv" / "bin" / "python"
    for command in ([sys.executable, "-m", "venv", folder / "venv"], [python, "-m", "pip", "install", "-q", CLIENT]):
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            return "", f"left out: {CLIENT} cannot be installed ({(done.stderr.strip().splitlines() or ['no reason'])[-1]})"
    return str(python), ""


async def run_method(name: str, command: Sequence[str]) -> float:
    """Run one method, print its stages, and return its CPU seconds, or 0 if it did not finish."""
    child = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output, _ = await child.communicate()
    stages = [json.loads(line) for line in output.decode().splitlines()]
    for (_, before, *_), (stage, busy, wall, most, result) in pairwise([("", 0.0), *stages]):
        print(
            f"{name:<14} {stage:<8} {busy - before:>7.2f} {busy:>7.2f} {wall:>7.2f} {most:>8.0f}  {result}".rstrip(), flush=True
        )
    whole = not child.returncode and bool(stages) and not stages[-1][4].startswith("stopped")
    if child.returncode:
        print(f"{name:<14} ended with {child.returncode}")
    return stages[-1][1] if whole else 0.0


async def print_table(series: int, samples: int, *, limit: float, python: str) -> None:
    """Serve the response, and measure each method."""
    from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request, serve_on_loopback  # noqa: PLC0415

    body = build_matrix(series, samples)
    print(f"{series:,} series × {samples:,} samples, {len(body) / 1e6:.0f} MB; aim: {AIM_S:g} s, {AIM_MB} MB")
    print(f"{'way':<14} {'stage':<8} {'CPU s':>7} {'so far':>7} {'wall s':>7} {'peak MB':>8}")

    async def handle(_: Request) -> HttpResponse:
        return HttpResponse(body=body, headers={"Content-Type": "application/json"})

    here = [sys.executable, __file__, str(series), str(samples), "--limit", str(limit)]
    with tempfile.TemporaryDirectory() as name:
        theirs, why = client_python(Path(name), python)
        async with serve_on_loopback(handle) as url:
            took: dict[str, float] = {}
            for title in ("json", "floor", "slices", "whole"):
                took[title] = await run_method(title, [*here, "--way", title, "--url", url])
            if theirs:
                took["client"] = await run_method("api-client", [theirs, "-c", THEIRS, str(Path(__file__).parent), url])
    print(why or f"slices / client: {took['slices'] / took['client']:.2f}" if took.get("client") or why else "no ratio")


def main() -> None:
    parser = argparse.ArgumentParser(description="A large Prometheus answer to a convergence interval.")
    parser.add_argument("series", nargs="?", type=int, default=200, help=f"a multiple of {MEMBERS}, at least {3 * MEMBERS}")
    parser.add_argument("samples", nargs="?", type=int, default=10_000)
    parser.add_argument("--limit", type=float, default=30, help="when to stop one of our ways, in seconds (default 30)")
    parser.add_argument("--python", default="", help="an interpreter that has the client and pandas")
    parser.add_argument("--way", default="", help=argparse.SUPPRESS)
    parser.add_argument("--url", default="", help=argparse.SUPPRESS)
    given = parser.parse_args()
    ways: dict[str, Callable[[], object]] = {
        "": lambda: asyncio.run(print_table(given.series, given.samples, limit=given.limit, python=given.python)),
        "json": lambda: run_standard_json(given.url),
        "floor": lambda: run_decoder_only(given.url),
        "slices": lambda: asyncio.run(run_meshkit_chaos(given.url, given.samples, sliced=True, limit=given.limit)),
        "whole": lambda: asyncio.run(run_meshkit_chaos(given.url, given.samples, sliced=False, limit=given.limit)),
    }
    ways[given.way]()


if __name__ == "__main__":
    sys.exit(main())
