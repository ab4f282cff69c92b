"""Deploys members that run as another user."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.users import (
    user_switch_unavailable_reason,
)
from tests.support.run.virtual_runs import parse_test_environment

USER = "daemon"
SERVERS = """
version: 1
name: servers
kind: process
vars: {user: USER}
user: ${var.user}
members:
  - node-1
  - {name: node-2, user: root}
command: [sh, -c, "id -u; id -G; echo $HOME; cat conf; echo kept > data; exec sleep 300"]
files: {conf: "as it is\\n"}
dependencies: [{name: store, command: [sh, -c, "echo 1 > data; exec sleep 300"]}]
clients: [{name: load, command: [sleep, "300"]}]
""".replace("USER", USER)
as_root = pytest.mark.skipif(bool(user_switch_unavailable_reason()), reason=f"needs root: {user_switch_unavailable_reason()}")


def run_deployed[T](tmp_path: Path, work: Callable[[ProcessEnvironment], Awaitable[T]], text: str = SERVERS) -> T:
    """Deploy the environment, run ``work``, always tear down, and check that nothing is left."""
    environment = ProcessEnvironment.prepare(
        tmp_path / "environment",
        parse_test_environment(text),
        environment_id="servers",
        marker=ulid(SystemClock()),
        overrides={},
    )

    async def whole() -> T:
        try:
            await environment.deploy()
            return await work(environment)
        finally:
            left = await environment.teardown()
            await environment.close()
            assert left == ()
            assert processes.find_marked(environment.marker) == ()

    result = asyncio.run(whole())
    assert not Path(environment.data_folder).exists()
    return result
