"""Fixtures that give each test worker its own container engine, and run tests in that engine's network namespace.

To use them in a directory, import all four in its ``conftest.py``.
"""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine, in_network_of
from tests.support.environments.compose.private_podman import PrivatePodman

on_podman = pytest.mark.parametrize("engine", ["podman"], indirect=True)
# Podman repeats each deployment on a second engine, so its cases run at night.
on_both_engines = pytest.mark.parametrize(
    "engine", ["docker", pytest.param("podman", marks=pytest.mark.nightly)], indirect=True
)


@pytest.fixture(scope="session")
def started_docker() -> Iterator[PrivateEngine]:
    with PrivateEngine.started() as engine:
        yield engine


@pytest.fixture(scope="session")
def started_podman() -> Iterator[PrivatePodman]:
    with PrivatePodman.started() as engine:
        yield engine


@pytest.fixture
def engine(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[PrivateEngine]:
    """The worker's Docker Engine, unless the test chooses Podman. The test fails if it leaves anything on the engine."""
    started = request.getfixturevalue(f"started_{getattr(request, 'param', 'docker')}")
    for name in [name for name in os.environ if name.startswith(("DOCKER_", "COMPOSE_"))]:
        monkeypatch.delenv(name)
    for name, text in started.variables.items():
        monkeypatch.setenv(name, text)
    with in_network_of(started.holder.pid):
        yield started
    if not started.is_running:
        started.start()
    if left := started.things():
        started.clear()
    assert not left, f"the test left {left}"


@pytest.fixture
def corner(tmp_path: Path, engine: PrivateEngine) -> Iterator[ForkingSandbox]:
    sandbox = ForkingSandbox(tmp_path, extra=dict(engine.variables))
    yield sandbox
    sandbox.sweep()
