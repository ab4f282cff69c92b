"""Tests reading metrics through Grafana's proxy and query API, and detecting samples that Grafana altered."""

import asyncio
import json

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.environments.network.loopback_server import Request
from meshkit_chaos.environments.sampling.servers.grafana import (
    GrafanaProxy,
    GrafanaQuery,
    UnusableResponse,
    create_grafana_api,
    parse_frames,
)
from meshkit_chaos.environments.sampling.servers.interface import SourceWindow
from meshkit_chaos.environments.sampling.servers.requests import ServerSession
from meshkit_chaos.scenario.environment.settings import GrafanaSettings
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.sampling.fake_grafana import FakeGrafana
from tests.support.environments.sampling.fake_prometheus import FakePrometheus
from tests.support.environments.sampling.grafana_access import SOURCES, TOKEN, with_token
from tests.support.environments.sampling.metric_source_harness import (
    MS,
    SECOND,
    LoopClock,
    ScrapedMesh,
    SourceOutput,
    make_external_metrics,
    make_server_client,
    run_source,
)
from tests.support.environments.sampling.virtual_time import VirtualLoop

PHASES = {"a": 100, "b": 350, "c": 600}


def run_source_via_grafana(
    details: GrafanaSettings, *, token: str = TOKEN, seconds: int = 10, ahead_s: float = 0, **fake: object
) -> tuple[SourceOutput, FakeGrafana]:
    """Run a metric source through a fake Grafana, and return its output and the fake."""
    loop = VirtualLoop()
    clock = LoopClock(loop)
    mesh = ScrapedMesh(loop, phases=PHASES, ahead=round(ahead_s * SECOND))
    grafana = FakeGrafana(upstream=mesh.server.handle, clock=clock, token=TOKEN, datasources=SOURCES, **fake)  # type: ignore[arg-type]  # each test passes its own fields
    described = make_external_metrics(grafana=details)
    server_client = make_server_client(with_token(grafana.handle, token))
    seen = run_source(
        loop, mesh, seconds=seconds, api=create_grafana_api(ServerSession(server_client, clock), described), described=described
    )
    assert not grafana.wrong
    return seen, grafana


@pytest.mark.parametrize("via", ["proxy", "query"])
@pytest.mark.parametrize("named", [{"uid": "abc"}, {"name": "Prometheus"}])
def test_proxy_and_query_api_return_raw_samples(via: str, named: dict[str, str]) -> None:
    """The proxy and the query API both give rounds with the true scrape times, whether the data source is
    given by uid or name.
    """
    seen, _ = run_source_via_grafana(GrafanaSettings(via=via, **named))  # type: ignore[arg-type]  # the two valid values
    assert len(seen.rounds) >= 5
    for round_, samples in zip(seen.rounds, seen.samples, strict=True):
        assert not round_.failed
        assert not round_.doubt
        scraped = [time for timed in samples.values() for labels, time, _ in timed.samples if ("__name__", "up") in labels]
        assert scraped
        assert all(round_.start <= at <= round_.end for at in scraped)
    (described,) = seen.noted(ev.SourceDescribed)
    assert (described.version, described.range_boundaries) == ("2.42.0", "closed")


def test_proxy_measures_prometheus_clock_and_query_api_grafana_clock(golden) -> None:
    """A query specifies its own time, so the query API reveals only Grafana's clock. This limitation is reported."""
    exact, _ = run_source_via_grafana(GrafanaSettings(uid="abc"), ahead_s=30)
    coarse, _ = run_source_via_grafana(GrafanaSettings(uid="abc", via="query"))
    assert abs(exact.noted(ev.SourceDescribed)[0].offset - 30 * SECOND) < 2 * MS
    assert coarse.problems() == golden
    wide = [round_.tick - round_.start for round_ in coarse.rounds]
    assert min(wide) > 500 * MS


@pytest.mark.parametrize("step_ms", [1000, 15_000])
def test_samples_aligned_to_steps_are_rejected(step_ms: int, golden) -> None:
    """Samples that Grafana aligned to a grid are not the scraped ones, so they give no usable round."""
    seen, _ = run_source_via_grafana(GrafanaSettings(uid="abc", via="query"), align_step_ms=step_ms, seconds=20)
    assert not [round_ for round_ in seen.rounds if not round_.failed]
    if step_ms == 1000:
        assert seen.problems() == golden
        assert not seen.rounds


def test_frame_notice_makes_rounds_doubtful() -> None:
    """A Prometheus warning arrives as a notice on the frame, and still makes the rounds unknown."""
    seen, _ = run_source_via_grafana(
        GrafanaSettings(uid="abc", via="query"), notices=({"severity": "warning", "text": "results truncated"},)
    )
    assert seen.rounds
    assert all("results truncated" in round_.doubt for round_ in seen.rounds)


