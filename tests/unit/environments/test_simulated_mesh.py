"""Tests for the guarantees of the simulated leader-based mesh and of virtual time."""

import asyncio
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.faults import Kill, LeverCall, LinkPolicy, PacketCounts, Pause, Resume, Shape, Start, Unshape
from meshkit_chaos.slo import Duration, Ratio
from tests.support.run.virtual_runs import ENVIRONMENT, parse_test_environment
from tests.support.thoroughness import examples

MEMBERS = ["node-1", "node-2", "node-3", "node-4", "node-5"]
PROCESS_ACTIONS = st.builds(
    lambda lever, member: lever(member), st.sampled_from([Kill, Start, Pause, Resume]), st.sampled_from(MEMBERS)
)
CUTS = st.builds(
    lambda member, towards, layer: Shape(
        member=member, towards=tuple(towards), policy=LinkPolicy(cut=True), layer=layer, lasting=Duration.parse("60s")
    ),
    st.sampled_from(MEMBERS),
    st.lists(st.sampled_from(MEMBERS), unique=True, min_size=1),
    st.sampled_from(["split", "other"]),
)
HEALS = st.builds(
    lambda member, layer: Unshape(member=member, layer=layer), st.sampled_from(MEMBERS), st.sampled_from(["split", "other"])
)
CALLS = st.one_of(PROCESS_ACTIONS, CUTS, HEALS)
ELECTION_S, REJOIN_S = 1.5, 0.2


async def _apply_and_record_leaders(
    environment: SimulatedEnvironment, changes: list[tuple[LeverCall, float]], seen: list[tuple[float, frozenset[str]]]
) -> None:
    loop = asyncio.get_running_loop()
    await environment.deploy()
    await asyncio.sleep(ELECTION_S + REJOIN_S)
    for call, pause in changes:
        await environment.pull(call)
        end = loop.time() + pause
        while loop.time() < end:
            seen.append((loop.time(), await environment.holders("leader")))
            await asyncio.sleep(0.1)
    await environment.close()


def make_simulated_environment() -> tuple[VirtualTimeLoop, SimulatedEnvironment]:
    loop = VirtualTimeLoop()
    text = ENVIRONMENT.replace("count: 3", "count: 5")
    return loop, SimulatedEnvironment(parse_test_environment(text), VirtualClock(loop), marker="m")


@settings(max_examples=examples(40), deadline=None)
@given(st.lists(st.tuples(CALLS, st.sampled_from([0.05, 0.7, 2.5])), max_size=8))
def test_at_most_one_member_holds_the_role(changes: list[tuple[LeverCall, float]]) -> None:
    """Under any sequence of actions, there are never two leaders and a dead member is never the leader."""
    loop, environment = make_simulated_environment()
    seen: list[tuple[float, frozenset[str]]] = []
    run_in_virtual_time(loop, _apply_and_record_leaders(environment, changes, seen))
    assert all(len(holders) <= 1 for _, holders in seen)
    state = environment.mesh
    if seen and seen[-1][1]:
        (last,) = seen[-1][1]
        assert state.members[last].up


@settings(max_examples=examples(40), deadline=None)
@given(st.lists(PROCESS_ACTIONS, max_size=8))
def test_a_majority_has_a_leader_after_the_election_time(changes: list[LeverCall]) -> None:
    """Given enough time, a mesh with a majority has an available leader, and one without a majority has none."""
    loop, environment = make_simulated_environment()
    seen: list[tuple[float, frozenset[str]]] = []
    run_in_virtual_time(
        loop, _apply_and_record_leaders(environment, [*((call, 0.0) for call in changes), (Kill("node-5"), 6.0)], seen)
    )
    able = {name for name, member in environment.mesh.members.items() if member.available}
    holders = seen[-1][1]
    assert bool(holders) is (2 * len(able) > len(MEMBERS))
    assert holders <= able


@settings(max_examples=examples(40), deadline=None)
@given(CALLS, st.lists(CALLS, max_size=4))
def test_actions_are_idempotent(call: LeverCall, before: list[LeverCall]) -> None:
    """Running an action twice leaves every member in the same state as running it once."""

    async def work(environment: SimulatedEnvironment) -> tuple[Any, Any]:
        await environment.deploy()
        for one in before:
            await environment.pull(one)
        await environment.pull(call)
        once = await environment.observe()
        await environment.pull(call)
        twice = await environment.observe()
        await environment.close()
        return once, twice

    loop, environment = make_simulated_environment()
    once, twice = run_in_virtual_time(loop, work(environment))
    assert {name: structs.replace(state, counts={}) for name, state in once.items()} == {
        name: structs.replace(state, counts={}) for name, state in twice.items()
    }


def cut(member: str, *towards: str, lasting: str = "60s") -> Shape:
    return Shape(member=member, towards=towards, policy=LinkPolicy(cut=True), layer="split", lasting=Duration.parse(lasting))


