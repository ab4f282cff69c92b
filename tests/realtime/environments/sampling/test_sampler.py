"""Tests the sampler as the engine uses it, with real targets, probes and indicator trackers."""

import asyncio
from collections.abc import Coroutine
from typing import Any

import httpx2
import pytest

from meshkit_chaos.base.clock import Clock, SystemClock
from meshkit_chaos.environments.sampling import Sampler, build_metric_filter, unique_probes
from meshkit_chaos.environments.sampling import parse_page as read_page
from meshkit_chaos.slo import Band, Check, CheckResult, Duration, Indicator, IndicatorKind, Probe, TcpCheck
from meshkit_chaos.slo.promql import evaluate, is_stale, parse
from meshkit_chaos.verdict.indicators import IndicatorPoint, IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.sample_codec import decode_block, encode_block, join_blocks
from meshkit_chaos.verdict.journal.samples import Round
from tests.support.environments.sampling.misbehaving_targets import Behaviour, never_respond, respond_with, serve_target
from tests.support.environments.sampling.virtual_time import VirtualLoop, run_virtually

SECOND = Duration.parse("1s")
LEADERS = "sum(leader)"


def run[T](work: Coroutine[Any, Any, T]) -> T:
    return asyncio.run(asyncio.wait_for(work, 30))


def make_indicator(
    query: str = LEADERS, *, kind: IndicatorKind = "state", band: str = "== 1", probe: Probe | None = None
) -> Indicator:
    source = probe.name if probe else "scrape"
    return Indicator(name="i", query=query, band=Band.parse(band), kind=kind, probe=probe, source=source)


def make_probe(name: str = "write", *, every: str = "100ms", timeout: str = "200ms") -> Probe:
    return Probe(name=name, check=TcpCheck(address="x:1"), every=Duration.parse(every), timeout=Duration.parse(timeout))


async def passing_check(member: str, check: Check, within: Duration) -> CheckResult:
    return CheckResult(True, "fine")


def leader_page(value: int) -> Behaviour:
    return respond_with(f"leader {value}\nother 5\n".encode())


def points_of(sampler: Sampler, indicator: Indicator, held: tuple[str, ...] = ()) -> list[IndicatorPoint]:
    """Return the indicator's point in every round, with the members in ``held`` under a fault throughout."""
    follower = IndicatorTracker(indicator, {probe.name: probe for probe in unique_probes([indicator])})
    rounds = sampler.recorder.rounds_of(follower.source)
    intent = ev.FaultIntended(node="it", fault="pause", members=held, calls=(), undo=(), deadline=0)
    facts = JournalFacts([ev.Entry(seq=0, t=0, event=intent)])
    points = (follower.at(sampler.recorder, one, facts) for one in rounds)
    return [point for point in points if point is not None]


async def sample_rounds(
    indicator: Indicator, behaviours: tuple[Behaviour, Behaviour], *, count: int, held: tuple[str, ...] = ()
) -> tuple[IndicatorPoint, Sampler]:
    """Sample the members n1 and n2 for ``count`` rounds, and return the last point and the sampler."""
    async with serve_target(behaviours[0]) as first, serve_target(behaviours[1]) as second:
        sampler = Sampler(
            indicators=[indicator],
            members=("n1", "n2"),
            targets={"n1": first, "n2": second},
            every=SECOND,
            timeout=Duration.parse("2s"),
            check=passing_check,
            clock=SystemClock(),
        )
        seen: list[Round] = []

        def on_round(round_: Round) -> None:
            seen.append(round_)
            if len(seen) >= count:
                sampler.stop()

        sampler.subscribe_to_rounds(on_round)
        await sampler.run()
    return points_of(sampler, indicator, held)[-1], sampler


def test_an_indicator_is_read_in_the_last_round() -> None:
    """The indicator is the sum of what two responding members export, compared with its threshold."""
    reading, sampler = run(sample_rounds(make_indicator(), (leader_page(1), leader_page(0)), count=1))
    assert (reading.state, reading.value) == ("good", 1)
    assert sampler.skipped == {"scrape": 0}
    bad, _ = run(sample_rounds(make_indicator(), (leader_page(1), leader_page(1)), count=1))
    assert bad.state == "bad"


