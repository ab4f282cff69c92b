"""Tests scraping real loopback sockets: a misbehaving target gives a failure cause, never an exception."""

import asyncio
import contextlib
import gc
import gzip
from collections.abc import Coroutine
from contextlib import AsyncExitStack
from itertools import pairwise
from typing import Any

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.sampling.scrape.fetcher import MetricsPage, ScrapeFailure, create_scrape_client, fetch_page
from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter
from meshkit_chaos.environments.sampling.scrape.scraper import Scraper, add_target_labels, label_scraped_samples, up_labels
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql.storage import make_labels
from meshkit_chaos.verdict.journal.sample_store import MemberSamples
from meshkit_chaos.verdict.journal.samples import Round
from tests.support.environments.sampling.misbehaving_targets import (
    Behaviour,
    EndlessResponse,
    closed_address,
    never_respond,
    reset_mid_response,
    respond_with,
    send_raw,
    serve_target,
    stall_mid_response,
)

SHORT = Duration.parse("40ms")
GENEROUS = Duration.parse("20s")
Rounds = list[tuple[Round, MemberSamples]]


def run[T](work: Coroutine[Any, Any, T]) -> T:
    return asyncio.run(asyncio.wait_for(work, 30))


async def fetch_from_target(
    behave: Behaviour, *, within: Duration = GENEROUS, largest: int = 10**6
) -> MetricsPage | ScrapeFailure:
    async with serve_target(behave) as url, create_scrape_client(1) as client:
        return without_timing(await fetch_page(client, url, within=within, max_bytes=largest))


def without_timing(page: MetricsPage | ScrapeFailure) -> MetricsPage | ScrapeFailure:
    return structs.replace(page, delay=0, took=0) if isinstance(page, MetricsPage) else page


def fetch_failure_cause(behave: Behaviour, *, within: Duration = GENEROUS, largest: int = 10**6) -> str:
    page = run(fetch_from_target(behave, within=within, largest=largest))
    assert isinstance(page, ScrapeFailure)
    return page.cause


def test_valid_page_is_returned_whole() -> None:
    """A page consists of the body's bytes and whether the target declared them as OpenMetrics."""
    assert run(fetch_from_target(respond_with(b"m 1\n"))) == MetricsPage(b"m 1\n")
    openmetrics = respond_with(b"m 1\n# EOF\n", headers="Content-Type: application/openmetrics-text; version=1.0.0\r\n")
    assert run(fetch_from_target(openmetrics)) == MetricsPage(b"m 1\n# EOF\n", openmetrics=True)


def test_gzip_and_redirects_are_supported() -> None:
    """Prometheus decompresses gzip and follows redirects, so the scraper does too."""
    assert run(fetch_from_target(respond_with(gzip.compress(b"m 1\n"), headers="Content-Encoding: gzip\r\n"))) == MetricsPage(
        b"m 1\n"
    )

    async def moved() -> MetricsPage | ScrapeFailure:
        async with serve_target(respond_with(b"m 1\n")) as there:
            return await fetch_from_target(respond_with(b"", status="308 Permanent Redirect", headers=f"Location: {there}\r\n"))

    assert without_timing(run(moved())) == MetricsPage(b"m 1\n")


def test_page_without_a_length_may_be_truncated() -> None:
    """Without a stated length, only the final newline can show that a page is complete."""
    assert run(fetch_from_target(send_raw(b"HTTP/1.0 200 OK\r\n\r\nm 12"))) == MetricsPage(b"m 12", whole=False)


@pytest.mark.parametrize("behave", [never_respond, stall_mid_response])
def test_a_target_that_stalls_runs_out_of_time(behave: Behaviour, golden) -> None:
    """No response and half a response both end as a timeout."""
    assert fetch_failure_cause(behave, within=Duration.parse("50ms")) == golden
    assert fetch_failure_cause(behave, within=Duration(49_444_463)) == golden


