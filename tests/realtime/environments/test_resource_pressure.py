"""Tests for resource pressure on real processes: each limit is measured, and nothing remains after the revert."""

import asyncio
import errno
import os
import resource
import sys
import textwrap
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands.processes import find_marked
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.environments.kinds.process.impairments.descriptor_limit import (
    count_free_descriptors,
    limit_with_headroom,
)
from meshkit_chaos.environments.kinds.process.impairments.full_disk import allocate_all_but
from meshkit_chaos.faults import CATALOGUE, Aim, ConditionName, Kill, ParameterValue, Start
from meshkit_chaos.slo import Duration
from tests.support.run.virtual_runs import parse_test_environment

BUSY = "while :; do (while :; do :; done); done"
Work = Callable[[ProcessEnvironment], Awaitable[None]]


def environment_yaml(script: str, more: str = "") -> str:
    return f"""
version: 1
name: pressed
kind: process
members: {{count: 2, name: "node-${{index}}"}}
command: [sh, -c, '{script}']
{more}"""


def make_aim(**parameters: ParameterValue) -> Aim:
    nodes = ("node-1", "node-2")
    return Aim(node="it", targets=nodes[:1], members=nodes, parameters=parameters, lasting=Duration.parse("1m"))


def read_first_member_log(environment: ProcessEnvironment) -> str:
    return Path(environment.state.members[0].log).read_text(encoding="utf-8")


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str, ConditionName, Work], None]:
    """Return a function that deploys, runs ``work``, tears down and checks that no cgroup or mount is left."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))

    def execute(text: str, needs: ConditionName, work: Work) -> None:
        if reason := condition_unavailable_reason(needs):
            pytest.skip(reason)
        environment = ProcessEnvironment.prepare(
            tmp_path / "environment",
            parse_test_environment(text),
            environment_id="pressed",
            marker=ulid(SystemClock()),
            overrides={},
        )

        async def whole() -> None:
            try:
                await environment.deploy()
                await work(environment)
            finally:
                assert await environment.teardown() == ()
                await environment.close()

        asyncio.run(whole())
        groups = [Path(path) for path, _, _ in os.walk("/sys/fs/cgroup") if environment.marker in Path(path).name]
        assert groups == []
        assert environment.marker not in Path("/proc/self/mountinfo").read_text(encoding="utf-8")

    return execute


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


def test_disk_is_filled_and_freed(run: Callable[[str, ConditionName, Work], None]) -> None:
    """Only the target's disk fills up. Writes fail, its log continues, and existing data survives a restart."""
    fault, aim = CATALOGUE["disk-full"], make_aim(left="0b")

    async def work(environment: ProcessEnvironment) -> None:
        one, other = (Path(spec.folder) for spec in environment.state.members)
        (one / "kept").write_text("of before", encoding="ascii")
        before = await environment.observe()
        for call in fault.inject(aim):
            await environment.pull(call)
        assert fault.effect(aim, "node-1", before, await environment.observe()) is None
        with pytest.raises(OSError, match="No space left"):
            (one / "more").write_bytes(b"x" * 100_000)
        (other / "more").write_bytes(b"x" * 100_000)
        for call in (Kill("node-1"), *fault.revert(aim)):
            await environment.pull(call)
        assert (await environment.observe())["node-1"].conditions == {}
        (one / "more").write_bytes(b"x" * 100_000)
        assert (one / "kept").read_text(encoding="ascii") == "of before"
        assert read_first_member_log(environment) == "started\nstarted\n"

    run(environment_yaml("echo started; exec sleep 300", "disk: 16mb"), "fill-disk", work)


def test_space_freed_on_a_full_disk_stays_available(run: Callable[[str, ConditionName, Work], None]) -> None:
    """Space that the member frees stays free after a restart, and raising ``left`` adds exactly that much more."""
    fault = CATALOGUE["disk-full"]

    async def work(environment: ProcessEnvironment) -> None:
        folder = Path(environment.state.members[0].folder)

        def free_bytes() -> int:
            seen = os.statvfs(folder)
            return seen.f_bavail * seen.f_frsize

        (folder / "old").write_bytes(b"x" * 2**20)
        for call in fault.inject(make_aim(left="0b")):
            await environment.pull(call)
        (folder / "old").unlink()
        for call in (Kill("node-1"), Start("node-1")):
            await environment.pull(call)
        assert free_bytes() == 2**20
        for call in fault.inject(make_aim(left="3mb")):
            await environment.pull(call)
        assert free_bytes() == 4 * 2**20
        for call in fault.revert(make_aim(left="3mb")):
            await environment.pull(call)

    run(environment_yaml("exec sleep 300", "disk: 16mb"), "fill-disk", work)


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


@pytest.mark.parametrize(
    ("kind", "left", "says"),
    [("disk-full", "1gb", "took no space away"), ("descriptors", 100_000.0, "it had open; lower `left`")],
)
def test_limit_above_available_resources_has_no_effect(
    run: Callable[[str, ConditionName, Work], None], kind: str, left: ParameterValue, says: str
) -> None:
    """The fault reports why it did not take effect, and leaves no trace after the revert."""
    fault, aim = CATALOGUE[kind], make_aim(left=left)

    async def work(environment: ProcessEnvironment) -> None:
        before = await environment.observe()
        for call in fault.inject(aim):
            await environment.pull(call)
        assert says in (fault.effect(aim, "node-1", before, await environment.observe()) or "")
        for call in fault.revert(aim):
            await environment.pull(call)
        assert (await environment.observe())["node-1"].conditions == {}

    run(environment_yaml("exec sleep 300", "disk: 16mb"), "fill-disk", work)


