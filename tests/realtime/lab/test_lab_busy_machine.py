"""Tests with a real mesh on an overloaded machine: the verdict blames the machine and not the mesh."""

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from meshkit_chaos.environments.sampling.machine_load import MACHINE_VARIABLE
from meshkit_chaos.verdict.validity.machine_load import MACHINE_RESOURCES_ID
from tests.support.lab.lab_runs import WAIT_TIMEOUT_S, Sandbox

_BURNERS_PER_CPU = 4
"""The number of busy-loop processes per CPU."""


@pytest.fixture
def busy(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Run busy-loop processes at slightly lower priority than everything else, and kill them afterwards."""
    monkeypatch.delenv(MACHINE_VARIABLE)
    count = _BURNERS_PER_CPU * len(os.sched_getaffinity(0))
    burners = [subprocess.Popen(["nice", "-n", "1", sys.executable, "-ISc", "while True: pass"]) for _ in range(count)]
    try:
        yield
    finally:
        for burner in burners:
            burner.kill()
            burner.wait()


@pytest.mark.timeout(300)
def test_cpu_shortage_is_not_blamed_on_the_mesh(etcd_lab: Sandbox, busy: None) -> None:
    """A healthy etcd does not fail, and the verdict reports that the machine was short of CPU."""
    run = etcd_lab.run("leader-killed")
    run.ended(within=3 * WAIT_TIMEOUT_S)
    verdict = run.verdict()
    finding = next(one for one in verdict.findings if one.id == MACHINE_RESOURCES_ID)
    assert "the machine was short of CPU" in finding.sentence
    assert verdict.verdict != "fail", verdict.findings
    assert not etcd_lab.left()
