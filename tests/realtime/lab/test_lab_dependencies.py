"""Tests that a fault on a real dependency is reverted like a member's when the runner is killed."""

import os
import shutil
import signal
import sys

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import WAIT_TIMEOUT_S, Sandbox, kill_both, read_env_status, wait_for
from tests.support.paths import ROOT

pytestmark = pytest.mark.skipif(shutil.which("redis-server") is None, reason="needs redis-server")

EXAMPLE = ROOT / "examples/redis-lease"
ID = "standing-lab"
UP = {"node-1": "up", "node-2": "up", "node-3": "up", "store": "up"}


@pytest.fixture
def leased(sandbox: Sandbox) -> Sandbox:
    """A sandbox with the YAML files of the redis-lease example."""
    for file in EXAMPLE.iterdir():
        shutil.copy(file, sandbox.folder)
    return sandbox


@pytest.mark.sample("lives-store-away-for-less", "dies-store-away-for-more")
@pytest.mark.parametrize("scenario", ["store-away-for-less", "store-away-for-more"])
@pytest.mark.parametrize("watchdog", ["lives", "dies"])
def test_store_is_restored_when_the_runner_is_killed(leased: Sandbox, scenario: str, watchdog: str) -> None:
    """The watchdog restores the store, or ``recover`` does if the watchdog is dead too, and the environment is clean."""
    code, _, stderr = leased.command(
        "env", "up", str(leased.folder / "redis-lease.yaml"), "--name", ID, "--var", f"python={sys.executable}"
    )
    assert code == 0, stderr
    try:
        run = leased.run(scenario, "--env", ID)
        assert run.reached(ev.FaultIntended).members == ("store",)
        run.reached(ev.FaultInjected)
        if watchdog == "dies":
            kill_both(run)
            assert read_env_status(leased)[1]["members"]["store"] != "up"
            code, stdout, stderr = leased.command("recover", ID)
            assert code == 0, stdout + stderr
        else:
            run.strike()
            run.ended()
        wait_for(lambda: read_env_status(leased)[1]["members"] == UP, within=WAIT_TIMEOUT_S, what="the store is back")
        wait_for(lambda: not any(seen.is_watchdog for seen in leased.alive()), within=60, what="the watchdog goes")
        state = read_env_status(leased)[1]
        assert (state["dirty"], state["needs_recover"]) == ([], False)
    finally:
        code, _, stderr = leased.command("env", "down", ID)
        assert code == 0, stderr
    assert not leased.left()


def test_unexpected_store_death_prevents_a_pass(leased: Sandbox) -> None:
    """If the store dies without being a fault's target, the run names it and does not pass."""
    run = leased.run("leader-killed", "--env", str(leased.folder / "redis-lease.yaml"), "--var", f"python={sys.executable}")
    run.reached(ev.FaultInjected)
    (victim,) = [seen.pid for seen in leased.alive() if "redis-server" in seen.words.partition(" ")[0]]
    os.kill(victim, signal.SIGKILL)
    run.ended(within=90)
    assert [event.member for event in run.events(ev.MemberDied)] == ["store"]
    assert run.verdict().verdict != "pass"
    assert not leased.left()
