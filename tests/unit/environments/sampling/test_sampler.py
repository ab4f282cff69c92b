"""Tests the sampler as the engine uses it, with real targets, probes and indicator trackers."""

import asyncio
from typing import Any

import httpx2
import pytest

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.sampling import Sampler, build_metric_filter, unique_probes
from meshkit_chaos.environments.sampling import parse_page as read_page
from meshkit_chaos.slo import Check, CheckResult, Duration, Indicator, Probe, TcpCheck
from meshkit_chaos.slo.promql import is_stale, parse
from meshkit_chaos.verdict.journal.samples import Round
from tests.support.environments.sampling.sampled_indicators import SECOND, make_indicator, passing_check, points_of
from tests.support.environments.sampling.virtual_time import VirtualLoop, run_virtually


def make_probe(name: str = "write", *, every: str = "100ms", timeout: str = "200ms") -> Probe:
    return Probe(name=name, check=TcpCheck(address="x:1"), every=Duration.parse(every), timeout=Duration.parse(timeout))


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
