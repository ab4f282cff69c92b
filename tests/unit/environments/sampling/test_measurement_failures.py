"""Tests in virtual time that failures of the measuring tool give unknown samples, and never count for or against a member."""

import asyncio
import math
from collections.abc import Awaitable, Callable

import httpx2
import pytest

from meshkit_chaos.environments.kinds.simulated.http import SimulatedHttpClient
from meshkit_chaos.environments.network.timeouts import pause_stopwatch, register_relay, report_tool_failure
from meshkit_chaos.environments.sampling.prober import Prober
from meshkit_chaos.environments.sampling.scrape.fetcher import ScrapeFailure, fetch_page
from meshkit_chaos.slo import Band, CheckResult, Duration, Indicator, Probe, TcpCheck
from meshkit_chaos.verdict.indicators import IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal.sample_store import Recorder
from tests.support.environments.sampling.virtual_time import VirtualLoop, run_virtually

MS = 10**6
FROZEN = math.inf
Trouble = Callable[[VirtualLoop], Awaitable[None]]


async def no_trouble(loop: VirtualLoop) -> None:
    """Simulate a tool that works normally."""


def stall(at: float, lasting: float) -> Trouble:
    async def trouble(loop: VirtualLoop) -> None:
        loop.call_later(at, loop.hang, round(lasting * 1e9))

    return trouble


def lookup(lasting: float) -> Trouble:
    async def trouble(loop: VirtualLoop) -> None:
        with pause_stopwatch("the lookup"):
            await asyncio.sleep(lasting)

    return trouble


def relay(hangs_for: float) -> Trouble:
    async def trouble(loop: VirtualLoop) -> None:
        until = loop.time() + hangs_for
        register_relay("the relay", lambda: asyncio.sleep(max(0.01, until - loop.time())))
        await asyncio.sleep(hangs_for)

    return trouble


def distant_relay(ping_takes: float) -> Trouble:
    async def trouble(loop: VirtualLoop) -> None:
        register_relay("the relay", lambda: asyncio.sleep(ping_takes))

    return trouble


async def broken_lookup(loop: VirtualLoop) -> None:
    report_tool_failure("the lookup failed")
    raise ConnectionError


CASES = {
    "a quick member": (no_trouble, 0.01, "good"),
    "a frozen member": (no_trouble, FROZEN, "bad"),
    "a stall over the timeout of a frozen member": (stall(0.3, 0.45), FROZEN, "bad"),
    "a stall that hides when the answer came": (stall(0.001, 0.7), 0.01, "unknown"),
    "a stall that hides that the answer was late": (stall(0.1, 0.9), 0.8, "unknown"),
    "a short stall": (stall(0.001, 0.2), 0.01, "good"),
    "a very long stall": (stall(0.1, 60), FROZEN, "unknown"),
    "a lookup that is slower than the timeout": (lookup(0.8), 0.4, "good"),
    "a slow lookup of a frozen member": (lookup(0.8), FROZEN, "bad"),
    "a lookup that hangs": (lookup(3000), 0.01, "unknown"),
    "a lookup that fails": (broken_lookup, 0.01, "unknown"),
    "a relay that hangs": (relay(3000), 0.01, "unknown"),
    "a relay that hangs for a while": (relay(1), 0.01, "unknown"),
    "a slow member behind a relay that hangs briefly": (relay(0.4), 0.4, "unknown"),
    "a very slow member behind a relay that hangs": (relay(1.2), 0.48, "unknown"),
    "a frozen member behind a relay that hangs briefly": (relay(0.4), FROZEN, "bad"),
    "a frozen member behind a distant relay": (distant_relay(0.3), FROZEN, "bad"),
    "a frozen member behind a relay": (relay(0), FROZEN, "bad"),
}


def probe_states(query: str, band: str, members: dict[str, tuple[Trouble, float]]) -> list[str]:
    """Return the states of an indicator in one round of a probe with a timeout of 500 ms."""
    loop, recorder, states = VirtualLoop(), Recorder(), []
    probe = Probe(name="p", check=TcpCheck(address="x:1"), every=Duration.parse("100s"), timeout=Duration(500 * MS))
    follower = IndicatorTracker(Indicator(name="i", query=query, band=Band.parse(band), source="p", probe=probe), {"p": probe})

    async def check(member: str, *_: object) -> CheckResult:
        trouble, latency = members[member]
        try:
            await trouble(loop)
        except ConnectionError:
            return CheckResult(False, "refused")
        await asyncio.sleep(min(latency, 3000))
        return CheckResult(True)

    def on_round(*round_and_samples: object) -> None:
        recorder.add(*round_and_samples)
        states.append(follower.at(recorder, round_and_samples[0], JournalFacts()).state)

    prober = Prober(probe=probe, members=members, check=check, clock=loop, on_round=on_round, timed="duration" in query)
    loop.call_later(0.0005, prober.stop)
    run_virtually(loop, prober.run())
    return states


