"""Every test here that needs Docker gets an Engine of its worker's own, and runs in that Engine's network."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

for room in ("lab", "pipelines", "notify"):
    sys.path.append(str(Path(__file__).parents[1] / room))

from lab_runs import Corner  # noqa: E402  # found through the lines above
from own_engine import OwnEngine, in_network_of  # noqa: E402  # as above


@pytest.fixture(scope="session")
def started_engine() -> Iterator[OwnEngine]:
    if os.getuid() or not all(map(shutil.which, ("dockerd", "docker-compose", "nft", "tc", "busybox"))):
        pytest.skip("needs root, docker-compose 2 or later, and Debian's docker.io, nftables, iproute2 and busybox-static")
    engine = OwnEngine(Path(tempfile.mkdtemp(prefix="engine-", dir=os.environ.get("MESHKIT_CHAOS_ENGINE_IN"))))
    try:
        engine.start()
        engine.make_images()
        yield engine
    finally:
        engine.end()


@pytest.fixture
def engine(started_engine: OwnEngine, monkeypatch: pytest.MonkeyPatch) -> Iterator[OwnEngine]:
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
def corner(tmp_path: Path, engine: OwnEngine) -> Iterator[Corner]:
    place = Corner(tmp_path, extra=dict(engine.variables))
    yield place
    place.sweep()
