"""Tests that whatever goes wrong in a nightly run, the mesh recovers or the tool correctly reports what is broken."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.supervised_etcd import SupervisedEtcd
from tests.support.lab.troubled_nights import NightPlan, recover_after_night, run_troubled_night

NIGHT_COUNT = int(os.environ.get("MESHKIT_CHAOS_NIGHTS", "6"))
FIRST_SEED = int(os.environ.get("MESHKIT_CHAOS_FIRST_NIGHT", "17"))
"""The first seed. The default six nights have every party misbehave; 200 from seed 0 cover all troubles, alone and combined."""


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


@pytest.fixture(scope="module")
def mesh(etcd: None) -> Iterator[SupervisedEtcd]:
    """One mesh that keeps running for all nights of a test worker."""
    kept = SupervisedEtcd(free_port)
    try:
        yield kept
    finally:
        kept.end()


@pytest.mark.sample(1)
@pytest.mark.timeout(400)
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + NIGHT_COUNT))
def test_mesh_recovers_after_a_troubled_night(
    seed: int, mesh: SupervisedEtcd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """``recover`` finally exits with code 0 and all members serve. Each earlier exit code 3 names a really broken member."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    night = NightPlan.of(seed)
    runner = run_troubled_night(night, mesh, tmp_path / "out")
    morning = recover_after_night(night, runner, mesh)
    details = f"{night}\nrun: exit {runner.code(wait=True)}\n" + "\n".join(
        f"{code} {output} {wrong}" for code, output, wrong in morning.said
    )
    code, _, wrong = morning.said[-1]
    assert (code, wrong) == (0, []), details
    for code, output, wrong in morning.said[:-1]:
        assert code == 3, details
        assert any(member.split()[0] in output for member in wrong), details
    mesh.cure()
