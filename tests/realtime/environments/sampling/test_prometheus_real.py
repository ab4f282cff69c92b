"""Tests the metric source against Debian's Prometheus and VictoriaMetrics, directly and through the fake Grafana."""

import asyncio
from collections import Counter
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import httpx2
import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.network.loopback_server import serve_on_loopback
from meshkit_chaos.environments.sampling.servers.connection import ServerConnection
from meshkit_chaos.scenario.environment.settings import ExternalMetrics, GrafanaSettings, SecretRef, ServerAccess
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import evaluate, parse, to_single_number
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.samples import TimedSamples
from tests.support.environments.sampling.fake_grafana import Datasource, FakeGrafana, forward_to
from tests.support.environments.sampling.metric_servers import (
    HOW_TO_INSTALL,
    Kind,
    is_installed,
    run_metric_server,
    serve_members,
    wait_until_server_ready,
)
from tests.support.environments.sampling.metric_source_harness import SourceOutput

MS = 10**6
QUERY = parse("sum(leads)")
FLAVOURS: dict[Kind, Any] = {"prometheus": "prometheus", "victoria-metrics": "victoriametrics"}
TOKEN = "glsa_real-enough"


async def run_against_real_server(
    kind: Kind, folder: Path, *, seconds: float, every: str, lag_ms: int, grafana: GrafanaSettings | None = None
) -> tuple[SourceOutput, list[tuple[int, int]], FakeGrafana | None]:
    """Run a source while member 0 stops leading and member 2 goes down halfway through.

    Return the source's output, the member and time of each scrape that was served, and the fake Grafana if there is one.
    """
    clock, witness = SystemClock(), SourceOutput()
    lost: list[int] = []
    served: list[tuple[int, int]] = []
    everybody = asyncio.Event()

    def page(number: int) -> str | None:
        served.append((number, clock.monotonic_ns()))
        if len({asked for asked, _ in served}) == 3:
            everybody.set()
        if number == 2 and lost:
            return None
        return f"leads {int(number == 0 and not lost)}\n"

    fake = None
    async with serve_members(page) as targets, AsyncExitStack() as stack:
        url = stack.enter_context(run_metric_server(kind, folder, targets, every=every))
        await wait_until_server_ready(kind, url)
        if grafana is not None:
            client = await stack.enter_async_context(httpx2.AsyncClient(trust_env=False))
            fake = FakeGrafana(
                upstream=forward_to(url, client), clock=clock, token=TOKEN, datasources=(Datasource(uid="p", name="P"),)
            )
            url = await stack.enter_async_context(serve_on_loopback(fake.handle))
        external = ExternalMetrics(
            access=ServerAccess(url=url, bearer=SecretRef(env="TOKEN")),
            every=Duration.parse(every),
            lag=Duration(lag_ms * MS),
            flavour=FLAVOURS[kind],
            grafana=grafana,
        )
        connection = ServerConnection(
            external=external,
            label_values={f"m{number}": target for number, target in enumerate(targets)},
            folder=folder,
            clock=clock,
            secrets_from={"TOKEN": TOKEN},
        )
        await everybody.wait()  # a server takes seconds to discover its targets
        await asyncio.sleep(Duration.parse(every).seconds * 2)
        async with connection.open([QUERY], on_round=witness.on_round, on_event=witness.notes.append) as source:
            task = asyncio.create_task(source.run())
            await asyncio.sleep(seconds / 2)
            lost.append(clock.monotonic_ns())
            await asyncio.sleep(seconds / 2)
            source.stop()
            await task
    return witness, served, fake


def assert_rounds_match_scrapes(witness: SourceOutput, served: list[tuple[int, int]], *, least: int) -> None:
    """Assert that rounds are complete, match the real scrape times, and show the loss of the leader and of a member."""
    scrape_counts = Counter[int]()
    for round_, samples in zip(witness.rounds, witness.samples, strict=True):
        assert not round_.doubt
        error = round_.end - round_.tick
        for number in range(3):
            for up in [
                time
                for labels, time, _ in samples.get(f"m{number}", TimedSamples((), 0)).samples
                if ("__name__", "up") in labels
            ]:
                near = min((at for who, at in served if who == number), key=lambda at: abs(at - up))
                assert -error <= near - up <= error + 50 * MS, "a member was asked when its sample says so"
                scrape_counts[number] += 1
    assert min(scrape_counts[number] for number in range(3)) >= least, witness.problems()
    values = [to_single_number(evaluate(QUERY, witness.recorder, round_.tick), text=QUERY.text) for round_ in witness.rounds]
    assert values[0] == 1, values
    assert values[-1] == 0, values
    assert {"m2": "its scrape failed (up is not 1)"} in [round_.failed for round_ in witness.rounds[-3:]]
    assert not witness.rounds[0].failed


@pytest.mark.parametrize(
    ("kind", "every", "lag_ms"), [("prometheus", "250ms", 150), ("prometheus", "1s", 300), ("victoria-metrics", "1s", 2500)]
)
def test_a_real_server_gives_true_rounds(kind: Kind, every: str, lag_ms: int, tmp_path: Path) -> None:
    """The server's scrapes become rounds at the times at which the members were really scraped."""
    if not is_installed(kind):
        pytest.skip(f"{kind} is not installed: {HOW_TO_INSTALL}")
    seconds = (6 if every == "250ms" else 9) + 3 * lag_ms / 1000  # the last rounds need their lag
    witness, served, _ = asyncio.run(run_against_real_server(kind, tmp_path, seconds=seconds, every=every, lag_ms=lag_ms))
    assert_rounds_match_scrapes(witness, served, least=10 if every == "250ms" else 4)
    (described,) = witness.noted(ev.SourceDescribed)
    assert abs(described.offset) < 200 * MS
    if kind == "prometheus":
        assert described.version.startswith("2.")
        assert described.range_boundaries == "closed"
        assert described.error < 200 * MS
    else:
        assert described.range_boundaries == "left-open"


@pytest.mark.parametrize("via", ["proxy", "query"])
def test_grafana_in_front_of_a_real_prometheus(via: str, tmp_path: Path) -> None:
    """The real server's samples are the same through the fake Grafana, and every request follows the documented API."""
    if not is_installed("prometheus"):
        pytest.skip(f"prometheus is not installed: {HOW_TO_INSTALL}")
    details = GrafanaSettings(name="P", via=via)  # type: ignore[arg-type]  # the two valid values
    witness, served, fake = asyncio.run(
        run_against_real_server("prometheus", tmp_path, seconds=6, every="250ms", lag_ms=150, grafana=details)
    )
    assert_rounds_match_scrapes(witness, served, least=8)
    assert fake is not None
    assert not fake.wrong
