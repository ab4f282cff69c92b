"""Tests that a fault on a real dependency is reverted like a member's when the runner is killed."""

from __future__ import annotations

import os
import shutil
import signal
import sys
from pathlib import Path

import pytest
from lab_runs import PATIENCE_S, Corner, wait_for
from test_lab_crashes import kill_both
from test_lab_standing import status

from meshkit_chaos.journal import events as ev

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(shutil.which("redis-server") is None, reason="needs redis-server"),
]
EXAMPLE = Path(__file__).parents[2] / "examples" / "redis-lease"
ID = "standing-lab"
UP = {"node-1": "up", "node-2": "up", "node-3": "up", "store": "up"}


@pytest.fixture
def leased(corner: Corner) -> Corner:
    """A sandbox with the YAML files of the redis-lease example."""
    for file in EXAMPLE.iterdir():
        shutil.copy(file, corner.folder)
    return corner


@pytest.mark.parametrize("scenario", ["store-away-for-less", "store-away-for-more"])
@pytest.mark.parametrize("watchdog", ["lives", "dies"])
def test_a_store_is_brought_back_when_its_runner_is_killed(leased: Corner, scenario: str, watchdog: str) -> None:
    """The watchdog restores the store, or ``recover`` does if the watchdog is dead too, and the environment is clean."""
    code, _, said = leased.command(
        "env", "up", str(leased.folder / "redis-lease.yaml"), "--name", ID, "--var", f"python={sys.executable}"
    )
    assert code == 0, said
    try:
        run = leased.run(scenario, "--env", ID)
        assert run.reached(ev.FaultIntended).members == ("store",)
        run.reached(ev.FaultInjected)
        if watchdog == "dies":
            kill_both(run)
            assert status(leased)[1]["members"]["store"] != "up"
            code, told, said = leased.command("recover", ID)
            assert code == 0, told + said
        else:
            run.strike()
            run.ended()
        wait_for(lambda: status(leased)[1]["members"] == UP, within=PATIENCE_S, what="the store is back")
        wait_for(lambda: not any(seen.is_watchdog for seen in leased.alive()), within=60, what="the watchdog goes")
        state = status(leased)[1]
        assert (state["dirty"], state["needs_recover"]) == ([], False)
    finally:
        code, _, said = leased.command("env", "down", ID)
        assert code == 0, said
    assert not leased.left()


def test_a_store_that_dies_by_itself_is_no_pass(leased: Corner) -> None:
    """If the store dies without being a fault's target, the run names it and does not pass."""
    run = leased.run("leader-killed", "--env", str(leased.folder / "redis-lease.yaml"), "--var", f"python={sys.executable}")
    run.reached(ev.FaultInjected)
    (victim,) = [seen.pid for seen in leased.alive() if "redis-server" in seen.words.partition(" ")[0]]
    os.kill(victim, signal.SIGKILL)
    run.ended(within=90)
    assert [event.member for event in run.events(ev.MemberDied)] == ["store"]
    assert run.verdict().verdict != "pass"
    assert not leased.left()