def test_missing_member_gives_unknown_unless_it_is_under_a_fault() -> None:
    """A sum over half of the members is no evidence, unless the missing members are under a fault."""
    unknown, _ = run(sample_rounds(make_indicator(), (leader_page(1), never_respond), count=1))
    assert unknown.state == "unknown"
    assert "no metrics from n2: no whole answer" in unknown.reason
    held, _ = run(sample_rounds(make_indicator(), (leader_page(1), never_respond), count=1, held=("n2",)))
    assert held.state == "good"


@pytest.mark.parametrize(
    ("query", "said"),
    [("absent_metric", "nothing"), ("leader", "2 series"), ("leader / 0", "2 series"), ("sum(leader) / 0 - 1 / 0", "NaN")],
)
def test_query_without_a_single_number_is_unknown(query: str, said: str) -> None:
    """An empty result, several series and NaN are all unknown, and the reason says which it was."""
    reading, _ = run(sample_rounds(make_indicator(query, band=">= 0"), (leader_page(1), leader_page(0)), count=1))
    assert reading.state == "unknown"
    assert said in reading.reason


def test_a_query_that_cannot_be_evaluated_is_unknown() -> None:
    """An ambiguous vector match makes the sample unknown with a reason, and does not end the run."""
    reading, _ = run(sample_rounds(make_indicator("leader * on() other"), (leader_page(1), leader_page(0)), count=1))
    assert reading.state == "unknown"
    assert reading.reason


def test_an_event_indicator_reads_increases() -> None:
    """A constant counter is good from the second round on."""
    indicator = make_indicator('leader{member="n1"}', kind="event", band="== 0")
    second, sampler = run(sample_rounds(indicator, (leader_page(7), leader_page(0)), count=2))
    assert (second.state, second.value) == ("good", 0)
    assert len(points_of(sampler, indicator)) == 1, "the first round has nothing to be compared with"


def test_recorded_samples_round_trip() -> None:
    """An encoded and decoded block contains only the wanted series, and gives the same value as the live run."""
    reading, sampler = run(sample_rounds(make_indicator(), (leader_page(1), leader_page(0)), count=1))
    block = sampler.recorder.take_block()
    assert block is not None
    samples = join_blocks([decode_block(encode_block(block))])
    assert set(samples.series) == {"leader", "up"}
    assert evaluate(parse(LEADERS), samples, reading.tick) == evaluate(parse(LEADERS), sampler.recorder, reading.tick)


def make_probing_sampler(loop: Clock, *, check: Any = passing_check, **options: Any) -> tuple[Sampler, Indicator]:
    indicator = make_indicator('min(probe_success{probe="write"})', probe=make_probe(**options))
    sampler = Sampler(
        indicators=[indicator, indicator],
        members=("n1", "n2"),
        targets={},
        every=SECOND,
        timeout=SECOND,
        check=check,
        clock=loop,
    )
    return sampler, indicator


def test_a_probe_is_a_source_of_its_own() -> None:
    """Probes are sampled even without scrape targets, and only once if several indicators use them."""
    loop = VirtualLoop()
    sampler, indicator = make_probing_sampler(loop)
    loop.call_later(0.35, sampler.stop)
    run_virtually(loop, sampler.run())
    assert sampler.recorder.sources == ("write",)
    assert [round_.tick for round_ in sampler.recorder.rounds_of("write")] == [0, 10**8, 2 * 10**8, 3 * 10**8]
    assert points_of(sampler, indicator)[-1].state == "good"
    assert sampler.skipped == {"write": 0}