WRITER = """import os
file = os.open("data", os.O_CREAT | os.O_WRONLY)
while True:
    os.pwrite(file, b"x" * 4096, 0)
    os.fdatasync(file)
"""


@pytest.mark.parametrize("limit", [{"operations": 20.0}, {"rate": "64kb"}], ids=str)
def test_disk_io_is_throttled_to_the_limit(
    run: Callable[[str, ConditionName, Work], None], limit: dict[str, ParameterValue]
) -> None:
    """The disk's own counters show no more than the limit, and nearly that much when the member wants more."""
    fault, aim = CATALOGUE["io-pressure"], make_aim(**limit)

    async def work(environment: ProcessEnvironment) -> None:
        before = await environment.observe()
        data = Path(environment.state.members[0].folder, "data")
        while not await asyncio.to_thread(lambda: data.exists() and data.stat().st_size):  # its page must be cached
            await asyncio.sleep(0.1)
            before = await environment.observe()
        for call in fault.inject(aim):
            await environment.pull(call)
        seen = await environment.observe()
        assert fault.effect(aim, "node-1", before, seen) is None
        assert fault.toll is not None
        while seen["node-1"].conditions["it"].figures["seconds"] < 2:  # the proof needs more than one second's allowance
            await asyncio.sleep(0.1)
            seen = await environment.observe()
        assert fault.toll(aim, "node-1", before, seen) is None
        assert seen["node-2"].conditions == {}
        for call in fault.revert(aim):
            await environment.pull(call)
        assert (await environment.observe())["node-1"].conditions == {}

    text = (
        environment_yaml("exec python3 writer.py", "disk: 16mb")
        + "\nfiles:\n  writer.py: |\n"
        + textwrap.indent(WRITER, "    ")
    )
    run(text, "limit-io", work)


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


DESCRIPTOR_HOG = """import time
kept = []
while True:
    try:
        kept.append(open("greedy.py"))
    except OSError:
        pass
    time.sleep(0.01 if len(kept) < 500 else 1)
"""


def test_member_can_open_only_the_remaining_descriptors(run: Callable[[str, ConditionName, Work], None]) -> None:
    """Raising ``left`` raises the limit by that amount, and a member restarted under the fault keeps the same limit."""
    fault, aim = CATALOGUE["descriptors"], make_aim(left=10.0)

    async def until_out(environment: ProcessEnvironment, aim: Aim) -> float:
        assert fault.toll is not None
        before = seen = await environment.observe()
        while fault.toll(aim, "node-1", before, seen) is not None:
            await asyncio.sleep(0.05)
            seen = await environment.observe()
        return seen["node-1"].conditions["it"].figures["open files at most"]

    async def work(environment: ProcessEnvironment) -> None:
        limits = []
        for wanted in (aim, make_aim(left=40.0)):
            for call in fault.inject(wanted):
                await environment.pull(call)
            limits.append(await until_out(environment, wanted))
        assert limits[1] == limits[0] + 30
        for call in (Kill("node-1"), Start("node-1")):
            await environment.pull(call)
        assert await until_out(environment, make_aim(left=40.0)) == limits[1]
        for call in fault.revert(aim):
            await environment.pull(call)
        assert (await environment.observe())["node-1"].conditions == {}

    text = (
        environment_yaml(f"exec {sys.executable} greedy.py")
        + "\nfiles:\n  greedy.py: |\n"
        + textwrap.indent(DESCRIPTOR_HOG, "    ")
    )
    run(text, "limit-descriptors", work)


@given(st.frozensets(st.integers(0, 60)), st.integers(0, 40))
def test_descriptor_limit_leaves_exactly_the_requested_headroom(is_open: frozenset[int], more: int) -> None:
    """Free descriptor numbers between open ones count, and a limit that is higher by one would leave one too many."""
    limit = limit_with_headroom(more, is_open)
    assert count_free_descriptors(limit, is_open) == more
    assert count_free_descriptors(limit + 1, is_open) == more + 1


SUPERVISOR = """import os, resource, subprocess, sys, time
resource.setrlimit(resource.RLIMIT_NOFILE, (300, 500))
gaps = [os.open("keeper.py", os.O_RDONLY) for _ in range(40)]
for one in gaps[::2]:
    os.close(one)
subprocess.Popen(["sh", "-c", "ulimit -Sn 400; exec sleep 300"])
open("ready", "w").close()
time.sleep(300)
"""


def test_each_process_gets_its_own_limit_back(run: Callable[[str, ConditionName, Work], None]) -> None:
    """A server and its supervisor get their different limits back. Under the fault, neither can open another file."""
    fault, aim = CATALOGUE["descriptors"], make_aim(left=0.0)

    async def work(environment: ProcessEnvironment) -> None:
        def limits() -> list[int]:
            found = [one for one in find_marked(environment.marker) if one.member == "node-1"]
            try:
                return sorted(resource.prlimit(one.pid, resource.RLIMIT_NOFILE)[0] for one in found)
            except ProcessLookupError:  # a Python launcher that has just exited
                return limits()

        while limits() != [300, 400]:  # noqa: ASYNC110  # external processes offer no event to await
            await asyncio.sleep(0.05)
        before = await environment.observe()
        for call in fault.inject(aim):
            await environment.pull(call)
        assert max(limits()) < 10, "the lowest number that is free is the limit"
        assert fault.effect(aim, "node-1", before, await environment.observe()) is None
        for call in fault.revert(aim):
            await environment.pull(call)
        assert limits() == [300, 400]

    text = environment_yaml("exec python3 keeper.py") + "\nfiles:\n  keeper.py: |\n" + textwrap.indent(SUPERVISOR, "    ")
    run(text, "limit-descriptors", work)
