"""A real mesh beside programs that never rest: it is not blamed for them, and the verdict names the machine."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest
from lab_runs import PATIENCE_S, Corner

from meshkit_chaos.execution.environment_per_run import MACHINE_VARIABLE
from meshkit_chaos.judge.host_overload_exemption import MACHINE_RESOURCES_ID

_A_PROCESSOR = 4
"""So many for each."""


@pytest.fixture
def busy(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Programs that only count, a little less urgent than everything else; ended by their handles."""
    monkeypatch.delenv(MACHINE_VARIABLE)
    count = _A_PROCESSOR * len(os.sched_getaffinity(0))
    burners = [subprocess.Popen(["nice", "-n", "1", sys.executable, "-ISc", "while True: pass"]) for _ in range(count)]
    try:
        yield
    finally:
        for burner in burners:
            burner.kill()
            burner.wait()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_what_others_burn_is_not_blamed_on_the_mesh(corner: Corner, busy: None) -> None:
    """A healthy etcd passes or comes to no decision, and the machine stands in the verdict."""
    run = corner.run("leader-killed")
    run.ended(within=3 * PATIENCE_S)
    verdict = run.verdict()
    told = next(one for one in verdict.findings if one.id == MACHINE_RESOURCES_ID)
    assert "the machine was short of CPU" in told.sentence
    assert verdict.verdict != "fail", verdict.findings
    assert not corner.left()