def test_a_probe_that_breaks_leaves_the_indicator_unknown(golden) -> None:
    """After a probe raises an exception, its series is stale and the round is unknown, so no old success is used."""
    broken = asyncio.Event()

    async def check(member: str, check: Check, within: Duration) -> CheckResult:
        if broken.is_set():
            raise RuntimeError("out of files")
        return CheckResult(True, "")

    loop = VirtualLoop()
    sampler, indicator = make_probing_sampler(loop, check=check)
    loop.call_later(0.15, broken.set)
    loop.call_later(0.25, sampler.stop)
    run_virtually(loop, sampler.run())
    last = points_of(sampler, indicator)[-1]
    assert last.state == "unknown"
    assert last.reason == golden
    assert all(is_stale(series.values[-1]) for series in sampler.recorder.named("probe_success"))
    assert points_of(sampler, indicator, ("n1", "n2"))[-1].state == "unknown"


def test_a_given_client_is_used_and_left_open() -> None:
    """An environment can supply its own HTTP client, which also lets scrapes run in virtual time."""
    loop = VirtualLoop()

    async def answered(request: httpx2.Request) -> httpx2.Response:
        await asyncio.sleep(2 if request.url.host == "n2" and loop.time() > 1.5 else 0.01)
        return httpx2.Response(200, text="leader 1\n")

    client = httpx2.AsyncClient(transport=httpx2.MockTransport(answered))
    sampler = Sampler(
        indicators=[make_indicator()],
        members=("n1", "n2"),
        targets={"n1": "http://n1/metrics", "n2": "http://n2/metrics"},
        every=SECOND,
        timeout=SECOND,
        check=passing_check,
        clock=loop,
        client=client,
    )
    loop.call_later(2.5, sampler.stop)
    run_virtually(loop, sampler.run())
    assert [(one.tick / 1e9, one.end / 1e9, tuple(one.failed)) for one in sampler.recorder.rounds_of("scrape")] == [
        (0, 0.01, ()),
        (1, 1.01, ()),
        (2, 3, ("n2",)),
    ]
    assert not client.is_closed


def test_stopping_before_running_samples_nothing() -> None:
    """A sampler that was stopped early returns at once."""
    loop = VirtualLoop()
    sampler, _ = make_probing_sampler(loop)
    sampler.stop()
    run_virtually(loop, sampler.run())
    assert sampler.recorder.sources == ()


def test_exception_in_a_subscriber_is_not_swallowed() -> None:
    """An internal error ends the run instead of appearing as a gap in the samples."""

    def wrong(round_: Round) -> None:
        raise LookupError("ours")

    loop = VirtualLoop()
    sampler, _ = make_probing_sampler(loop)
    sampler.subscribe_to_rounds(wrong)
    with pytest.raises(ExceptionGroup) as raised:
        run_virtually(loop, sampler.run())
    assert raised.group_contains(LookupError, match="ours")


def test_metric_filter_is_derived_from_queries() -> None:
    """The filter keeps the metrics that queries read. A selector without a name keeps everything."""
    some = build_metric_filter([parse("sum(a) + rate(b[1m])"), parse("c")])
    page = b"a 1\nb 2\nc 3\nd 4\n"
    assert [value for _, value in read_page(page, some).samples] == [1, 2, 3]
    assert len(read_page(page, build_metric_filter([parse('sum({job="a"})')])).samples) == 4


@pytest.mark.parametrize(
    ("query", "asked"),
    [("sum by (a) (x)", False), ('sum({"a.b"})', True), ('x{"a.b"="1"}', True), ('sum by ("a.b") (x)', True)],
)
def test_quoted_names_are_requested_only_if_a_query_uses_them(query: str, asked: bool) -> None:
    """Exporters write Prometheus 3 names with dots only on request. Other queries expect the escaped names."""
    assert build_metric_filter([parse(query)]).any_names is asked


def test_conflicting_probe_names_are_rejected(golden) -> None:
    """Two different probes with one name are rejected, and so is a probe named ``scrape``."""
    same = [make_indicator(probe=make_probe()), make_indicator(probe=make_probe())]
    assert unique_probes(same) == (make_probe(),)
    with pytest.raises(ValueError) as raised:
        unique_probes([*same, make_indicator(probe=make_probe(every="1s"))])
    assert str(raised.value) == golden
    with pytest.raises(ValueError) as raised:
        unique_probes([make_indicator(probe=make_probe("scrape"))])
    assert str(raised.value) == golden
