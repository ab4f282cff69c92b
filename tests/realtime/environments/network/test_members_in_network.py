"""Tests for process members in an isolated network: shaping, observation, and removal on teardown."""

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands import allowlist, processes
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.users import user_switch_unavailable_reason
from meshkit_chaos.faults import SWITCH, Kill, LinkPolicy, MemberState, Shape, Start, Unshape
from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.slo import CommandCheck, Duration, HttpCheck, TcpCheck
from tests.support.environments.network.network_traces import NetworkTraces
from tests.support.run.virtual_runs import parse_test_environment

WITHIN = Duration.parse("5s")
SERVERS = f"""
version: 1
name: servers
kind: process
network: isolated
members: {{count: 3, name: "node-${{index}}"}}
ports: [http]
command: ["{sys.executable}", -ISm, http.server, --bind, "${{member.host}}", "${{member.port.http}}"]
ready: {{tcp: {{address: "${{member.host}}:${{member.port.http}}"}}, within: 20s}}
clients:
  - {{name: load, command: [sleep, "300"]}}
"""
InNetwork = Callable[[Callable[[ProcessEnvironment], Awaitable[Any]]], Any]
OTHERS = ("node-2", "node-3", "load")
CUT = Shape(member="node-1", towards=OTHERS, policy=LinkPolicy(cut=True), layer="cut", lasting=Duration.parse("60s"))
LIFT = Unshape(member="node-1", layer="cut")


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, possible: None) -> Path:
    """The environment's state directory. Member data goes under the test's directory."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    return tmp_path / "environment"


@pytest.fixture
def in_network(folder: Path) -> InNetwork:
    """Return a function that deploys, runs ``work``, always tears down, and checks that nothing is left."""

    return lambda work: run_deployed(folder, work)


def run_deployed[T](folder: Path, work: Callable[[ProcessEnvironment], Awaitable[T]], text: str = SERVERS) -> T:
    """Deploy the environment file ``text``, run ``work``, always tear down, and check that nothing is left."""
    environment = ProcessEnvironment.prepare(
        folder, parse_test_environment(text), environment_id="servers", marker=ulid(SystemClock()), overrides={}
    )

    async def whole() -> T:
        traces = None
        try:
            await environment.deploy()
            traces = NetworkTraces.of(environment.marker)
            return await work(environment)
        finally:
            left = await environment.teardown()
            await environment.close()
            assert left == ()
            if traces is not None:
                traces.assert_gone()

    return asyncio.run(whole())


def layers(seen: dict[str, MemberState]) -> dict[str, tuple[str, ...]]:
    return {name: state.layers for name, state in seen.items() if state.layers}


def test_isolated_network_adds_the_shaping_actions() -> None:
    """The ``shape`` and ``unshape`` actions exist only in an environment with an isolated network."""
    with_network, without = parse_test_environment(SERVERS), parse_test_environment(SERVERS.replace("network: isolated\n", ""))
    assert set(capabilities_of(with_network).levers) - set(capabilities_of(without).levers) == {"shape", "unshape"}


def test_without_a_network_links_cannot_be_shaped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """On loopback, shaping a link is an error that says that an isolated network is needed."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    text = "version: 1\nname: s\nkind: process\nmembers: {count: 2, name: 'node-${index}'}\ncommand: [sleep, '60']\n"

    async def work() -> None:
        environment = ProcessEnvironment.prepare(
            tmp_path / "e", parse_test_environment(text), environment_id="s", marker=ulid(SystemClock()), overrides={}
        )
        try:
            await environment.deploy()
            with pytest.raises(EnvironmentProblem, match="no isolated network, which network faults need"):
                await environment.pull(CUT)
        finally:
            await environment.teardown()
            await environment.close()

    asyncio.run(work())


def test_layers_are_seen_and_lifted(in_network: InNetwork) -> None:
    """Applying and removing a layer are both idempotent, and the switch is observed alongside the members."""

    async def work(environment: ProcessEnvironment) -> None:
        before = await environment.observe()
        assert set(before) == {"node-1", "node-2", "node-3", "load", SWITCH}
        assert all(state.up for state in before.values())
        assert layers(before) == {}
        for _ in range(2):
            await environment.pull(CUT)
            assert layers(await environment.observe()) == {"node-1": ("cut",)}
        for _ in range(2):
            await environment.pull(LIFT)
            assert layers(await environment.observe()) == {}

    in_network(work)


def test_a_layer_outlives_a_restart_of_its_member(in_network: InNetwork) -> None:
    """A member's layers stay visible while it is dead, and still apply after it is restarted."""

    async def work(environment: ProcessEnvironment) -> None:
        await environment.pull(CUT)
        await environment.pull(Kill("node-1"))
        dead = (await environment.observe())["node-1"]
        assert (dead.up, dead.layers) == (False, ("cut",))
        await environment.pull(Start("node-1"))
        back = (await environment.observe())["node-1"]
        assert (back.up, back.layers) == (True, ("cut",))

    in_network(work)


