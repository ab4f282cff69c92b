"""Tests the prober in virtual time, where every duration is exact."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.environments.sampling.prober import Prober, RunCheck
from meshkit_chaos.slo import Check, CheckResult, Duration, Probe, TcpCheck
from meshkit_chaos.verdict.journal.sample_store import MemberSamples
from meshkit_chaos.verdict.journal.samples import Round
from tests.support.environments.sampling.virtual_time import VirtualLoop, run_virtually
from tests.support.thoroughness import examples

MS = 10**6


def make_probe(*, every: str = "100ms", timeout: str = "1s") -> Probe:
    return Probe(name="p", check=TcpCheck(address="x:1"), every=Duration.parse(every), timeout=Duration.parse(timeout))


def sample_value(samples: MemberSamples, member: str, name: str) -> float | None:
    found = [number for labels, number in samples.get(member, ()) if dict(labels)["__name__"] == name]
    return found[0] if found else None


def run_prober(
    make_check: Callable[[VirtualLoop], RunCheck],
    *,
    probe: Probe | None = None,
    until: float = 0.95,
    members: tuple[str, ...] = ("n1",),
    **options: Any,
) -> list[tuple[Round, MemberSamples]]:
    """Run a prober until the virtual time ``until``, in seconds, and return all its rounds."""
    loop = VirtualLoop()
    got: list[tuple[Round, MemberSamples]] = []
    prober = Prober(
        probe=probe or make_probe(),
        members=members,
        check=make_check(loop),
        clock=loop,
        on_round=lambda round_, samples: got.append((round_, samples)),
        **options,
    )
    loop.call_later(until, prober.stop)
    run_virtually(loop, prober.run())
    return got


def summarise_rounds(
    rounds: list[tuple[Round, MemberSamples]], member: str = "n1"
) -> list[tuple[int, float | None, int | None]]:
    """Return the tick in ms, the success value and the duration in ms of each round."""
    return [
        (
            round_.tick // MS,
            sample_value(samples, member, "probe_success"),
            None if (spent := sample_value(samples, member, "probe_duration_seconds")) is None else round(spent * 1000),
        )
        for round_, samples in rounds
    ]


def slow_until(instant: float, *, quick: float = 0.01) -> Callable[[VirtualLoop], RunCheck]:
    """Return a check factory for a member that responds no earlier than ``instant``, and quickly afterwards."""

    def make(loop: VirtualLoop) -> RunCheck:
        async def check(member: str, check: Check, within: Duration) -> CheckResult:
            await asyncio.sleep(max(quick, instant - loop.time()))
            return CheckResult(True, "answered")

        return check

    return make


def test_every_tick_has_its_round() -> None:
    """A fast member gives a success and a duration at each tick."""
    assert summarise_rounds(run_prober(slow_until(0), until=0.35)) == [
        (0, 1.0, 10),
        (100, 1.0, 10),
        (200, 1.0, 10),
        (300, 1.0, 10),
    ]


def test_numeric_check_result_becomes_probe_value() -> None:
    """``probe_value`` exists exactly when the check found a number, even if the check failed."""
    numbers = iter([(True, 7.0), (False, 8.0), (True, None)])

    async def check(member: str, check: Check, within: Duration) -> CheckResult:
        ok, number = next(numbers)
        return CheckResult(ok, "", number)

    rounds = run_prober(lambda _: check, until=0.25)
    assert [sample_value(samples, "n1", "probe_value") for _, samples in rounds] == [7.0, 8.0, None]


def test_stall_slows_every_check_that_was_due() -> None:
    """A stall of half a second slows every check that was due during it, so there is no coordinated omission."""
    assert summarise_rounds(run_prober(slow_until(0.5), until=0.65)) == [
        (0, 1.0, 500),
        (100, 1.0, 400),
        (200, 1.0, 300),
        (300, 1.0, 200),
        (400, 1.0, 100),
        (500, 1.0, 10),
        (600, 1.0, 10),
    ]


def test_timed_out_check_fails_with_the_timeout_as_duration() -> None:
    """A timeout is recorded as a failure of the member, never as a missing sample."""
    rounds = run_prober(slow_until(99), probe=make_probe(timeout="250ms"), until=0.25)
    assert summarise_rounds(rounds) == [(0, 0.0, 250), (100, 0.0, 250), (200, 0.0, 250)]
    assert [round_.end // MS for round_, _ in rounds] == [250, 350, 450]
    assert all(round_.failed == {} for round_, _ in rounds)


def test_a_check_that_finds_no_free_slot_has_no_result() -> None:
    """A check that was never sent is no evidence about the member."""
    rounds = run_prober(slow_until(0.35), until=0.45, max_outstanding=2)
    assert summarise_rounds(rounds) == [(0, 1.0, 350), (100, 1.0, 250), (200, None, None), (300, None, None), (400, 1.0, 10)]
    assert [list(round_.failed) for round_, _ in rounds] == [[], [], ["n1"], ["n1"], []]


def test_check_that_ignores_cancellation_does_not_delay_rounds() -> None:
    """Rounds stay on schedule, and the stuck check keeps its slot until it really ends."""
    running: list[int] = []

    def make(loop: VirtualLoop) -> RunCheck:
        async def check(member: str, check: Check, within: Duration) -> CheckResult:
            running.append(1)
            end = loop.time() + 0.45
            while loop.time() < end:
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(end - loop.time())
            return CheckResult(True, "at last")

        return check

    rounds = run_prober(make, probe=make_probe(timeout="100ms"), until=0.35, max_outstanding=1)
    assert summarise_rounds(rounds) == [(0, 0.0, 100), (100, None, None), (200, None, None), (300, None, None)]
    assert len(running) == 1


def test_rounds_come_in_the_order_of_their_ticks() -> None:
    """Rounds are delivered in tick order, so a slow first round holds back the faster ones after it."""
    got = run_prober(slow_until(0.25), until=0.45, members=("n1", "n2"))
    assert [round_.tick // MS for round_, _ in got] == [0, 100, 200, 300, 400]
    assert all(round_.tick <= round_.start <= round_.end for round_, _ in got)


def test_a_failed_check_is_a_zero() -> None:
    """A check that returns a failure is recorded as 0 immediately."""

    def make(loop: VirtualLoop) -> RunCheck:
        async def check(member: str, check: Check, within: Duration) -> CheckResult:
            return CheckResult(member == "n2", "refused")

        return check

    got = run_prober(make, until=0.05, members=("n1", "n2"))
    assert summarise_rounds(got, "n1") == [(0, 0.0, 0)]
    assert summarise_rounds(got, "n2") == [(0, 1.0, 0)]


def test_exception_in_check_gives_no_value_for_that_member() -> None:
    """An exception in a check is the tool's fault, so the round records the reason and keeps the other members' values."""

    def make(loop: VirtualLoop) -> RunCheck:
        async def check(member: str, check: Check, within: Duration) -> CheckResult:
            if member == "n1":
                raise KeyError("path")
            if member == "n2":
                raise asyncio.CancelledError
            return CheckResult(True, "fine")

        return check

    ((round_, samples),) = run_prober(make, until=0.05, members=("n1", "n2", "n3"))
    assert round_.failed == {
        "n1": "the probe itself failed: KeyError: 'path'",
        "n2": "the probe itself failed: its check was cancelled",
    }
    assert samples.keys() == {"n3"}


def test_check_that_raises_synchronously_is_caught() -> None:
    """A check function that raises before it returns a coroutine is handled like any other exception."""

    def make(loop: VirtualLoop) -> RunCheck:
        def check(member: str, check: Check, within: Duration) -> Any:
            raise OSError("no more files")

        return check

    ((round_, _),) = run_prober(make, until=0.05)
    assert round_.failed == {"n1": "the probe itself failed: OSError: no more files"}


def test_cancelling_cancels_the_checks() -> None:
    """Cancelling a prober leaves none of its checks running."""
    loop = VirtualLoop()
    ended: list[str] = []

    async def check(member: str, check: Check, within: Duration) -> CheckResult:
        try:
            await asyncio.sleep(3000)
        finally:
            ended.append(member)
        return CheckResult(True, "")

    async def work() -> None:
        prober = Prober(
            probe=make_probe(timeout="1000s"),
            members=("n1", "n2"),
            check=check,
            clock=loop,
            on_round=lambda round_, samples: None,
        )
        task = asyncio.create_task(prober.run())
        await asyncio.sleep(0.05)
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
        await asyncio.sleep(0)

    run_virtually(loop, work())
    assert sorted(ended) == ["n1", "n2"]


@pytest.mark.parametrize(("timeout", "most"), [("0s", 1), ("1s", 0)])
def test_zero_timeout_or_zero_slots_is_rejected(timeout: str, most: int) -> None:
    """No check could ever succeed with a timeout of zero or without a slot."""
    with pytest.raises(ValueError, match="the probe 'p'"):
        Prober(
            probe=make_probe(timeout=timeout),
            members=("n1",),
            check=slow_until(0),  # type: ignore[arg-type]  # never called
            clock=ManualClock(),
            on_round=lambda round_, samples: None,
            max_outstanding=most,
        )


def test_probe_without_members_is_rejected(golden) -> None:
    """A probe without members would produce only empty rounds."""
    with pytest.raises(ValueError) as raised:
        Prober(
            probe=make_probe(),
            members=(),
            check=slow_until(0),  # type: ignore[arg-type]  # never called
            clock=ManualClock(),
            on_round=lambda round_, samples: None,
        )
    assert str(raised.value) == golden


@settings(deadline=None, max_examples=examples(60))
@given(st.lists(st.integers(0, 400), min_size=1, max_size=20), st.integers(1, 300))
def test_each_tick_has_one_result_per_member_for_any_delays(delays: list[int], timeout: int) -> None:
    """For any response times, each tick has one value per member, in order, with a duration of at most the timeout."""
    asked = iter(delays * 100)

    def make(loop: VirtualLoop) -> RunCheck:
        async def check(member: str, check: Check, within: Duration) -> CheckResult:
            await asyncio.sleep(next(asked) / 1000)
            return CheckResult(True, "")

        return check

    probe = make_probe(every="50ms", timeout=f"{timeout}ms")
    got = run_prober(make, probe=probe, until=1.02, members=("n1", "n2"))
    assert [round_.tick // MS for round_, _ in got] == list(range(0, 1021, 50))
    for member in ("n1", "n2"):
        for _, success, spent in summarise_rounds(got, member):
            assert success in (0.0, 1.0)
            assert spent is not None
            assert 0 <= spent <= timeout
