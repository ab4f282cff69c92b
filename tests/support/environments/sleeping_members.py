"""Deploys members that are trivial real processes."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from tests.support.run.virtual_runs import parse_test_environment

SLEEPERS = """
version: 1
name: sleepers
kind: process
members: {count: 2, name: "node-${index}"}
command: [sleep, "300"]
"""


def prepare_environment(tmp_path: Path, text: str = SLEEPERS) -> ProcessEnvironment:
    return ProcessEnvironment.prepare(
        tmp_path / "environment",
        parse_test_environment(text),
        environment_id="sleepers",
        marker=ulid(SystemClock()),
        overrides={},
    )


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., object]:
    """Return a function that deploys, runs ``work`` and always tears down. Member data goes under ``tmp_path``."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))

    def execute[T](work: Callable[[ProcessEnvironment], Awaitable[T]], text: str = SLEEPERS) -> T:
        environment = prepare_environment(tmp_path, text)

        async def whole() -> T:
            try:
                await environment.deploy()
                return await work(environment)
            finally:
                left = await environment.teardown()
                await environment.close()
                assert left == ()
                assert processes.find_marked(environment.marker) == ()

        return asyncio.run(whole())

    return execute
