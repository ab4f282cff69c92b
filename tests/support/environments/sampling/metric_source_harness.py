"""Shared by the metric server tests: a system scraped in virtual time, and helpers that connect a source to a fake."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx2

from meshkit_chaos.environments.network.loopback_server import Handler, Request
from meshkit_chaos.environments.sampling.servers.interface import SourceApi
from meshkit_chaos.environments.sampling.servers.poller import ExternalSource, FetchConfig
from meshkit_chaos.environments.sampling.servers.prometheus import PrometheusApi
from meshkit_chaos.environments.sampling.servers.requests import ServerClient, ServerSession, SourceSecrets
from meshkit_chaos.environments.sampling.servers.selectors import build_selectors
from meshkit_chaos.scenario.environment.settings import ExternalMetrics, ServerAccess
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import make_labels, parse
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round, TimedSamples
from tests.support.environments.sampling.fake_prometheus import FakePrometheus
from tests.support.environments.sampling.virtual_time import VirtualLoop, run_virtually

SECOND = 10**9
MS = 10**6


@dataclass(frozen=True, slots=True)
class LoopClock:
    """A clock that follows the virtual loop, with a wall time that starts well after the Unix epoch."""

    loop: VirtualLoop

    def monotonic_ns(self) -> int:
        return self.loop.monotonic_ns()

    def wall_ns(self) -> int:
        return self.loop.monotonic_ns() + 1_767_225_600 * SECOND


def make_mock_transport(handler: Handler) -> httpx2.MockTransport:
    """Return a transport that passes requests to the handler without a socket, so that time can be virtual."""

    async def handle(request: httpx2.Request) -> httpx2.Response:
        answer = await handler(
            Request(
                method=request.method,
                path=request.url.path,
                query=dict(request.url.params),
                headers={name.lower(): value for name, value in request.headers.items()},
                body=await request.aread(),
            )
        )
        body = answer.body if answer.cut is None else answer.body[: answer.cut]
        return httpx2.Response(answer.status, content=body, headers=dict(answer.headers))

    return httpx2.MockTransport(handle)


def make_server_client(handler: Handler, *, headers: Mapping[str, str] | None = None, timeout_s: float = 5) -> ServerClient:
    """Return a ``ServerClient`` whose requests go directly to ``handler``."""
    client = httpx2.AsyncClient(transport=make_mock_transport(handler), headers=headers, follow_redirects=False, timeout=None)
    return ServerClient(
        url="http://prom", client=client, secrets=SourceSecrets(folder=Path(), variables={}), timeout_s=timeout_s
    )


def make_external_metrics(**changes: Any) -> ExternalMetrics:
    """Return default ``ExternalMetrics`` settings with ``changes`` applied."""
    return ExternalMetrics(
        **{"access": ServerAccess(url="http://prom"), "every": Duration(SECOND), "lag": Duration(300 * MS), **changes}
    )


@dataclass(slots=True)
class SourceOutput:
    """The rounds, samples and events that a metric source produced."""

    recorder: Recorder = field(default_factory=Recorder)
    rounds: list[Round] = field(default_factory=list)
    samples: list[Mapping[str, TimedSamples]] = field(default_factory=list)
    notes: list[ev.AnyEvent] = field(default_factory=list)

    def on_round(self, round_: Round, samples: Mapping[str, TimedSamples]) -> None:
        self.recorder.add_timed(round_, samples)
        self.rounds.append(round_)
        self.samples.append(samples)

    def problems(self) -> str:
        return "\n".join(note.message for note in self.notes if isinstance(note, ev.ProblemNoted))

    def noted(self, kind: type) -> list[Any]:
        return [note for note in self.notes if isinstance(note, kind)]


class ScrapedMesh:
    """Members that a fake server scrapes every second, each at its own phase in ms.

    ``down`` maps a member to the start and end of its downtime in ns. The metric ``leads`` is 1 for the first member and 0 for
    the others.
    """

    def __init__(self, loop: VirtualLoop, *, phases: Mapping[str, int], visible_after: int = 50 * MS, **fake: Any) -> None:
        self.loop, self.phases, self.visible_after = loop, phases, visible_after
        self.server = FakePrometheus(LoopClock(loop), **fake)
        self.down: dict[str, tuple[int, int]] = {}
        self.gone: dict[str, tuple[int, int]] = {}

    async def scrape_for(self, seconds: int) -> None:
        await asyncio.gather(*(self._scrape(member, phase, seconds) for member, phase in self.phases.items()))

    async def _scrape(self, member: str, phase: int, seconds: int) -> None:
        for number in range(seconds):
            due = number * SECOND + phase * MS
            await asyncio.sleep(max(0, due - self.loop.monotonic_ns()) / SECOND)
            up = not self._within(self.down.get(member), due)
            at = self.server.now()
            await asyncio.sleep(self.visible_after / SECOND)
            if self._within(self.gone.get(member), due):
                continue
            self.server.add(make_labels("up", {"instance": member}), at, float(up))
            self.server.add(make_labels("scrape_duration_seconds", {"instance": member}), at, 0.005)
            if up:
                self.server.add(make_labels("leads", {"instance": member}), at, float(member == next(iter(self.phases))))

    def _within(self, span: tuple[int, int] | None, at: int) -> bool:
        return span is not None and span[0] <= at < span[1]


def run_source(
    loop: VirtualLoop,
    mesh: ScrapedMesh,
    *,
    seconds: int,
    api: SourceApi | None = None,
    handler: Handler | None = None,
    query: str = "sum(leads)",
    described: ExternalMetrics | None = None,
    members: tuple[str, ...] = (),
    meanwhile: Any = None,
) -> SourceOutput:
    """Run an external metric source against ``mesh`` for ``seconds`` of virtual time, and return its output."""
    witness = SourceOutput()
    described = described or make_external_metrics()
    known = {member: member for member in members or mesh.phases}

    async def main() -> None:
        clock = LoopClock(loop)
        server_client = make_server_client(handler or mesh.server.handle)
        queries = [parse(query)]
        config = FetchConfig(
            server="http://prom",
            external=described,
            members=known,
            selectors=build_selectors(queries, label="instance", members=known),
            read=queries[0].selectors,
            metrics=tuple(name for one in queries for name in one.metric_names),
        )
        chosen = api or PrometheusApi(ServerSession(server_client, clock), flavour=described.flavour)
        source = ExternalSource(chosen, config, clock=clock, on_round=witness.on_round, on_event=witness.notes.append)
        async with server_client.client, asyncio.TaskGroup() as group:
            group.create_task(mesh.scrape_for(seconds + 1))
            task = group.create_task(source.run())
            if meanwhile is not None:
                group.create_task(meanwhile())
            await asyncio.sleep(seconds)
            source.stop()
            await task

    run_virtually(loop, main())
    return witness