@pytest.mark.skipif(bool(user_switch_unavailable_reason()), reason="only root starts others")
def test_member_in_a_network_can_run_as_another_user(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Entering the network needs root, but the program itself then runs as the configured user."""
    text = SERVERS.replace('command: [sleep, "300"]', 'command: [sleep, "300"], user: daemon')

    monkeypatch.setattr("tempfile.tempdir", None)  # other users cannot enter the test's directory

    async def work(environment: ProcessEnvironment) -> dict[str, str]:
        marked = processes.find_marked(environment.marker)
        return {one.member: Path(f"/proc/{one.pid}").owner() for one in marked}  # noqa: ASYNC240  # a quick stat call

    users = run_deployed(folder, work, text)
    assert (users["load"], users["node-1"]) == ("daemon", "root")


def test_member_is_observed_as_its_program_not_its_launcher(in_network: InNetwork) -> None:
    """From the first observation on, a member's binary and arguments are its own and not the launcher's."""

    async def work(environment: ProcessEnvironment) -> None:
        (first,) = [state for name, state in (await environment.observe()).items() if name == "load"]
        members = {member.name: member for member in await environment.members()}
        assert members["load"].binary == "sleep"
        words = Path(f"/proc/{members['load'].pid}/cmdline").read_bytes()  # noqa: ASYNC240  # one small file of /proc
        assert words == b"sleep\x00300\x00" or words.endswith(b"/sleep\x00300\x00")
        assert first.binary_digest == members["load"].binary_digest != ""

    in_network(work)


def test_checks_reach_a_member_that_is_cut_off(in_network: InNetwork) -> None:
    """HTTP, TCP and command checks run inside the member's own namespace, so they see the member and not its links."""

    async def work(environment: ProcessEnvironment) -> None:
        everyone = ("node-1", *OTHERS)
        cuts = [
            Shape(
                member=name,
                towards=tuple(other for other in everyone if other != name),
                policy=LinkPolicy(cut=True),
                layer="all",
                lasting=Duration.parse("60s"),
            )
            for name in everyone
        ]
        for cut in cuts:
            await environment.pull(cut)
        command = CommandCheck(argv=(sys.executable, "-c", "import socket; socket.create_connection(('node-2', 20001), 1)"))
        others = CommandCheck(argv=(sys.executable, "-c", "import socket; socket.create_connection(('node-1', 20000), 1)"))
        environment.allow(allowlist.Allowlist({command.argv, others.argv}))
        url = "http://${member.host}:${member.port.http}/"
        assert (await environment.check("node-2", HttpCheck(url=url), WITHIN)).ok
        assert (await environment.check("node-2", TcpCheck(address="${member.host}:${member.port.http}"), WITHIN)).ok
        assert (await environment.check("node-2", command, WITHIN)).ok
        assert not (await environment.check("node-2", others, WITHIN)).ok

    in_network(work)


IN_ANOTHER_PROCESS = """
import asyncio, sys
from pathlib import Path
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.faults import Unshape

async def work():
    environment = open_environment(Path(sys.argv[1]))
    await environment.pull(Unshape(member="node-1", layer="cut"))
    print([state.layers for state in (await environment.observe()).values() if state.layers])
    await environment.close()

asyncio.run(work())
"""


def test_a_layer_is_lifted_by_another_process(in_network: InNetwork, folder: Path) -> None:
    """Any process that knows the state directory can remove a layer, because no state lives in the one that added it."""

    async def work(environment: ProcessEnvironment) -> str:
        await environment.pull(CUT)
        return await asyncio.to_thread(_unshape_in_subprocess, folder)

    assert in_network(work) == "[]\n"


def _unshape_in_subprocess(folder: Path) -> str:
    done = subprocess.run([sys.executable, "-c", IN_ANOTHER_PROCESS, str(folder)], capture_output=True, text=True, check=True)
    return done.stdout


async def _signal_switch(environment: ProcessEnvironment, number: signal.Signals) -> None:
    identity = (await environment.observe())[SWITCH].identity
    os.kill(int(identity.partition("@")[0]), number)


def test_a_dead_switch_is_seen_and_has_no_policies(in_network: InNetwork) -> None:
    """A dead switch is observed as down with no layers. Shaping fails, unshaping succeeds, and teardown still works."""

    async def work(environment: ProcessEnvironment) -> None:
        await environment.pull(CUT)
        await _signal_switch(environment, signal.SIGKILL)
        seen: dict[str, MemberState] = {}
        for _ in range(500):
            with contextlib.suppress(EnvironmentProblem):  # while dying, it still exists but does not respond
                seen = await environment.observe()
                if not seen[SWITCH].up:
                    break
            await asyncio.sleep(0.01)
        assert not seen[SWITCH].up
        assert layers(seen) == {}
        await environment.pull(LIFT)
        with pytest.raises(EnvironmentProblem, match="switch does not respond"):
            await environment.pull(CUT)

    in_network(work)


def test_hung_switch_makes_observation_fail(in_network: InNetwork) -> None:
    """The active layers are unknown while the switch hangs, so observation raises an error instead of guessing."""

    async def work(environment: ProcessEnvironment) -> None:
        await _signal_switch(environment, signal.SIGSTOP)
        with pytest.raises(EnvironmentProblem, match="did not respond within 3 s"):
            await environment.observe()

    in_network(work)


def test_network_creation_failure_is_reported_and_cleaned_up(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the switch process cannot start, deployment fails with an error and teardown leaves nothing."""
    monkeypatch.setenv("PYTHONPATH", "/nowhere")
    monkeypatch.setattr(sys, "executable", "/bin/false")
    environment = ProcessEnvironment.prepare(
        folder, parse_test_environment(SERVERS), environment_id="servers", marker=ulid(SystemClock()), overrides={}
    )

    async def work() -> tuple[str, ...]:
        try:
            with pytest.raises(EnvironmentProblem, match="network could not be created"):
                await environment.deploy()
        finally:
            left = await environment.teardown()
            await environment.close()
        return left

    assert asyncio.run(work()) == ()
