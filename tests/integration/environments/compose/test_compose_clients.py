"""Finding the Compose program and the Docker Engine, when there is no usable one."""

import asyncio
from contextlib import aclosing
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine, find_compose


def test_compose_plugin_is_preferred_and_v1_is_rejected(tmp_path: Path, golden) -> None:
    """With stub programs that only print a version, ``docker compose`` is preferred and Compose 1 is an error."""

    def found_after(program: str, version: str) -> tuple[str, ...]:
        (tmp_path / program).write_text(f"#!/bin/sh\necho {version}\n")
        (tmp_path / program).chmod(0o755)
        return asyncio.run(find_compose({"PATH": str(tmp_path)}))

    with pytest.raises(EnvironmentProblem) as raised:
        found_after("docker-compose", "1.29.2")
    assert str(raised.value) == golden
    assert found_after("docker-compose", "10.0.1") == ("docker-compose",)
    assert found_after("docker", "v2.40.3") == ("docker", "compose")


def test_unreachable_engine_is_reported_with_its_address(tmp_path: Path, golden) -> None:
    """The error for an Engine that cannot be reached includes its address."""

    async def ask() -> None:
        async with aclosing(DockerEngine({"DOCKER_HOST": f"unix://{tmp_path}/no.sock"})) as engine:
            await engine.get("/info")

    with pytest.raises(EnvironmentProblem) as raised:
        asyncio.run(ask())
    assert str(raised.value) == golden
