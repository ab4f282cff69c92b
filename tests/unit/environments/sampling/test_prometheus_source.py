"""Tests in virtual time that the external metric source builds rounds from a server that scrapes the members."""

import asyncio
from itertools import pairwise

import pytest

from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import NoData, evaluate, make_labels, parse, to_single_number
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.sampling.fake_prometheus import FakePrometheus
from tests.support.environments.sampling.metric_source_harness import MS, SECOND, ScrapedMesh, make_external_metrics, run_source
from tests.support.environments.sampling.virtual_time import VirtualLoop

PHASES = {"a": 100, "b": 350, "c": 600}
QUERY = parse("sum(leads)")


@pytest.fixture
def loop() -> VirtualLoop:
    return VirtualLoop()


def test_each_scrape_makes_a_round_at_its_true_time(loop: VirtualLoop) -> None:
    """For any scrape phases, a round contains the new samples and starts at the oldest value in use."""
    mesh = ScrapedMesh(loop, phases=PHASES)
    seen = run_source(loop, mesh, seconds=10)
    assert len(seen.rounds) >= 6
    assert not mesh.server.wrong
    for round_, samples in zip(seen.rounds, seen.samples, strict=True):
        assert not round_.failed
        assert not round_.doubt
        up = [
            (member, time)
            for member, timed in samples.items()
            for labels, time, _ in timed.samples
            if ("__name__", "up") in labels
        ]
        assert up
        for member, time in up:
            assert abs(time % SECOND - PHASES[member] * MS) < 3 * MS
        assert round_.start <= min(time for _, time in up) <= round_.tick <= round_.end
        assert round_.tick - round_.start < 1.01 * SECOND
        assert to_single_number(evaluate(QUERY, seen.recorder, round_.tick), text=QUERY.text) == 1


@pytest.mark.parametrize("ahead_s", [-90, -0.3, 0, 0.3, 3600])
def test_trap_24_server_clock_offset_does_not_move_rounds(loop: VirtualLoop, ahead_s: float) -> None:
    """A server with a wrong clock gives the same rounds. An offset of more than a second is reported."""
    mesh = ScrapedMesh(loop, phases=PHASES, ahead=round(ahead_s * SECOND))
    seen = run_source(loop, mesh, seconds=6)
    assert seen.rounds
    for round_ in seen.rounds:
        assert min(abs(round_.tick % SECOND - phase * MS) for phase in PHASES.values()) < 10 * MS
    (described,) = seen.noted(ev.SourceDescribed)
    assert abs(described.offset - ahead_s * SECOND) <= described.error + MS
    assert ("its clock is" in seen.problems()) is (abs(ahead_s) > 1)


def test_failed_scrape_fails_the_member_and_ends_its_series(loop: VirtualLoop) -> None:
    """While ``up`` is 0, the member is failed and its series end immediately, not five minutes later."""
    mesh = ScrapedMesh(loop, phases=PHASES)
    mesh.down["a"] = (4 * SECOND, 7 * SECOND)
    seen = run_source(loop, mesh, seconds=12)
    failed = [round_ for round_ in seen.rounds if round_.failed]
    assert {tuple(round_.failed.items()) for round_ in failed} == {(("a", "its scrape failed (up is not 1)"),)}
    assert failed[-1].tick - failed[0].tick == pytest.approx(2.5 * SECOND, abs=10 * MS), "until it is scraped again"
    for round_ in failed:
        assert to_single_number(evaluate(QUERY, seen.recorder, round_.tick), text=QUERY.text) == 0
    assert seen.rounds[-1].failed == {}


def test_a_member_without_samples_is_failed(loop: VirtualLoop) -> None:
    """A target that the server no longer lists is treated like one that does not respond."""
    mesh = ScrapedMesh(loop, phases=PHASES)
    mesh.gone["b"] = (4 * SECOND, 60 * SECOND)
    seen = run_source(loop, mesh, seconds=8)
    assert [round_.failed for round_ in seen.rounds][-1] == {"b": "the metrics source has no sample of it in this interval"}