@pytest.mark.parametrize(("trouble", "latency", "state"), CASES.values(), ids=CASES)
def test_a_probe_counts_only_the_members_time(trouble: Trouble, latency: float, state: str) -> None:
    """A sample is good or bad only if the member's own response time shows that, and unknown otherwise."""
    assert probe_states('min(probe_success{probe="p"})', ">= 1", {"a": (trouble, latency)}) == [state]


@pytest.mark.parametrize(("trouble", "latency", "state"), CASES.values(), ids=CASES)
def test_tool_delay_never_fails_a_scrape(trouble: Trouble, latency: float, state: str) -> None:
    """A member counts as unresponsive only if it had its full timeout to respond."""
    loop = VirtualLoop()

    async def answer(*_: str) -> httpx2.Response:
        await trouble(loop)
        await asyncio.sleep(min(latency, 3000))
        return httpx2.Response(200, content=b"x 1\n")

    page = run_virtually(
        loop, fetch_page(SimulatedHttpClient(answer), "http://a/metrics", within=Duration(500 * MS), max_bytes=100)
    )
    assert (isinstance(page, ScrapeFailure) and not page.instrument) == (state == "bad")


@pytest.mark.parametrize(
    ("aggregate", "band", "others", "state"),
    [
        ("min", ">= 1", (0.01, 0.01), "unknown"),
        ("min", ">= 1", (0.01, FROZEN), "bad"),
        ("max", ">= 1", (0.01, FROZEN), "good"),
        ("max", ">= 1", (FROZEN, FROZEN), "unknown"),
        ("avg", "> 0.5", (0.01, 0.01), "good"),
        ("avg", "> 0.5", (0.01, FROZEN), "unknown"),
        ("avg", "> 0.5", (FROZEN, FROZEN), "bad"),
    ],
)
def test_a_member_without_a_result_matters_only_if_it_decides(
    aggregate: str, band: str, others: tuple[float, float], state: str
) -> None:
    """With ``need``, the state is known if both possible results of the missing member give the same state."""
    members = {"a": (lookup(3000), 0.01), "b": (no_trouble, others[0]), "c": (no_trouble, others[1])}
    assert probe_states(f'{aggregate}(probe_success{{probe="p"}})', band, members) == [state]


@pytest.mark.parametrize(
    ("trouble", "latency", "state"),
    [
        (stall(0.001, 0.3), 0.01, "unknown"),
        (stall(0.001, 0.03), 0.01, "good"),
        (lookup(0.3), 0.01, "good"),
        (stall(0.2, 0.1), 0.4, "bad"),
    ],
)
def test_tool_delay_never_makes_a_duration_bad(trouble: Trouble, latency: float, state: str) -> None:
    """A lookup is left out of the duration, and a stall makes it unknown where it could have crossed the threshold."""
    assert probe_states('max(probe_duration_seconds{probe="p"})', "<= 0.1", {"a": (trouble, latency)}) == [state]


@pytest.mark.parametrize(
    ("aggregate", "band", "state"),
    [("max", "<= 1", "unknown"), ("avg", "<= 0.4", "unknown"), ("max", "<= 0.3", "bad"), ("min", "<= 0.1", "good")],
)
def test_the_duration_of_a_timeout_is_a_lower_bound(aggregate: str, band: str, state: str) -> None:
    """A member that never responds does not meet a threshold that is above the timeout."""
    members = {"a": (no_trouble, FROZEN), "b": (no_trouble, 0.01)}
    assert probe_states(f'{aggregate}(probe_duration_seconds{{probe="p"}})', band, members) == [state]


async def refuse_connection(loop: VirtualLoop) -> None:
    raise ConnectionError


@pytest.mark.parametrize(("other", "state"), [(refuse_connection, "unknown"), (no_trouble, "good")])
def test_a_dead_system_is_not_fast(other: Trouble, state: str) -> None:
    """A refused connection takes no time, which counts as fast only while some member responds."""
    assert probe_states(
        'max(probe_duration_seconds{probe="p"})', "<= 0.1", {"a": (refuse_connection, 0), "b": (other, 0.01)}
    ) == [state]
