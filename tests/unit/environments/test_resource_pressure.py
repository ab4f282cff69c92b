"""Tests for resource pressure on real processes: each limit is measured, and nothing remains after the revert."""

import asyncio
import errno
import textwrap
from collections.abc import Callable

from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.environments.commands.processes import find_marked
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments.descriptor_limit import (
    count_free_descriptors,
    limit_with_headroom,
)
from meshkit_chaos.environments.kinds.process.impairments.full_disk import allocate_all_but
from meshkit_chaos.faults import CATALOGUE, ConditionName, Kill, Start
from tests.support.environments.limited_members import Work, environment_yaml, make_aim, run

__all__ = ["run"]  # fixtures


BUSY = "while :; do (while :; do :; done); done"


def test_member_is_limited_to_its_cpu_share(run: Callable[[str, ConditionName, Work], None]) -> None:
    """The limit covers child processes and survives a restart, while the other member stays unlimited."""
    fault, aim = CATALOGUE["cpu-pressure"], make_aim(share="20%")

    async def work(environment: ProcessEnvironment) -> None:
        before = await environment.observe()
        for call in fault.inject(aim):
            await environment.pull(call)
        for call in (Kill("node-1"), Start("node-1")):
            await environment.pull(call)
        seen = await environment.observe()
        while seen["node-1"].conditions["it"].figures["times held back"] < 3:
            await asyncio.sleep(0.05)
            seen = await environment.observe()
        assert fault.effect(aim, "node-1", before, seen) is None
        assert fault.toll is not None
        assert fault.toll(aim, "node-1", before, seen) is None
        assert seen["node-2"].conditions == {}
        for call in fault.revert(aim):
            await environment.pull(call)
        assert (await environment.observe())["node-1"].conditions == {}

    run(environment_yaml(BUSY), "limit-cpu", work)


@given(st.integers(0, 2**20), st.integers(4096, 2**20), st.integers(4096, 2**20))
def test_disk_that_rejects_large_allocations_is_still_filled(room: int, largest: int, left: int) -> None:
    """Smaller allocations are used until less than one block is free beyond the requested amount."""
    sizes = [room]

    def take(size: int) -> None:
        if size > largest:
            raise OSError(errno.ENOSPC, "No space left on device")
        sizes.append(sizes[-1] - size)

    allocate_all_but(left, free_bytes=lambda: sizes[-1], take=take)
    assert sizes[-1] < left + 4096
    assert sizes[-1] >= min(room, left), "no more than asked for"


MEMORY_HOG = """import time
kept = []
while True:
    if len(kept) < 100:
        kept.append(b"x" * 2**20)
    time.sleep(0.02)
"""


def test_only_the_target_is_killed_by_the_memory_limit(run: Callable[[str, ConditionName, Work], None]) -> None:
    """The other member grows freely. The target is killed again if restarted under the fault, and is up after the revert."""
    fault, aim = CATALOGUE["memory-pressure"], make_aim(left="8mb")

    async def work(environment: ProcessEnvironment) -> None:
        before = await environment.observe()
        for call in fault.inject(aim):
            await environment.pull(call)
        for calls in ((), (Start("node-1"),)):
            for call in calls:
                await environment.pull(call)
            seen = await environment.observe()
            while seen["node-1"].up:
                await asyncio.sleep(0.1)
                seen = await environment.observe()
            assert fault.effect(aim, "node-1", before, seen) is None
            assert fault.toll is not None
            assert fault.toll(aim, "node-1", before, seen) is None
            assert seen["node-1"].conditions["it"].figures["processes killed"] >= 1
            assert seen["node-2"].up
        for call in fault.revert(aim):
            await environment.pull(call)
        after = await environment.observe()
        assert after["node-1"].up
        assert after["node-1"].conditions == {}

    text = environment_yaml("exec python3 hungry.py") + "\nfiles:\n  hungry.py: |\n" + textwrap.indent(MEMORY_HOG, "    ")
    run(text, "limit-memory", work)


def test_killed_member_is_restarted_although_its_child_survived(run: Callable[[str, ConditionName, Work], None]) -> None:
    """The kernel kills only the largest process. The revert ends the others, and starts the member again."""
    fault, aim = CATALOGUE["memory-pressure"], make_aim(left="8mb")

    async def work(environment: ProcessEnvironment) -> None:
        for call in fault.inject(aim):
            await environment.pull(call)
        killed, orphans = 0.0, []
        while not killed or len(orphans) > 1:
            await asyncio.sleep(0.1)
            killed = (await environment.observe())["node-1"].conditions["it"].figures["processes killed"]
            orphans = [found for found in find_marked(environment.marker) if found.member == "node-1"]
        assert len(orphans) == 1
        for call in fault.revert(aim):
            await environment.pull(call)
        assert orphans[0].identity not in {found.identity for found in find_marked(environment.marker)}
        assert (await environment.observe())["node-1"].up

    script = "sleep 300 & exec python3 hungry.py"
    run(environment_yaml(script) + "\nfiles:\n  hungry.py: |\n" + textwrap.indent(MEMORY_HOG, "    "), "limit-memory", work)


@given(st.frozensets(st.integers(0, 60)), st.integers(0, 40))
def test_descriptor_limit_leaves_exactly_the_requested_headroom(is_open: frozenset[int], more: int) -> None:
    """Free descriptor numbers between open ones count, and a limit that is higher by one would leave one too many."""
    limit = limit_with_headroom(more, is_open)
    assert count_free_descriptors(limit, is_open) == more
    assert count_free_descriptors(limit + 1, is_open) == more + 1