def test_member_first_scraped_mid_run_joins_later_rounds(loop: VirtualLoop) -> None:
    """If a member is first scraped in the middle of a run, later rounds adapt to its phase and have no failures."""
    mesh = ScrapedMesh(loop, phases={"a": 100, "b": 350, "c": 930})
    mesh.gone["c"] = (0, 6 * SECOND)
    seen = run_source(loop, mesh, seconds=14)
    late = [round_ for round_ in seen.rounds if round_.tick > 8 * SECOND]
    assert len(late) >= 4
    assert not any(round_.failed or round_.doubt for round_ in late)
    assert all("c" in round_.failed for round_ in seen.rounds if round_.tick < 6 * SECOND)


def test_other_meshes_on_the_same_server_are_left_out(loop: VirtualLoop) -> None:
    """Metrics that members export are read only from members, and other exporters of them are not reported as a problem."""
    mesh = ScrapedMesh(loop, phases={**PHASES, "elsewhere": 800})
    seen = run_source(loop, mesh, seconds=6, members=tuple(PHASES), query="count(leads)")
    assert seen.rounds
    query = parse("count(leads)")
    assert {to_single_number(evaluate(query, seen.recorder, round_.tick), text="") for round_ in seen.rounds} == {3.0}
    assert not seen.problems(), "others on a shared server are no problem"


def test_series_that_no_member_exports_is_read_until_it_ends(loop: VirtualLoop) -> None:
    """A series from a recording rule or another exporter belongs to no member, and is available until its samples end."""
    mesh = ScrapedMesh(loop, phases=PHASES)

    async def rule() -> None:
        for number in range(6):
            mesh.server.add(make_labels("job:leads:sum", {"job": "mesh"}), mesh.server.now(), 1.0 + number)
            await asyncio.sleep(1)

    seen = run_source(loop, mesh, seconds=12, query="job:leads:sum", meanwhile=rule)
    values = [to_single_number(evaluate(parse("job:leads:sum"), seen.recorder, round_.tick), text="") for round_ in seen.rounds]
    assert isinstance(values[1], float)
    assert isinstance(values[-1], NoData)


def test_a_warning_makes_its_rounds_unknown_and_is_quoted(loop: VirtualLoop, golden) -> None:
    """A 200 response with warnings is no evidence, so its rounds carry the warning regardless of their values."""
    mesh = ScrapedMesh(loop, phases=PHASES)

    async def later() -> None:
        await asyncio.sleep(4)
        mesh.server.say["warnings"] = ["No StoreAPIs matched for this query"]
        await asyncio.sleep(3)
        mesh.server.say.clear()

    seen = run_source(loop, mesh, seconds=12, meanwhile=later)
    doubtful = [round_ for round_ in seen.rounds if round_.doubt]
    assert 2 * SECOND < doubtful[-1].tick - doubtful[0].tick < 4 * SECOND
    assert all("No StoreAPIs matched for this query" in round_.doubt for round_ in doubtful)
    assert not seen.rounds[-1].doubt
    assert seen.problems() == golden


@pytest.mark.parametrize(
    ("said", "quoted"),
    [
        ({"warnings": ["results truncated due to limit"]}, "results truncated due to limit"),
        ({"isPartial": True}, "the response is partial (isPartial)"),
    ],
)
def test_truncated_or_partial_response_makes_rounds_unknown(loop: VirtualLoop, said: dict[str, object], quoted: str) -> None:
    """Every round from a truncated or partial response is marked as doubtful."""
    mesh = ScrapedMesh(loop, phases=PHASES)
    mesh.server.say |= said
    seen = run_source(loop, mesh, seconds=6)
    assert seen.rounds
    assert all(quoted in round_.doubt for round_ in seen.rounds)


def test_infos_are_reported_without_making_rounds_doubtful(loop: VirtualLoop, golden) -> None:
    """An informational note about a metric name is reported, but does not affect the data."""
    mesh = ScrapedMesh(loop, phases=PHASES)
    mesh.server.say["infos"] = ["metric might not be a counter"]
    seen = run_source(loop, mesh, seconds=5)
    assert not any(round_.doubt for round_ in seen.rounds)
    assert seen.problems() == golden


