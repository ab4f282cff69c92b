"""Tests for clock faults on real processes whose leader lease uses the wall clock."""

import json

import pytest

from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from tests.support.lab.lab_runs import Sandbox
from tests.support.lab.lease_mesh import write_wall_clock_lease_mesh

pytestmark = [
    pytest.mark.timeout(300),
    pytest.mark.skipif(bool(condition_unavailable_reason("move-clock")), reason="libfaketime is not installed"),
]


def test_clock_faults_break_a_wall_clock_lease(sandbox: Sandbox) -> None:
    """A leader set back leads alongside its successor, and a lease taken with a clock ahead lasts an hour too long."""
    write_wall_clock_lease_mesh(sandbox.folder)

    code, printed, stderr = sandbox.command("run", "--out", "out", "--seed", "1", "--format", "json", within=250)

    verdicts = {scenario["scenario"]: scenario["verdict"] for scenario in json.loads(printed)["scenarios"]}
    assert verdicts == {"leader-killed-in-time": "pass", "leader-behind": "fail", "follower-ahead": "fail"}, stderr
    assert code == 1
    assert not sandbox.left()
