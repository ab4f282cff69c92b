"""Deploys a member whose resources a test can limit."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.faults import Aim, ConditionName, ParameterValue
from meshkit_chaos.slo import Duration
from tests.support.run.virtual_runs import parse_test_environment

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