@pytest.mark.parametrize(
    ("details", "token", "said"),
    [
        (GrafanaSettings(uid="abc"), "wrong", "Unauthorized"),
        (GrafanaSettings(uid="nope"), TOKEN, "the data source 'nope': responded with status 404: Data source not found"),
        (GrafanaSettings(name="nope"), TOKEN, "the data source 'nope'"),
        (GrafanaSettings(uid="pg"), TOKEN, "is of type 'postgres'; expected Prometheus"),
    ],
)
def test_unusable_data_source_reports_the_reason(details: GrafanaSettings, token: str, said: str) -> None:
    """A wrong token, an unknown data source or one of the wrong type gives a reason and no rounds."""
    seen, _ = run_source_via_grafana(details, token=token, seconds=3)
    assert seen.rounds == []
    assert said in seen.problems()


WINDOW = SourceWindow(start=0, end=100 * SECOND)
EXPRESSION = "up[100s]"


def make_query_response(*, fields: list[dict[str, object]] | None = None, values: object = None, **meta: object) -> bytes:
    frame = {
        "schema": {
            "meta": {"executedQueryString": f"Expr: {EXPRESSION}\nStep: 1s", "custom": {"resultType": "matrix"}, **meta},
            "fields": fields
            or [{"name": "Time", "type": "time"}, {"name": "up", "type": "number", "labels": {"instance": "a"}}],
        },
        "data": {"values": values if values is not None else [[1234, 2234, 3235], [1, 0, 1]]},
    }
    return json.dumps({"results": {"A": {"status": 200, "frames": [frame]}}}).encode()


def test_a_frame_is_read_column_by_column() -> None:
    """Times are in ms, the metric name comes from the field name, and labels are sorted."""
    (series,) = parse_frames(make_query_response(), expression=EXPRESSION, window=WINDOW).series
    assert series.labels == (("__name__", "up"), ("instance", "a"))
    assert series.times == (1234 * MS, 2234 * MS, 3235 * MS)
    assert series.values == (1, 0, 1)


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b"{}", "not from the query API"),
        (b'{"results": {"B": {}}}', "no result 'A'"),
        (b'{"results": {"A": {"status": 500, "error": "boom"}}}', "boom"),
        (make_query_response()[:-30], "truncated"),
        (make_query_response(executedQueryString="Expr: up[200s]\nStep: 1s"), "ran a different query"),
        (make_query_response(custom={"resultType": "vector"}), "a vector instead of raw"),
        (make_query_response(values=[[1000, 2000, 3000], [1, 0, 1]]), "to steps of 1s"),
        (make_query_response(values=[[1234, 2234], [1, None]]), "has gaps"),
        (make_query_response(values=[[1234, 1234], [1, 1]]), "do not increase"),
        (make_query_response(values=[[1234], [1, 1]]), "2 values for 1 timestamps"),
        (make_query_response(values=[[1234]]), "not a time series"),
        (make_query_response(fields=[{"name": "a", "type": "string"}, {"name": "b", "type": "number"}]), "not a time series"),
    ],
)
def test_response_that_is_not_raw_series_is_rejected(data: bytes, said: str) -> None:
    """Only the requested samples, exactly as they were scraped, count as evidence."""
    with pytest.raises(UnusableResponse, match=said):
        parse_frames(data, expression=EXPRESSION, window=WINDOW)


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        (Request(method="POST", path="/api/ds/query", query={}, headers={}, body=b"nonsense"), 400),
        (Request(method="POST", path="/api/ds/query", query={}, headers={}, body=b'{"queries": []}'), 400),
        (Request(method="POST", path="/api/annotations", query={}, headers={}, body=b'{"time": 1}'), 400),
        (Request(method="PATCH", path="/api/annotations/7", query={}, headers={}, body=b"{}"), 404),
        (
            Request(
                method="POST", path="/api/datasources/proxy/uid/abc/api/v1/admin/tsdb/snapshot", query={}, headers={}, body=b""
            ),
            403,
        ),
    ],
)
def test_fake_rejects_requests_that_grafana_rejects(request_: Request, status: int) -> None:
    """The fake checks requests against the documented API."""
    clock = ManualClock()
    grafana = FakeGrafana(upstream=FakePrometheus(clock).handle, clock=clock, token=TOKEN, datasources=SOURCES)
    assert asyncio.run(with_token(grafana.handle)(request_)).status == status


def test_via_setting_selects_proxy_or_query_api() -> None:
    """``via`` selects the API class. Settings without Grafana are a programming error."""
    exchange = ServerSession(make_server_client(FakePrometheus(ManualClock()).handle), ManualClock())
    assert isinstance(create_grafana_api(exchange, make_external_metrics(grafana=GrafanaSettings(uid="a"))), GrafanaProxy)
    assert isinstance(
        create_grafana_api(exchange, make_external_metrics(grafana=GrafanaSettings(uid="a", via="query"))), GrafanaQuery
    )
    with pytest.raises(ValueError, match="not a Grafana"):
        create_grafana_api(exchange, make_external_metrics())