async def _leader(environment: SimulatedEnvironment) -> str:
    (leader,) = await environment.holders("leader")
    return leader


@pytest.mark.parametrize("outwards", [True, False], ids=["from the leader", "to the leader"])
def test_leader_cut_off_from_the_majority_is_replaced(outwards: bool) -> None:
    """If the leader's links to or from a majority are cut, another member leads after the election time."""
    loop, environment = make_simulated_environment()

    async def work() -> tuple[str, str]:
        await environment.deploy()
        await asyncio.sleep(ELECTION_S)
        first = await _leader(environment)
        others = [name for name in MEMBERS if name != first]
        for call in [cut(first, *others)] if outwards else [cut(name, first) for name in others]:
            await environment.pull(call)
        await asyncio.sleep(ELECTION_S + 0.01)
        second = await _leader(environment)
        await environment.close()
        return first, second

    first, second = run_in_virtual_time(loop, work())
    assert first != second


def test_cutting_off_a_minority_keeps_the_leader() -> None:
    """Partitioning a minority away from the leader does not change the leader."""
    loop, environment = make_simulated_environment()

    async def work() -> tuple[str, str]:
        await environment.deploy()
        await asyncio.sleep(ELECTION_S)
        first = await _leader(environment)
        off = [name for name in MEMBERS if name != first][:2]
        for name in off:
            await environment.pull(cut(name, *(other for other in MEMBERS if other not in off)))
        await asyncio.sleep(2 * ELECTION_S)
        second = await _leader(environment)
        await environment.close()
        return first, second

    first, second = run_in_virtual_time(loop, work())
    assert first == second


def test_network_layers_are_counted_separately_and_expire() -> None:
    """Each layer is reported under its own name with its packet counts, until it is removed or expires."""
    loop, environment = make_simulated_environment()

    async def work() -> list[Any]:
        await environment.deploy()
        lossy = LinkPolicy(loss=Ratio(0.25), delay=Duration.parse("5ms"))
        towards = ("node-2", "node-3")
        await environment.pull(Shape(member="node-1", towards=towards, policy=lossy, layer="b", lasting=Duration.parse("2s")))
        await environment.pull(cut("node-1", "node-4", lasting="10s"))
        await asyncio.sleep(1)
        seen = [(await environment.observe())["node-1"]]
        await asyncio.sleep(1)
        seen.append((await environment.observe())["node-1"])
        await environment.pull(Unshape(member="node-1", layer="split"))
        seen.append((await environment.observe())["node-1"])
        await environment.close()
        return seen

    both, one, none = run_in_virtual_time(loop, work())
    assert (both.layers, one.layers, none.layers) == (("b", "split"), ("split",), ())
    assert both.counts["split"].dropped == both.counts["split"].seen == 100
    assert both.counts["b"] == PacketCounts(seen=200, dropped=50, delayed=150, duplicated=0, reordered=0, corrupted=0)


def test_an_unknown_member_or_role_is_an_error() -> None:
    """An action on an unknown member, or a query for an unknown role, raises an error."""
    loop, environment = make_simulated_environment()

    async def work() -> None:
        await environment.deploy()
        with pytest.raises(EnvironmentProblem, match="no member 'node-50'"):
            await environment.pull(Kill("node-50"))
        with pytest.raises(EnvironmentProblem, match="no role 'follower'"):
            await environment.holders("follower")
        await environment.close()

    run_in_virtual_time(loop, work())


def test_restarted_member_has_a_new_identity() -> None:
    """A restart changes the member's identity, so that effect and revert checks can detect it."""
    loop, environment = make_simulated_environment()

    async def work() -> tuple[str, str]:
        await environment.deploy()
        first = (await environment.observe())["node-2"].identity
        await environment.pull(Kill("node-2"))
        await environment.pull(Start("node-2"))
        second = (await environment.observe())["node-2"].identity
        await environment.close()
        return first, second

    first, second = run_in_virtual_time(loop, work())
    assert first != second


def test_virtual_time_detects_deadlock() -> None:
    """A task that waits for an event that can never happen raises an error instead of hanging."""
    loop = VirtualTimeLoop()

    async def forever() -> None:
        await asyncio.Event().wait()

    with pytest.raises(RuntimeError, match="never happen"):
        run_in_virtual_time(loop, forever())


def test_virtual_time_passes_only_by_waiting() -> None:
    """An hour's sleep advances the virtual clock by exactly an hour, and the loop is closed afterwards."""
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)

    async def hour() -> int:
        before = clock.monotonic_ns()
        await asyncio.sleep(3600)
        return clock.monotonic_ns() - before

    assert run_in_virtual_time(loop, hour()) == 3600 * 10**9
    assert loop.is_closed()
