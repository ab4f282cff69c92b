"""Tests that whatever goes wrong in a nightly run, the mesh recovers or the tool correctly reports what is broken."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from kept_mesh import KeptMesh
from nights import Night, live_through, morning_after

NIGHTS = int(os.environ.get("MESHKIT_CHAOS_NIGHTS", "6"))
FIRST = int(os.environ.get("MESHKIT_CHAOS_FIRST_NIGHT", "17"))
"""The first seed. The default six nights have every party misbehave; 200 from seed 0 cover all troubles, alone and combined."""


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


@pytest.fixture(scope="module")
def mesh(etcd: None) -> Iterator[KeptMesh]:
    """One mesh that keeps running for all nights of a test worker."""
    kept = KeptMesh(free_port)
    try:
        yield kept
    finally:
        kept.end()


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.parametrize("seed", range(FIRST, FIRST + NIGHTS))
def test_in_the_morning_the_mesh_is_whole(seed: int, mesh: KeptMesh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """``recover`` finally exits with code 0 and all members serve. Each earlier exit code 3 names a really broken member."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    night = Night.of(seed)
    runner = live_through(night, mesh, tmp_path / "out")
    morning = morning_after(night, runner, mesh)
    told = f"{night}\nrun: exit {runner.code(wait=True)}\n" + "\n".join(
        f"{code} {said} {wrong}" for code, said, wrong in morning.said
    )
    code, _, wrong = morning.said[-1]
    assert (code, wrong) == (0, []), told
    for code, said, wrong in morning.said[:-1]:
        assert code == 3, told
        assert any(member.split()[0] in said for member in wrong), told
    mesh.cure()
