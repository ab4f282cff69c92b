"""Tests that the logs of real members appear on the dashboard page of their run."""

import re

import pytest

from tests.support.lab.lab_runs import Sandbox

pytestmark = pytest.mark.timeout(120)

_SOON_S = 1.0


def test_etcd_logs_appear_on_the_run_timeline(etcd_lab: Sandbox) -> None:
    """Every member has a lane, survivors log the leader's loss right away, and every line has a timestamp."""
    run = etcd_lab.run("leader-killed")
    assert run.ended() in (0, 2), run.said()  # a busy machine may leave it undecided, but never fail it
    place = ("--history", str(etcd_lab.folder / "history"))
    code, _, stderr = etcd_lab.command("history", "import", str(run.out), *place)
    assert code == 0, stderr
    code, _, stderr = etcd_lab.command("dashboard", "export", str(etcd_lab.folder / "site"), *place)
    assert code == 0, stderr
    (page,) = (file.read_text(encoding="utf-8") for file in (etcd_lab.folder / "site/run").glob("*.html"))
    lanes = re.search(r'aria-label="Member logs: ([^"]*)"', page)
    assert lanes is not None
    assert all(f"etcd-{number}: " in lanes[1] for number in (1, 2, 3))
    lost = re.findall(r'data-at="([-\d.]+)" class="warning">.*lost TCP streaming connection with remote peer', page)
    assert any(0 <= float(at) < _SOON_S for at in lost)
    assert "without a recognised timestamp" not in page
