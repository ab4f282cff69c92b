"""Tests for a simulated leader lease: the time without a leader depends on when the leader is lost."""

import asyncio
from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.faults import Kill, LeverCall, Pause, Resume, Start, Stop
from tests.support.run.virtual_runs import ENVIRONMENT, parse_test_environment
from tests.support.thoroughness import examples

LEASED = ENVIRONMENT.replace("election: 1500ms", "lease: {for: 8s, renewed: 5s}")
TICK_S = 0.05
LOSSES: list[Callable[[str], LeverCall]] = [Kill, Pause]


def leaderless_seconds(moment: float, *changes: tuple[Callable[[str], LeverCall], float], text: str = LEASED) -> float:
    """Return the seconds without a leader after ``changes`` are applied to it.

    The first change comes ``moment`` seconds after the election, and each change is followed by its pause.
    """
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)
    environment = SimulatedEnvironment(parse_test_environment(text), clock, marker="m")
    mesh = environment.mesh

    async def led() -> None:
        mesh.advance(clock.monotonic_ns())
        while not mesh.accepts_writes:
            await asyncio.sleep(TICK_S)
            mesh.advance(clock.monotonic_ns())

    async def work() -> float:
        await environment.deploy()
        await led()
        leader = mesh.leader or ""
        await asyncio.sleep(moment)
        lost = loop.time()
        for change, pause in changes:
            await environment.pull(change(leader))
            await asyncio.sleep(pause)
        await led()
        found = loop.time()
        await environment.close()
        return found - lost

    return run_in_virtual_time(loop, work())


@settings(max_examples=examples(40), deadline=None)
@given(st.floats(0.1, 30), st.sampled_from(LOSSES))
def test_lost_leader_is_replaced_when_its_lease_expires(moment: float, loss: Callable[[str], LeverCall]) -> None:
    """A killed or paused leader is missing for the rest of its lease, which is longest right after a renewal."""
    assert leaderless_seconds(moment, (loss, 0)) == pytest.approx(8 - moment % 5, abs=2 * TICK_S)


def test_graceful_stop_releases_the_lease() -> None:
    """A leader that is stopped is replaced immediately, however much of its lease is left."""
    assert leaderless_seconds(1, (Stop, 0)) < 2 * TICK_S


def test_restarted_leader_waits_for_its_old_lease() -> None:
    """A restarted leader has forgotten its lease, so there is no leader until that lease expires."""
    assert leaderless_seconds(1, (Kill, 1), (Start, 0)) == pytest.approx(7, abs=3 * TICK_S)


def test_leader_resumed_in_time_keeps_its_lease() -> None:
    """A resumed leader renews its lease immediately, so a later loss counts from that renewal."""
    assert leaderless_seconds(4, (Pause, 2), (Resume, 0.5)) == pytest.approx(2.5, abs=2 * TICK_S)
    assert leaderless_seconds(4, (Pause, 2), (Resume, 0.5), (Kill, 0)) == pytest.approx(2 + 8, abs=3 * TICK_S)


def test_election_starts_after_the_lease_expires() -> None:
    """If both a lease and an election time are configured, the two delays add up."""
    both = LEASED.replace("lease:", "election: 1s, lease:")
    assert leaderless_seconds(1, (Kill, 0), text=both) == pytest.approx(8, abs=3 * TICK_S)


LEASE_IN_STORE = f"{LEASED.replace('renewed: 5s', 'renewed: 5s, in: store')}dependencies: [{{name: store}}]\n"


@settings(max_examples=examples(40), deadline=None)
@given(st.floats(0.1, 30), st.floats(0.1, 20), st.sampled_from(LOSSES))
def test_store_outage_matters_only_after_the_lease_expires(
    moment: float, away: float, loss: Callable[[str], LeverCall]
) -> None:
    """The leader keeps leading until its lease expires. After that, there is no leader until the store is back."""
    left = 8 - moment % 5
    found = leaderless_seconds_without_store(moment, away, loss)
    assert found == pytest.approx(max(0.0, away - left), abs=3 * TICK_S)


def leaderless_seconds_without_store(moment: float, away: float, loss: Callable[[str], LeverCall]) -> float:
    """Return the seconds without a leader if the lease store is lost for ``away`` seconds, starting at ``moment``."""
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)
    environment = SimulatedEnvironment(parse_test_environment(LEASE_IN_STORE), clock, marker="m")
    mesh = environment.mesh

    async def work() -> float:
        await environment.deploy()
        mesh.advance(clock.monotonic_ns())
        assert mesh.accepts_writes
        await asyncio.sleep(moment)
        await environment.pull(loss("store"))
        back = loop.time() + away
        missing = 0.0
        while loop.time() < back + 1:
            if loop.time() >= back:
                await environment.pull(Start("store") if loss is Kill else Resume("store"))
            mesh.advance(clock.monotonic_ns())
            missing += 0 if mesh.accepts_writes else TICK_S
            await asyncio.sleep(TICK_S)
        assert mesh.accepts_writes
        await environment.close()
        return missing

    return run_in_virtual_time(loop, work())
