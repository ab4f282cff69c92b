"""Tests on a real lease-based mesh: a fixed injection offset always passes, but spread offsets find the failure."""

import json
from typing import Any

import pytest

from tests.support.lab.lab_runs import Sandbox
from tests.support.lab.lease_mesh import WINDOW, write_lease_mesh

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def leased(sandbox: Sandbox) -> Sandbox:
    """A sandbox with the YAML files of the lease mesh."""
    write_lease_mesh(sandbox.folder)
    return sandbox


def run_leader_kills(sandbox: Sandbox, name: str, *options: str) -> tuple[int, dict[str, Any]]:
    """Run the leader-kill scenario with ``options``, and return the exit code and the scenario's JSON result."""
    out = str(sandbox.folder / name)
    words = ("run", "leader-killed", "--seed", "1", "--out", out, "--format", "json", *options)
    code, printed, stderr = sandbox.command(*words, within=200)
    answer = json.loads(printed)
    assert answer["scenarios"], stderr
    (scenario,) = answer["scenarios"]
    assert not sandbox.left()
    return code, scenario


def test_spread_injections_find_what_a_fixed_offset_misses(leased: Sandbox) -> None:
    """Three crashes at the default offset all pass. Of the crashes spread over a lease cycle, one takes too long."""
    code, usual = run_leader_kills(leased, "usual", "--repeat", "3")
    assert code == 0, usual
    assert "3 of 3 runs passed" in usual["sentence"]
    assert usual["struck"] is None
    code, spread = run_leader_kills(leased, "spread", "--repeat", "8", "--spread", WINDOW)
    assert code == 1, spread
    struck = spread["struck"]
    assert [strike["verdict"] for strike in struck["strikes"]].count("fail") == 1
    assert struck["sentence"] in (leased.folder / "spread" / "summary.md").read_text(encoding="utf-8").replace("\\", "")
