"""Tests that after any crash nothing is left on the Engine, or the run reports what is and ``recover`` removes it."""

import random
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import boot_id
from meshkit_chaos.run.rollback.after_crash import read_events
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox, kill_together, run_recover, wait_for_event
from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked
from tests.support.environments.compose.small_compose_project import (
    ONE_MEMBER_MESH,
    RECOVERS,
    running_project,
    write_project,
    write_scenario,
)
from tests.support.lab.lab_runs import let_pass

FAULT_KILL_POINTS = [(ev.FaultIntended, number, 0.4) for number in (1, 2, 3, 4, 5)] + [(ev.RevertIntended, 1, 2.0)]
DEPLOYMENT_KILL_POINTS = [
    (ev.DeployIntended, 1, 0.7),
    (ev.DeployIntended, 1, 2.0),
    (ev.TeardownIntended, 1, 0.5),
    (ev.DeployIntended, 1, 1.0),
]
"""An event type, which occurrence of it, and the maximum delay in seconds until the kill."""


def run_and_kill(corner: ForkingSandbox, seed: int, moments: list[tuple[type, int, float]]) -> None:
    """Start a run and kill its runner, its watchdog or both. Run ``recover`` only if both were killed."""
    kind, number, within = moments[seed % len(moments)]
    run = corner.run("everything", out=f"out-{seed}")
    wait_for_event(run, kind, number)
    let_pass(random.Random(seed).uniform(0, within))
    victims = [(run.process.pid,), (run.process.pid, run.watchdog), (run.watchdog,)][(seed + seed // len(moments)) % 3]
    kill_together(*victims)
    run.ended(within=180)
    if len(victims) == 2:
        code, details = run_recover(run)
        assert code == 0, f"seed {seed}: {details}"
    corner.wait_for_watchdog()


@pytest.mark.sample("1")
@pytest.mark.parametrize("seed", range(30))
def test_deployed_project_is_removed_after_any_kill(corner: ForkingSandbox, engine: PrivateEngine, seed: int) -> None:
    """No container, network, volume, qdisc or nftables table is left."""
    write_project(corner.folder)
    run_and_kill(corner, seed, DEPLOYMENT_KILL_POINTS + FAULT_KILL_POINTS[::-1])
    assert engine.things() == []


@pytest.mark.sample("4")
@pytest.mark.parametrize("seed", range(18))
def test_running_project_is_restored_after_any_kill(corner: ForkingSandbox, engine: PrivateEngine, seed: int) -> None:
    """The same containers are running afterwards, with no network rule, limit or helper left."""
    with running_project(corner.folder):
        before, containers = engine.things(), engine.docker("ps", "--quiet").split()
        run_and_kill(corner, seed, FAULT_KILL_POINTS)
        assert engine.things() == before
        assert {engine.inspect(container)["HostConfig"]["CpuQuota"] for container in containers} <= {0, -1}


def test_recover_after_reboot_uses_the_runs_own_engine(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """While the Engine is down, ``recover`` reports what may be left. Later it removes that, whatever ``DOCKER_HOST`` is."""
    write_project(corner.folder, ONE_MEMBER_MESH)
    run = corner.run("crash")
    wait_for_event(run, ev.FaultInjected)
    kill_together(run.process.pid, run.watchdog)
    run.ended()
    engine.docker("rm", engine.container("node"))  # leaves its anonymous volume behind
    engine.stop()
    state = Path(read_events(run.folder).started.environment_folder)
    for file in (run.folder / "journal.jsonl", state / "environment.json"):
        file.write_text(file.read_text().replace(boot_id(), "an-earlier-boot"))
    code, details = run_recover(run)
    assert (code, f"project chaos-{run.marker.lower()} may still be there" in details) == (3, True), details
    engine.start()
    corner.extra["DOCKER_HOST"] = f"unix://{corner.folder}/nobody.sock"
    assert engine.things()
    assert corner.command("recover", str(run.out.parent), within=180)[0] == 0  # the user need not know the invocation
    assert engine.things() == []


def test_externally_removed_container_is_reported(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """The run is dirty and names the container. ``recover`` succeeds once the team has recreated it."""
    with running_project(corner.folder) as compose:
        step = "{fault: kill, target: {names: [node-3]}, hold: 3s}"  # Compose recreates only the last replica as it was
        write_scenario(corner.folder, step, RECOVERS, rollback="within: 2s")
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
        engine.docker("rm", "--volumes", "staging-node-3")
        assert run.ended(within=180) == 3
        assert "no container for node-3; it was removed outside this tool" in run.said()
        kill_together(run.watchdog)
        run_checked(*compose, "up", "--detach")
        code, details = run_recover(run)
        assert code == 0, details
