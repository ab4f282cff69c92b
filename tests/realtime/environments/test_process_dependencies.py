"""Tests for dependencies as real processes: they start first, can be targeted by name and are not members."""

import asyncio
import json
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.members.logs import collect_logs
from meshkit_chaos.faults import Kill, Pause, Resume, Start, Stop
from meshkit_chaos.verdict.journal.events import LogCollected
from tests.support.run.virtual_runs import parse_test_environment

STORE = """import pathlib, socket, sys, time
time.sleep(0.2)
server = socket.create_server((sys.argv[1], int(sys.argv[2])))
print("serves", pathlib.Path("store.conf").read_text(), flush=True)
while True:
    server.accept()[0].close()
"""
MEMBER = """import socket, sys, time
socket.create_connection((sys.argv[1], int(sys.argv[2]))).close()
time.sleep(300)
"""
MESH = f"""
version: 1
name: needy
kind: process
members: {{count: 2, name: "node-${{index}}"}}
command: ["{sys.executable}", member.py, "${{dependency.store.host}}", "${{dependency.store.port.client}}"]
files: {{member.py: {json.dumps(MEMBER)}}}
dependencies:
  - name: store
    command: ["{sys.executable}", store.py, "${{member.host}}", "${{member.port.client}}"]
    files: {{store.py: {json.dumps(STORE)}, store.conf: "port ${{member.port.client}}"}}
    ports: [client]
    ready: {{tcp: {{address: "${{member.host}}:${{member.port.client}}"}}, within: 30s}}
"""


async def _check_store_actions(environment: ProcessEnvironment) -> None:
    before = await environment.observe()
    assert {name: state.up for name, state in before.items()} == {"node-1": True, "node-2": True, "store": True}
    for call, up, paused in (
        (Pause("store"), True, True),
        (Resume("store"), True, False),
        (Stop("store"), False, False),
        (Start("store"), True, False),
        (Kill("store"), False, False),
        (Start("store"), True, False),
    ):
        await environment.pull(call)
        after = await environment.observe()
        assert (after["store"].up, after["store"].paused) == (up, paused), call
        assert after["node-1"] == before["node-1"]
    assert after["store"].configuration_digest == before["store"].configuration_digest
    assert environment.capabilities().members == ("node-1", "node-2")


async def _check_store_log(environment: ProcessEnvironment, kept: Path) -> None:
    events = collect_logs(environment.state, kept, redactor=environment.secrets.redactor)
    logs = {event.member for event in events if isinstance(event, LogCollected)}
    assert "store" in logs
    port = next(spec for spec in environment.state.members if spec.name == "store").values["member.port.client"]
    assert (kept / "store" / "store.log").read_text().strip() == f"serves port {port}"


@pytest.mark.parametrize("work", [_check_store_actions, _check_store_log])
def test_dependency_starts_first_and_is_managed_like_a_member(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, work: Callable[..., Awaitable[None]]
) -> None:
    """Members that need their store come up because it is ready first. The store is signalled and observed like them."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    environment = ProcessEnvironment.prepare(
        tmp_path / "environment", parse_test_environment(MESH), environment_id="needy", marker=ulid(SystemClock()), overrides={}
    )

    async def whole() -> None:
        try:
            await environment.deploy()
            await work(environment, *((tmp_path / "kept",) if work is _check_store_log else ()))
        finally:
            left = await environment.teardown()
            await environment.close()
            assert left == ()
            assert processes.find_marked(environment.marker) == ()

    asyncio.run(whole())
