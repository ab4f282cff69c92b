"""Tests for clock faults on real processes whose leader lease uses the wall clock."""

from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from tests.support.lab.lab_runs import Sandbox, as_json
from tests.support.lab.lease_mesh import write_wall_clock_lease_mesh

pytestmark = [
    pytest.mark.timeout(300),
    pytest.mark.skipif(bool(condition_unavailable_reason("move-clock")), reason="libfaketime is not installed"),
]


def test_clock_faults_break_a_wall_clock_lease(tmp_path: Path) -> None:
    """A leader set back leads alongside its successor, and a lease taken with a clock ahead lasts an hour too long."""
    corner = Sandbox(tmp_path)
    write_wall_clock_lease_mesh(tmp_path)
    try:
        code, printed, stderr = corner.command(
            "run", "--out", str(tmp_path / "out"), "--seed", "1", "--format", "json", within=250
        )
        answer = as_json(printed)
        assert isinstance(answer, dict), stderr
        verdicts = {scenario["scenario"]: scenario["verdict"] for scenario in answer["scenarios"]}
        assert verdicts == {"leader-killed-in-time": "pass", "leader-behind": "fail", "follower-ahead": "fail"}
        assert code == 1
        assert not corner.left()
    finally:
        corner.sweep()
