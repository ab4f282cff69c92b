"""Tests that a member is not started again while a thread of its old process, stuck in disk I/O, still holds its port."""

import asyncio
import json
import os
import signal
import sys
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands.processes import find_marked
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.faults import CATALOGUE, Aim, Kill, Start, Stop
from meshkit_chaos.slo import Duration
from tests.support.run.virtual_runs import parse_test_environment

SERVER = """
import os, socket, sys, threading
def write():
    file = os.open("data", os.O_RDWR | os.O_CREAT)
    for block in range(8):
        os.pwrite(file, b"x", block << 16)
    os.fsync(file)
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
while True:
    with listener.accept()[0] as connection:
        if request := connection.recv(9):
            threading.Thread(target=write if request == b"write" else None).start()
            connection.send(b"%d" % os.getpid())
"""
ENVIRONMENT = f"""
version: 1
name: slow
kind: process
disk: 32mb
ports: [client]
members: [node]
files: {{server.py: {json.dumps(SERVER)}}}
command: [{sys.executable}, -IS, server.py, "${{member.port.client}}"]
ready: {{tcp: {{address: "127.0.0.1:${{member.port.client}}"}}, within: 60s}}
"""
AIM = Aim(node="it", targets=("node",), members=("node",), parameters={"operations": 1}, lasting=Duration.parse("1m"))


async def send(environment, request):
    reader, writer = await asyncio.open_connection("127.0.0.1", int(environment.state.members[0].argv[-1]))
    writer.write(request)
    pid = int(await reader.read())
    writer.close()
    return pid


def waits_for_disk(pid):
    return any(") D " in file.read_text() for file in Path(f"/proc/{pid}/task").glob("*/stat"))


async def until(condition):
    while not condition():  # noqa: ASYNC110  # another process offers no event
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("ending", ["kill", "stop", "crash", "power-loss"])
def test_the_new_process_gets_the_port(ending, tmp_path, monkeypatch):
    """However the old process ended, the new one answers as soon as the start is complete."""
    if reason := condition_unavailable_reason("limit-io"):
        pytest.skip(reason)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    environment = ProcessEnvironment.prepare(
        tmp_path / "environment",
        parse_test_environment(ENVIRONMENT),
        environment_id="slow",
        marker=ulid(SystemClock()),
        overrides={},
        may_lose_power=True,
    )
    power_loss = CATALOGUE["power-loss"]
    calls = {"kill": [Kill("node")], "stop": [Stop("node")], "power-loss": [*power_loss.inject(AIM), *power_loss.revert(AIM)]}

    async def restart():
        try:
            await environment.deploy()
            for call in CATALOGUE["io-pressure"].inject(AIM):
                await environment.pull(call)
            old = await send(environment, b"write")
            await until(lambda: waits_for_disk(old))
            if ending == "crash":
                os.kill(old, signal.SIGKILL)
                await until(lambda: not find_marked(environment.marker))
            for call in (*calls.get(ending, ()), Start("node")):
                await environment.pull(call)
            assert await send(environment, b"pid") != old
        finally:
            assert await environment.teardown() == ()
            await environment.close()

    asyncio.run(restart())
