"""Fixtures that give each test worker its own Docker Engine and run tests in that Engine's network namespace."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.environments.compose.private_docker_engine import PrivateEngine, in_network_of
from tests.support.lab.lab_runs import Sandbox


@pytest.fixture(scope="session")
def started_engine() -> Iterator[PrivateEngine]:
    with PrivateEngine.started() as engine:
        yield engine


@pytest.fixture
def engine(started_engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch) -> Iterator[PrivateEngine]:
    """The worker's Docker Engine. The test fails if it leaves anything on the Engine."""
    for name in [name for name in os.environ if name.startswith(("DOCKER_", "COMPOSE_"))]:
        monkeypatch.delenv(name)
    for name, text in started_engine.variables.items():
        monkeypatch.setenv(name, text)
    try:
        with in_network_of(started_engine.holder.pid):
            yield started_engine
        assert started_engine.things() == []
    finally:
        started_engine.clear()


@pytest.fixture
def corner(tmp_path: Path, engine: PrivateEngine) -> Iterator[Sandbox]:
    place = Sandbox(tmp_path, extra=dict(engine.variables))
    yield place
    place.sweep()
