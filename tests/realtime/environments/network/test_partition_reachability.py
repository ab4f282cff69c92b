"""Tests for reachability under partitions, checked by connecting from inside the members' and clients' networks."""

import asyncio
import json
import sys
from collections.abc import Iterable
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands import allowlist
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.faults import CATALOGUE, Aim, Fault, ParameterValue
from meshkit_chaos.slo import CommandCheck, Duration, HttpCheck, TcpCheck
from tests.support.run.virtual_runs import parse_test_environment

LISTENER_PROGRAM = (
    "import selectors, socket, sys\n"
    "ready = selectors.DefaultSelector()\n"
    "for port in sys.argv[2:]: ready.register(socket.create_server((sys.argv[1], int(port))), selectors.EVENT_READ)\n"
    "while True:\n"
    " for key, _ in ready.select():\n"
    "  caller, _ = key.fileobj.accept()\n"
    "  caller.sendall(b'HTTP/1.1 204 No Content\\r\\nConnection: close\\r\\n\\r\\n')\n"
    "  caller.close()\n"
)
"""A server that immediately sends an HTTP response on every connection."""
URL = "http://${member.host}:${member.port.client}/"
MESH = f"""
version: 1
name: listeners
kind: process
network: isolated
members: {{count: 3, name: "node-${{index}}"}}
ports: [client, peer]
command:
  - {sys.executable}
  - -ISc
  - {json.dumps(LISTENER_PROGRAM)}
  - ${{member.host}}
  - ${{member.port.client}}
  - ${{member.port.peer}}
ready: {{tcp: {{address: "${{member.host}}:${{member.port.peer}}"}}, within: 20s}}
clients:
  - {{name: load, command: [sleep, "300"]}}
"""
MEMBERS = ("node-1", "node-2", "node-3")
EVERYONE = (*MEMBERS, "load")
CONNECT = "import _socket, sys; way = _socket.socket(); way.settimeout(1); way.connect((sys.argv[1], int(sys.argv[2])))"
"""A program that is started for every pair. It avoids importing ``socket``, which takes longer than Python's startup."""
Route = tuple[str, str, str]
"""A caller, a destination member and a port name."""


def make_aim(fault: Fault, target: str, parameters: dict[str, ParameterValue]) -> Aim:
    return Aim(
        node="it",
        targets=(target,),
        members=MEMBERS,
        clients=("load",),
        parameters=fault.completed(parameters),
        lasting=Duration.parse("60s"),
    )


def find_blocked_routes(folder: Path, kind: str, target: str, parameters: dict[str, ParameterValue]) -> set[Route]:
    """Inject the fault and return the routes that no longer connect."""
    environment = ProcessEnvironment.prepare(
        folder, parse_test_environment(MESH), environment_id="listeners", marker=ulid(SystemClock()), overrides={}
    )
    fault = CATALOGUE[kind]
    aim = make_aim(fault, target, parameters)

    async def lost(ways: Iterable[Route]) -> set[Route]:
        async def reaches(way: Route) -> bool:
            caller, other, port = way
            values = {spec.name: spec.values for spec in environment.state.members}
            words = (sys.executable, "-I", "-S", "-c", CONNECT, other, values[other][f"member.port.{port}"])
            environment.allow(allowlist.Allowlist({words}))
            return (await environment.check(caller, CommandCheck(argv=words), Duration.parse("10s"))).ok

        asked = tuple(ways)
        return {way for way, there in zip(asked, await asyncio.gather(*map(reaches, asked)), strict=True) if not there}

    async def work() -> set[Route]:
        ways = [(one, other, port) for one in EVERYONE for other in MEMBERS for port in ("client", "peer") if one != other]
        try:
            await environment.deploy()
            for call in fault.inject(aim):
                await environment.pull(call)
            found = await lost(ways)
            assert fault.toll is not None
            assert fault.toll(aim, target, {}, await environment.observe()) is None
            for call in fault.revert(aim):
                await environment.pull(call)
            assert await lost(found) == set()
            return found
        finally:
            assert await environment.teardown() == ()
            await environment.close()

    return asyncio.run(work())


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, possible: None) -> Path:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    return tmp_path / "environment"


def test_one_port_is_blocked_and_the_others_are_not(folder: Path) -> None:
    """Nothing reaches node-1's client port. Members still reach its peer port, and it reaches all of their ports."""
    found = find_blocked_routes(folder, "port-blocked", "node-1", {"port": "client"})
    assert found == {(one, "node-1", "client") for one in ("node-2", "node-3", "load")}


def test_a_port_is_blocked_for_clients_alone(folder: Path) -> None:
    """Members can still connect to the port that clients no longer reach."""
    assert find_blocked_routes(folder, "port-blocked", "node-1", {"port": "client", "links": "clients"}) == {
        ("load", "node-1", "client")
    }


def test_a_link_between_two_is_cut_alone(folder: Path) -> None:
    """Two members no longer reach each other, and both still reach all others."""
    found = find_blocked_routes(folder, "partition", "node-1", {"peers": "node-3"})
    assert found == {(*way, port) for way in (("node-1", "node-3"), ("node-3", "node-1")) for port in ("client", "peer")}


def test_only_the_named_bridge_reaches_the_target(folder: Path) -> None:
    """The bridge is the only member or client that still reaches the target."""
    found = find_blocked_routes(folder, "partition", "node-1", {"bridge": "node-2", "links": "everyone"})
    assert {way[:2] for way in found} == {("node-1", "node-3"), ("node-3", "node-1"), ("load", "node-1")}


def test_a_probe_from_a_clients_place_sees_what_clients_see(folder: Path) -> None:
    """With client links cut, HTTP, TCP and command checks succeed from inside the member but fail from the client."""
    environment = ProcessEnvironment.prepare(
        folder, parse_test_environment(MESH), environment_id="listeners", marker=ulid(SystemClock()), overrides={}
    )
    cut = CATALOGUE["partition"]
    aim = make_aim(cut, "node-1", {"links": "clients"})
    connect = CommandCheck(argv=(sys.executable, "-I", "-S", "-c", CONNECT, "${member.host}", "${member.port.client}"))
    environment.allow(allowlist.Allowlist({connect.argv}))
    checks = (TcpCheck(address="${member.host}:${member.port.client}"), HttpCheck(url=URL, status=(204,)), connect)

    async def seen(member: str) -> list[tuple[bool, bool]]:
        within = Duration.parse("2s")
        inside = [(await environment.check(member, check, within)).ok for check in checks]
        outside = [(await environment.check_as("load", member, check, within)).ok for check in checks]
        return list(zip(inside, outside, strict=True))

    async def work() -> None:
        try:
            await environment.deploy()
            assert await seen("node-1") == [(True, True)] * 3
            for call in cut.inject(aim):
                await environment.pull(call)
            assert await seen("node-1") == [(True, False)] * 3
            assert await seen("node-2") == [(True, True)] * 3
            for call in cut.revert(aim):
                await environment.pull(call)
            assert await seen("node-1") == [(True, True)] * 3
        finally:
            assert await environment.teardown() == ()
            await environment.close()

    asyncio.run(work())
