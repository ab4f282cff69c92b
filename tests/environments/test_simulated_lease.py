"""Tests for a simulated leader lease: the time without a leader depends on when the leader is lost."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from virtual_runs import ENVIRONMENT, described

from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.faults import Kill, LeverCall, Pause, Resume, Start, Stop
from thoroughness import examples

LEASED = ENVIRONMENT.replace("election: 1500ms", "lease: {for: 8s, renewed: 5s}")
TICK_S = 0.05
LOSSES: list[Callable[[str], LeverCall]] = [Kill, Pause]


def missed(moment: float, *changes: tuple[Callable[[str], LeverCall], float], text: str = LEASED) -> float:
    """Return the seconds without a leader after ``changes`` are applied to it.

    The first change comes ``moment`` seconds after the election, and each change is followed by its pause.
    """
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)
    environment = SimulatedEnvironment(described(text), clock, marker="m")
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
def test_a_lost_leader_is_missed_until_its_lease_ends(moment: float, loss: Callable[[str], LeverCall]) -> None:
    """A killed or paused leader is missing for the rest of its lease, which is longest right after a renewal."""
    assert missed(moment, (loss, 0)) == pytest.approx(8 - moment % 5, abs=2 * TICK_S)


def test_an_orderly_end_gives_the_lease_back() -> None:
    """A leader that is stopped is replaced immediately, however much of its lease is left."""
    assert missed(1, (Stop, 0)) < 2 * TICK_S


def test_a_leader_that_is_started_again_has_to_wait_for_its_own_lease() -> None:
    """A restarted leader has forgotten its lease, so there is no leader until that lease expires."""
    assert missed(1, (Kill, 1), (Start, 0)) == pytest.approx(7, abs=3 * TICK_S)


def test_a_leader_that_thaws_in_time_goes_on() -> None:
    """A resumed leader renews its lease immediately, so a later loss counts from that renewal."""
    assert missed(4, (Pause, 2), (Resume, 0.5)) == pytest.approx(2.5, abs=2 * TICK_S)
    assert missed(4, (Pause, 2), (Resume, 0.5), (Kill, 0)) == pytest.approx(2 + 8, abs=3 * TICK_S)


def test_an_election_begins_when_the_lease_has_ended() -> None:
    """If both a lease and an election time are configured, the two delays add up."""
    both = LEASED.replace("lease:", "election: 1s, lease:")
    assert missed(1, (Kill, 0), text=both) == pytest.approx(8, abs=3 * TICK_S)


STORED = f"{LEASED.replace('renewed: 5s', 'renewed: 5s, in: store')}dependencies: [{{name: store}}]\n"


@settings(max_examples=examples(40), deadline=None)
@given(st.floats(0.1, 30), st.floats(0.1, 20), st.sampled_from(LOSSES))
def test_a_store_that_is_away_for_less_than_the_lease_is_not_missed(
    moment: float, away: float, loss: Callable[[str], LeverCall]
) -> None:
    """The leader keeps leading until its lease expires. After that, there is no leader until the store is back."""
    left = 8 - moment % 5
    found = without_store(moment, away, loss)
    assert found == pytest.approx(max(0.0, away - left), abs=3 * TICK_S)


def without_store(moment: float, away: float, loss: Callable[[str], LeverCall]) -> float:
    """Return the seconds without a leader if the lease store is lost for ``away`` seconds, starting at ``moment``."""
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)
    environment = SimulatedEnvironment(described(STORED), clock, marker="m")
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