def test_samples_are_fetched_after_rate_limiting_ends(loop: VirtualLoop, golden) -> None:
    """The source waits for ``Retry-After``, and then fetches the missed rounds without losing any."""
    mesh = ScrapedMesh(loop, phases=PHASES)

    async def later() -> None:
        await asyncio.sleep(4)
        mesh.server.refuse = [
            HttpResponse.from_json({"status": "error", "error": "too many requests"}, status=429, Retry_After="3")
        ]

    seen = run_source(loop, mesh, seconds=12, meanwhile=later)
    ticks = [round_.tick for round_ in seen.rounds]
    assert all(later - earlier < 1.1 * SECOND for earlier, later in pairwise(ticks))
    assert seen.problems() == golden
    request_count = len(mesh.server.asked)
    assert request_count < 70, "it was left alone for three seconds"


def test_final_fetch_is_skipped_during_retry_after(loop: VirtualLoop) -> None:
    """After one batch of requests is rate limited, no further request is sent, not even the final fetch."""
    mesh = ScrapedMesh(loop, phases=PHASES)
    request_times: list[int] = []

    async def handle(request: Request) -> HttpResponse:
        request_times.append(loop.monotonic_ns())
        if loop.monotonic_ns() < 3 * SECOND:
            return await mesh.server.handle(request)
        return HttpResponse.from_json({"status": "error", "error": "quota"}, status=429, Retry_After="60")

    run_source(loop, mesh, seconds=8, handler=handle)
    assert len({at for at in request_times if at >= 3 * SECOND}) == 1


@pytest.mark.parametrize(("status", "works"), [(403, True), (404, True), (401, False)])
def test_forbidden_build_info_gives_an_unknown_version(loop: VirtualLoop, status: int, works: bool) -> None:
    """A gateway that serves only queries is sufficient, but a 401 response means that nothing can be read."""
    mesh = ScrapedMesh(loop, phases=PHASES)

    async def handle(request: Request) -> HttpResponse:
        if "buildinfo" in request.path:
            return HttpResponse.from_json({"error": "no"}, status=status)
        return await mesh.server.handle(request)

    seen = run_source(loop, mesh, seconds=6, handler=handle)
    assert bool(seen.rounds) is works
    assert [described.version for described in seen.noted(ev.SourceDescribed)] == ["unknown"] * works


def test_truncated_response_body_gives_no_round(loop: VirtualLoop) -> None:
    """No part of a truncated body is used."""
    mesh = ScrapedMesh(loop, phases=PHASES)

    async def later() -> None:
        await asyncio.sleep(3)
        mesh.server.cut = 90

    seen = run_source(loop, mesh, seconds=8, meanwhile=later)
    assert all(round_.tick < 3 * SECOND for round_ in seen.rounds)
    assert "truncated" in seen.problems()


def test_missing_metric_is_reported_with_similar_names(loop: VirtualLoop) -> None:
    """An empty result is reported together with similar metric names that the server has."""
    mesh = ScrapedMesh(loop, phases=PHASES)
    seen = run_source(loop, mesh, seconds=6, query="sum(leds)")
    assert [(missing.metric, missing.near) for missing in seen.noted(ev.MetricMissing)] == [("leds", ("leads",))]
    value = to_single_number(evaluate(parse("sum(leds)"), seen.recorder, seen.rounds[-1].tick), text="sum(leds)")
    assert isinstance(value, NoData)


@pytest.mark.parametrize(
    ("query", "blamed"),
    [
        ('sum(leads{job="etcd"})', 'job="etcd"'),
        ('sum(leads{instance=~".*:2379"})', 'instance=~".*:2379"'),
        ('sum(leads) + sum(leads{instance="a", zone="$zone"})', 'zone="$zone"'),
        ('sum(leads{instance="a"})', ""),
    ],
)
def test_matcher_that_excludes_all_members_is_named(loop: VirtualLoop, query: str, blamed: str) -> None:
    """If the server returns nothing for a selector, the record names the matcher that excluded the members' series."""
    missing = run_source(loop, ScrapedMesh(loop, phases=PHASES), seconds=6, query=query).noted(ev.MetricMissing)
    assert [f"matches {blamed}" in one.matcher for one in missing] == ([True] if blamed else [])


