"""A real Prometheus backfilled with synthetic outages, and a helper that replays them as if they were live.

``serve_backfilled`` writes the samples into the database of Debian's Prometheus and serves it. ``replay_outage`` runs the
product's metric source in virtual time, and shows it only the samples that existed at each point. Hours of outages at
one-minute scrape intervals therefore take very little real time.
"""

import asyncio
import subprocess
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx2

from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request
from meshkit_chaos.environments.sampling.servers.interface import (
    FetchResult,
    RawSeries,
    RequestFailure,
    ServerInfo,
    SourceWindow,
)
from meshkit_chaos.environments.sampling.servers.poller import ExternalSource, FetchConfig
from meshkit_chaos.environments.sampling.servers.prometheus import PrometheusApi
from meshkit_chaos.environments.sampling.servers.requests import ServerSession
from meshkit_chaos.environments.sampling.servers.selectors import build_selectors, required_history_ns
from meshkit_chaos.scenario.environment.settings import ExternalMetrics, ServerAccess
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import label, parse
from tests.support.environments.sampling.metric_servers import run_metric_server, wait_until_server_ready
from tests.support.environments.sampling.metric_source_harness import MS, SECOND, LoopClock, SourceOutput, make_server_client
from tests.support.environments.sampling.synthetic_outages import MEMBERS, QUERIES, Sample, SyntheticOutage
from tests.support.environments.sampling.virtual_time import VirtualLoop, run_virtually

EPOCH = 1_767_225_600 * SECOND
GROUP_SPACING = 12 * 3600 * SECOND
"""The time between consecutive groups of systems, in ns."""
GROUP_SIZE = 10
"""The number of systems that share the server at the same time, as the systems of different teams do."""


def server_start_time(past: SyntheticOutage) -> int:
    """Return the time on the server's clock at which observation of this outage starts, in ns."""
    return EPOCH + past.seed // GROUP_SIZE * GROUP_SPACING


def _openmetrics_lines(pasts: Iterable[SyntheticOutage]) -> Iterator[str]:
    """Yield the samples in OpenMetrics format, grouped by metric."""
    by_name: dict[str, list[tuple[Sample, int]]] = {}
    for past in pasts:
        for sample in past.samples():
            by_name.setdefault(label(sample[0], "__name__"), []).append((sample, server_start_time(past)))
    for name, samples in by_name.items():
        yield f"# TYPE {name} unknown"
        for (labels, at, value), begin in samples:
            inside = ",".join(f'{key}="{text}"' for key, text in labels if key != "__name__")
            yield f"{name}{{{inside}}} {value!r} {(begin + at) // MS / 1000:.3f}"
    yield "# EOF"


@contextmanager
def serve_backfilled(pasts: Iterable[SyntheticOutage], folder: Path) -> Iterator[str]:
    """Start a Prometheus that holds the samples of ``pasts`` and scrapes nothing, and yield its URL."""
    (folder / "past.om").write_text("\n".join(_openmetrics_lines(pasts)) + "\n", encoding="ascii")
    subprocess.run(
        ["promtool", "tsdb", "create-blocks-from", "--max-block-duration=9000h", "openmetrics", "past.om", "prometheus-data"],
        cwd=folder,
        check=True,
        capture_output=True,
    )
    with run_metric_server("prometheus", folder, [], every="1m", options=("--storage.tsdb.retention.time=100y",)) as url:
        asyncio.run(wait_until_server_ready("prometheus", url))
        yield url


class _ReplayApi:
    """A source API that fetches each selector once, and responds with the part inside each requested window."""

    resolution = MS

    def __init__(self, api: PrometheusApi, now: Callable[[], int], whole: SourceWindow) -> None:
        self._api, self._now, self._whole = api, now, whole
        self._known: dict[str, FetchResult] = {}

    async def fetch_info(self) -> ServerInfo | RequestFailure:
        return await self._api.fetch_info()

    async def now(self) -> int:
        return self._now() // MS * MS

    async def fetch_metric_names(self) -> tuple[str, ...]:
        return await self._api.fetch_metric_names()

    async def raw(self, selector: str, window: SourceWindow) -> FetchResult | RequestFailure:
        if selector not in self._known:
            answer = await self._api.raw(selector, self._whole)
            assert isinstance(answer, FetchResult), answer
            self._known[selector] = answer
        cut = (_inside(series, window) for series in self._known[selector].series)
        return FetchResult(series=tuple(series for series in cut if series.times))


def _inside(series: RawSeries, window: SourceWindow) -> RawSeries:
    part = slice(bisect_right(series.times, window.start), bisect_right(series.times, window.end))
    return RawSeries(series.labels, series.times[part], series.values[part])


def _forwarding_handler(client: httpx2.Client, url: str) -> Handler:
    """Return a handler that forwards requests to the real server while virtual time stands still."""

    async def handle(request: Request) -> HttpResponse:
        kind = {"Content-Type": request.headers.get("content-type", "")}
        answered = client.request(request.method, url + request.path, content=request.body, headers=kind)
        return HttpResponse(status=answered.status_code, body=answered.content)

    return handle


def replay_outage(past: SyntheticOutage, url: str, client: httpx2.Client) -> SourceOutput:
    """Return the output that the metric source would have produced during a run with this outage."""
    loop, witness = VirtualLoop(), SourceOutput()
    clock = LoopClock(loop)
    query = parse(QUERIES[past.shape][0])
    members = {past.label_value(member): member for member in MEMBERS}
    lag = Duration(max(300 * MS, past.longest + 50 * MS))
    described = ExternalMetrics(
        access=ServerAccess(url=url), every=Duration(past.every), lag=lag, member_label=past.member_label
    )

    async def main() -> None:
        server_client = make_server_client(_forwarding_handler(client, url))
        config = FetchConfig(
            server=url,
            external=described,
            members=members,
            selectors=build_selectors([query], label=past.member_label, members=members),
            metrics=tuple(query.metric_names),
            past=required_history_ns(query),
        )
        whole = SourceWindow(
            start=server_start_time(past) - GROUP_SPACING // 4, end=server_start_time(past) + GROUP_SPACING // 2
        )
        real = PrometheusApi(ServerSession(server_client, clock), flavour="prometheus")
        api = _ReplayApi(real, lambda: server_start_time(past) + loop.monotonic_ns(), whole)
        source = ExternalSource(api, config, clock=clock, on_round=witness.on_round, on_event=witness.notes.append)
        async with server_client.client, asyncio.TaskGroup() as group:
            task = group.create_task(source.run())
            await asyncio.sleep((past.ended + described.sample_lag.ns) / SECOND)
            source.stop()
            await task

    run_virtually(loop, main(), longest=GROUP_SPACING / SECOND)
    return witness
