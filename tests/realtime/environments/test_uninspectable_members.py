"""Tests for members that cannot be inspected, like setuid programs: never reported as down or silently left running."""

import asyncio
import ctypes
import os
import sys
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.faults import Kill, LeverCall, Pause, Start
from tests.support.run.virtual_runs import parse_test_environment

UNDUMPABLE = (
    "import ctypes, os, socket, sys, time; os.path.exists(sys.argv[2]) and ctypes.CDLL(None).prctl(4, 0, 0, 0, 0); "
    "kept = socket.create_server(('127.0.0.1', int(sys.argv[1]))); time.sleep(600)"
)
MESH = f"""
version: 1
name: hidden
kind: process
members: {{count: 2, name: "node-${{index}}"}}
ports: [main]
command: [{sys.executable}, -I, -S, -c, "{UNDUMPABLE}", "${{member.port.main}}", "${{member.dir}}/../forbid-${{member.name}}"]
ready: {{tcp: {{address: "${{member.host}}:${{member.port.main}}"}}, within: 10s}}
"""
_VERSION_3 = 0x20080522
_INSPECTION_CAPABILITIES = 1 << 19 | 1 << 21 | 1 << 38
"""CAP_SYS_PTRACE, CAP_SYS_ADMIN and CAP_PERFMON, each of which allows inspecting non-dumpable processes."""

_GET_SECUREBITS, _SET_SECUREBITS, _NO_ROOT = 27, 28, 1


class _Header(ctypes.Structure):
    _fields_ = (("version", ctypes.c_uint32), ("pid", ctypes.c_int))


class _Set(ctypes.Structure):
    _fields_ = (("effective", ctypes.c_uint32), ("permitted", ctypes.c_uint32), ("inheritable", ctypes.c_uint32))


def _change_effective(change: Callable[[int], int]) -> int:
    """Change this thread's effective capabilities and return the previous ones."""
    libc, header, halves = ctypes.CDLL(None, use_errno=True), _Header(_VERSION_3, 0), (_Set * 2)()
    assert libc.capget(ctypes.byref(header), halves) == 0
    before = int(halves[0].effective) | int(halves[1].effective) << 32
    halves[0].effective, halves[1].effective = change(before) & 0xFFFFFFFF, change(before) >> 32
    assert libc.capset(ctypes.byref(header), halves) == 0, os.strerror(ctypes.get_errno())
    return before


@pytest.fixture(autouse=True)
def as_an_ordinary_user() -> Iterator[None]:
    """Drop the capabilities that let root inspect any process. Child processes get no capabilities at all."""
    libc = ctypes.CDLL(None, use_errno=True)
    securebits = libc.prctl(_GET_SECUREBITS, 0, 0, 0, 0)
    if os.geteuid() == 0:
        assert libc.prctl(_SET_SECUREBITS, securebits | _NO_ROOT, 0, 0, 0) == 0, os.strerror(ctypes.get_errno())
    before = _change_effective(lambda now: now & ~_INSPECTION_CAPABILITIES)
    yield
    _change_effective(lambda _: before)
    if os.geteuid() == 0:
        libc.prctl(_SET_SECUREBITS, securebits, 0, 0, 0)


def prepare_environment(tmp_path: Path) -> ProcessEnvironment:
    return ProcessEnvironment.prepare(
        tmp_path / "environment",
        parse_test_environment(MESH),
        environment_id="hidden",
        marker=ulid(SystemClock()),
        overrides={},
    )


Work = Callable[[ProcessEnvironment], Awaitable[None]]


@pytest.fixture
def hidden(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[Work], None]:
    """Return a function that deploys two members, restarts node-2 as uninspectable, runs ``work`` and tears down."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))

    def execute(work: Work) -> None:
        environment = prepare_environment(tmp_path)

        async def whole() -> None:
            try:
                await environment.deploy()
                (Path(environment.data_folder) / "forbid-node-2").touch()
                await environment.pull(Kill("node-2"))
                await environment.pull(Start("node-2"))
                await work(environment)
            finally:
                left = await environment.teardown()
                await environment.close()
            assert left == ()

        asyncio.run(whole())

    return execute


def pid_of(environment: ProcessEnvironment, member: str) -> int:
    return environment._processes.spawned[member].pid


def test_uninspectable_member_is_not_reported_as_down(hidden: Callable[[Work], None]) -> None:
    """If a running member's marker cannot be read, observation raises an error that names the member."""

    async def work(environment: ProcessEnvironment) -> None:
        assert {one.member for one in processes.find_marked(environment.marker)} == {"node-1"}
        with pytest.raises(
            EnvironmentProblem, match=rf"node-2 is running \(pid {pid_of(environment, 'node-2')}\).*cannot inspect its process"
        ):
            await environment.observe()

    hidden(work)


@pytest.mark.parametrize("call", [Kill("node-2"), Pause("node-2"), Start("node-2")])
def test_actions_fail_on_an_uninspectable_member(hidden: Callable[[Work], None], call: LeverCall) -> None:
    """Every action is rejected, since a kill would hit no process and a start would create a second one."""

    async def work(environment: ProcessEnvironment) -> None:
        before = pid_of(environment, "node-2")
        with pytest.raises(EnvironmentProblem, match="node-2 is running"):
            await environment.pull(call)
        assert pid_of(environment, "node-2") == before
        assert processes.read_process_stat(before) is not None

    hidden(work)


def test_another_process_finds_the_uninspectable_member(hidden: Callable[[Work], None]) -> None:
    """The watchdog and ``recover`` are not the member's parent, so they recognise it by its arguments and kill it."""

    async def work(environment: ProcessEnvironment) -> None:
        other = ProcessEnvironment.from_state(environment.state)
        with pytest.raises(EnvironmentProblem, match="node-2 is running"):
            await other.observe()
        pid = pid_of(environment, "node-2")
        assert await other.teardown() == ()
        await other.close()
        stat = processes.read_process_stat(pid)
        assert stat is None or stat[0] == "Z"

    hidden(work)


def test_deploy_fails_if_members_are_uninspectable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Members that cannot be observed or found again are rejected before any fault, and are killed on teardown."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    text = MESH.replace("${member.dir}/../forbid-${member.name}", "/")
    environment = ProcessEnvironment.prepare(
        tmp_path / "environment",
        parse_test_environment(text),
        environment_id="hidden",
        marker=ulid(SystemClock()),
        overrides={},
    )

    async def whole() -> None:
        with pytest.raises(EnvironmentProblem, match=r"node-[12] is running") as refused:
            await environment.deploy()
        assert "PR_SET_DUMPABLE" in refused.value.hint
        assert await environment.teardown() == ()
        await environment.close()

    asyncio.run(whole())
    assert all(child.poll() is not None for child in environment._processes.spawned.values())


def test_exited_uninspectable_member_is_down(hidden: Callable[[Work], None]) -> None:
    """Once an uninspectable member has exited, it is simply reported as down."""

    async def work(environment: ProcessEnvironment) -> None:
        os.kill(pid_of(environment, "node-2"), 9)
        environment._processes.spawned["node-2"].wait()
        assert not (await environment.observe())["node-2"].up

    hidden(work)