@pytest.mark.parametrize(
    ("behave", "said"),
    [
        (reset_mid_response, "the connection failed"),
        (send_raw(b""), "the connection failed"),
        (send_raw(b"SSH-2.0-OpenSSH_9.9\r\n"), "the connection failed"),
        (send_raw(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nm 1\n"), "the connection failed"),
        (send_raw(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n"), "the connection failed"),
        (respond_with(b"m 1\n", status="500 Internal Server Error"), "status 500"),
        (respond_with(b"m 1\n", status="204 No Content"), "status 204"),
        (respond_with(b"", status="302 Found", headers="Location: /again\r\n"), "redirects"),
        (respond_with(b"x", headers="Content-Type: application/vnd.google.protobuf\r\n"), "protobuf"),
        (respond_with(b"x", headers="Content-Encoding: br\r\n"), "content-encoding br"),
        (respond_with(gzip.compress(b"m 1\n")[:-9], headers="Content-Encoding: gzip\r\n"), "truncated"),
        (respond_with(gzip.compress(b"m 1\n" * 10**6), headers="Content-Encoding: gzip\r\n"), "more than 1000000 bytes"),
    ],
)
def test_invalid_response_gives_a_cause(behave: Behaviour, said: str) -> None:
    """Each kind of invalid HTTP response gives a short description as its cause."""
    assert said in fetch_failure_cause(behave)


def test_refused_connection_gives_a_cause() -> None:
    """A refused connection is reported immediately as a connection failure."""

    async def work() -> MetricsPage | ScrapeFailure:
        async with create_scrape_client(1) as client:
            return await fetch_page(client, closed_address(), within=GENEROUS, max_bytes=100)

    page = run(work())
    assert isinstance(page, ScrapeFailure)
    assert "cannot connect" in page.cause


@pytest.mark.parametrize("url", ["", "no address", "ftp://127.0.0.1/", "http://[::1", "http://127.0.0.1:99999/"])
def test_invalid_url_gives_a_scrape_failure(url: str) -> None:
    """An invalid URL fails its member, not the scraper."""

    async def work() -> MetricsPage | ScrapeFailure:
        async with create_scrape_client(1) as client:
            return await fetch_page(client, url, within=GENEROUS, max_bytes=100)

    assert isinstance(run(work()), ScrapeFailure)


def test_an_endless_page_is_cut_at_the_limit(golden) -> None:
    """Reading stops at the limit, so the target cannot send much more than the limit plus the socket buffers."""
    endless = EndlessResponse()
    assert fetch_failure_cause(endless, largest=100_000) == golden
    assert endless.sent < 20 * 2**20


def test_a_proxy_of_the_environment_is_not_used(monkeypatch: pytest.MonkeyPatch) -> None:
    """Members are scraped directly, regardless of proxy environment variables."""
    for name in ("http_proxy", "HTTP_PROXY", "ALL_PROXY", "all_proxy"):
        monkeypatch.setenv(name, closed_address())
    assert run(fetch_from_target(respond_with(b"m 1\n"))) == MetricsPage(b"m 1\n")


async def scrape_rounds(behaviours: dict[str, Behaviour], *, rounds: int, every: Duration = SHORT, wanted: str = "m") -> Rounds:
    """Scrape real loopback targets for the given number of rounds, and return those rounds."""
    got: Rounds = []
    async with AsyncExitStack() as stack:
        targets = {member: await stack.enter_async_context(serve_target(behave)) for member, behave in behaviours.items()}
        client = await stack.enter_async_context(create_scrape_client(len(targets)))

        def on_round(round_: Round, samples: MemberSamples) -> None:
            got.append((round_, samples))
            if len(got) >= rounds:
                scraper.stop()

        scraper = Scraper(
            targets=targets,
            every=every,
            timeout=every,
            wanted=MetricFilter(frozenset({wanted})),
            client=client,
            clock=SystemClock(),
            on_round=on_round,
        )
        await scraper.run()
    return got


def test_members_fail_independently(golden) -> None:
    """In each round, the healthy member has its samples, and each failing member has a cause and ``up`` 0."""
    good = respond_with(b'm{zone="a"} 7\n')
    bad: dict[str, Behaviour] = {
        "silent": never_respond,
        "garbled": respond_with(b"m 1\nm x\n"),
        "twice": respond_with(b"m 1\nm 2\nm 3\n"),
        "html": respond_with(b"<html>m 1\n"),
        "error": respond_with(b"m 1\n", status="503 Unavailable"),
    }
    for round_, samples in run(scrape_rounds({"good": good, **bad}, rounds=2, every=Duration.parse("700ms"))):
        assert round_.failed.keys() == bad.keys()
        assert samples["good"] == [
            (make_labels("m", {"zone": "a", "instance": "good", "member": "good"}), 7.0),
            (up_labels("good"), 1.0),
        ]
        for member in bad:
            assert samples[member] == [(up_labels(member), 0.0)]
        assert "no whole answer" in round_.failed["silent"]
        assert round_.failed["garbled"] == golden
        assert round_.failed["twice"].endswith("(and 1 more)")


def test_rounds_keep_to_their_schedule_while_a_member_stalls() -> None:
    """Ticks stay on one grid, and rounds neither overlap nor bunch up, although each of them times out."""
    rounds = [round_ for round_, _ in run(scrape_rounds({"n1": respond_with(b"m 1\n"), "n2": never_respond}, rounds=8))]
    every = SHORT.ns
    assert all((round_.tick - rounds[0].tick) % every == 0 for round_ in rounds)
    assert all(round_.tick <= round_.start <= round_.end for round_ in rounds)
    for earlier, later in pairwise(rounds):
        assert later.tick - earlier.tick >= every
        assert later.start >= earlier.end


def test_a_member_without_the_wanted_metric_is_up() -> None:
    """A page without the wanted metric is valid, and shows that the series is absent."""
    ((round_, samples),) = run(scrape_rounds({"n1": respond_with(b"other 1\n")}, rounds=1, every=Duration.parse("2s")))
    assert round_.failed == {}
    assert samples["n1"] == [(up_labels("n1"), 1.0)]


def test_scraping_goes_on_when_a_target_comes_back() -> None:
    """A member that starts responding again is scraped successfully in a later round, over a new connection."""
    behaviour = [never_respond]

    async def changing(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await behaviour[0](reader, writer)

    async def work() -> list[bool]:
        got: list[bool] = []
        async with serve_target(changing) as url, create_scrape_client(1) as client:

            def on_round(round_: Round, samples: MemberSamples) -> None:
                got.append(not round_.failed)
                behaviour[0] = respond_with(b"m 1\n")  # type: ignore[assignment]  # any behaviour will do
                if got[-1] or len(got) > 50:
                    scraper.stop()

            scraper = Scraper(
                targets={"n1": url},
                every=Duration.parse("100ms"),
                timeout=Duration.parse("100ms"),
                wanted=MetricFilter(None),
                client=client,
                clock=SystemClock(),
                on_round=on_round,
            )
            await scraper.run()
        return got

    got = run(work())
    assert not got[0]
    assert got[-1]


def test_scraper_can_be_cancelled_mid_round() -> None:
    """Cancelling a scraper in the middle of a round ends it immediately."""

    async def work() -> None:
        async with serve_target(never_respond) as url, create_scrape_client(1) as client:
            scraper = Scraper(
                targets={"n1": url},
                every=GENEROUS,
                timeout=GENEROUS,
                wanted=MetricFilter(None),
                client=client,
                clock=SystemClock(),
                on_round=lambda round_, samples: None,
            )
            task = asyncio.create_task(scraper.run())
            await asyncio.sleep(0)
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            assert task.cancelled()

    run(work())


@pytest.mark.parametrize(("every", "timeout"), [("1s", "0s"), ("1s", "2s")])
def test_a_timeout_must_fit_its_interval(every: str, timeout: str, golden) -> None:
    """A timeout of zero is rejected, and so is one longer than the interval, which would make rounds overlap."""
    with pytest.raises(ValueError) as raised:
        Scraper(
            targets={},
            every=Duration.parse(every),
            timeout=Duration.parse(timeout),
            wanted=MetricFilter(None),
            client=create_scrape_client(1),
            clock=SystemClock(),
            on_round=lambda round_, samples: None,
        )
    assert str(raised.value) == golden


def test_conflicting_target_labels_get_the_exported_prefix() -> None:
    """A target's own ``member`` or ``instance`` label gets the ``exported_`` prefix, repeatedly if that name is taken."""
    own = make_labels("m", {"member": "x", "exported_member": "y", "a": "b"})
    assert dict(add_target_labels(own, "n1")) == {
        "__name__": "m",
        "a": "b",
        "member": "n1",
        "instance": "n1",
        "exported_member": "y",
        "exported_exported_member": "x",
    }


def test_targets_own_up_metric_is_dropped() -> None:
    """An ``up`` series that a target exports itself is dropped in favour of the scraper's."""
    assert label_scraped_samples([(make_labels("up", {}), 1.0)], member="n1", is_up=False) == [(up_labels("n1"), 0.0)]


def test_a_page_is_freed_without_a_garbage_collection() -> None:
    """Neither a reference cycle nor the kept connection holds on to a page, because collections are rare during a run."""
    body = b"freed_at_once 1\n"

    async def count_remaining_pages() -> int:
        async with serve_target(respond_with(body)) as url, create_scrape_client(1) as client:
            for _ in range(3):
                await asyncio.create_task(fetch_page(client, url, within=GENEROUS, max_bytes=100))
            await asyncio.sleep(0)
            return sum(
                task.done() and not task.cancelled() and task.exception() is None and isinstance(task.result(), MetricsPage)
                for task in gc.get_objects()
                if type(task) is asyncio.Task
            )

    gc.collect()
    gc.disable()
    try:
        assert run(count_remaining_pages()) == 0
    finally:
        gc.enable()