def test_samples_that_come_after_the_lag_make_the_next_round_doubtful(loop: VirtualLoop) -> None:
    """A real lag that is longer than the configured one is detected, and can never produce a pass."""
    mesh = ScrapedMesh(loop, phases=PHASES, visible_after=900 * MS)
    seen = run_source(loop, mesh, seconds=8, described=make_external_metrics(lag=Duration(100 * MS)))
    assert any("raise `lag`" in round_.doubt for round_ in seen.rounds)
    assert all(round_.doubt or round_.failed for round_ in seen.rounds)


def test_wrong_configured_scrape_interval_is_reported(loop: VirtualLoop, golden) -> None:
    """With scrapes every second and a configured interval of 250 ms, most rounds are empty and the reason is reported."""
    mesh = ScrapedMesh(loop, phases=PHASES)
    seen = run_source(loop, mesh, seconds=6, described=make_external_metrics(every=Duration(250 * MS)))
    assert seen.problems() == golden
    assert sum(bool(round_.failed) for round_ in seen.rounds) > len(seen.rounds) / 2


def test_trap_24_clock_step_widens_every_later_round(loop: VirtualLoop, golden) -> None:
    """After the server's clock steps, times are known only to within the size of the step."""
    mesh = ScrapedMesh(loop, phases=PHASES)

    async def later() -> None:
        await asyncio.sleep(5)
        mesh.server._ahead = 400 * MS

    seen = run_source(loop, mesh, seconds=10, meanwhile=later)
    before, after = seen.rounds[1], seen.rounds[-1]
    assert before.end - before.tick < 50 * MS
    assert after.end - after.tick >= 390 * MS
    assert seen.problems() == golden


def test_unavailable_server_gives_a_reason_and_no_rounds(loop: VirtualLoop) -> None:
    """A server that always responds with 503 gives no rounds, and its error is recorded."""
    mesh = ScrapedMesh(loop, phases=PHASES)

    async def refusing(request: Request) -> HttpResponse:
        return HttpResponse.from_json({"status": "error", "error": "nobody home"}, status=503)

    seen = run_source(loop, mesh, seconds=5, handler=refusing)
    assert seen.rounds == []
    assert "nobody home" in seen.problems()


@pytest.mark.parametrize(
    ("version", "boundaries"), [("2.42.0+ds", "closed"), ("3.1.0", "left-open"), ("v3.0.0-rc.1", "left-open")]
)
def test_the_version_decides_the_range_boundaries(loop: VirtualLoop, version: str, boundaries: str) -> None:
    """Prometheus 2 includes the start of a range and Prometheus 3 does not. The record states which applies."""
    mesh = ScrapedMesh(loop, phases=PHASES, build={"version": version})
    (described,) = run_source(loop, mesh, seconds=3).noted(ev.SourceDescribed)
    assert (described.version, described.range_boundaries) == (version, boundaries)


def test_mimir_server_is_reported_as_a_different_flavour(loop: VirtualLoop) -> None:
    """A flavour that differs from the configured one is reported, because it behaves differently."""
    mesh = ScrapedMesh(loop, phases=PHASES, build={"application": "Grafana Mimir", "version": "2.14.0"})
    seen = run_source(loop, mesh, seconds=3)
    assert "set `flavour: mimir" in seen.problems()


def test_fake_prometheus_rejects_invalid_requests(loop: VirtualLoop) -> None:
    """The fake rejects and remembers a request that the real API would reject."""
    fake = FakePrometheus(loop)
    request = Request(method="GET", path="/api/v1/query", query={}, headers={}, body=b"")
    answer = asyncio.run(fake.handle(request))
    assert answer.status == 405
    assert fake.wrong == ["GET /api/v1/query"]
    loop.close()
