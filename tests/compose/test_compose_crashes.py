"""Tests that after any crash nothing is left on the Engine, or the run reports what is and ``recover`` removes it.

``MESHKIT_CHAOS_COMPOSE=all`` kills at 60 seeded times instead of a dozen.
"""

import os
import random
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import boot_id
from meshkit_chaos.run.rollback.after_crash import read_events
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_crashes_setup import kill_together, run_recover, wait_for_event
from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked
from tests.support.environments.compose.small_compose_project import SCENARIOS, running_project, write_project
from tests.support.lab.lab_runs import Sandbox, let_pass, wait_for

pytestmark = pytest.mark.timeout(1800)

KILL_COUNT = 30 if os.environ.get("MESHKIT_CHAOS_COMPOSE") == "all" else 6
FAULT_KILL_POINTS = [(ev.FaultIntended, number, 0.4) for number in (1, 2, 3, 4, 5)] + [(ev.RevertIntended, 1, 2.0)]
DEPLOYMENT_KILL_POINTS = [
    (ev.DeployIntended, 1, 0.7),
    (ev.DeployIntended, 1, 2.0),
    (ev.TeardownIntended, 1, 0.5),
    (ev.DeployIntended, 1, 1.0),
]
"""An event type, which occurrence of it, and the maximum delay in seconds until the kill."""


def shorten_rollback_timeout(corner: Sandbox) -> None:
    """Prepare for a rollback that cannot succeed.

    The target is node-3, as Compose recreates only the last replica as it was.
    """
    scenarios = SCENARIOS.replace("node-1", "node-3").replace("{within: 20s}", "{within: 2s}")
    (corner.folder / "chaos-scenarios.yaml").write_text(scenarios)


def run_and_kill(corner: Sandbox, seed: int, moments: list[tuple[type, int, float]]) -> None:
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
    wait_for(lambda: let_pass(0.1) or not corner.alive(), within=180, what=corner.left)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(KILL_COUNT))
def test_deployed_project_is_removed_after_any_kill(corner: Sandbox, engine: PrivateEngine, seed: int) -> None:
    """No container, network, volume, qdisc or nftables table is left."""
    write_project(corner.folder)
    run_and_kill(corner, seed, DEPLOYMENT_KILL_POINTS + FAULT_KILL_POINTS[::-1])
    assert engine.things() == []


def test_running_project_is_restored_after_any_kill(corner: Sandbox, engine: PrivateEngine) -> None:
    """The same containers are running afterwards, with no network rule, limit or helper left."""
    with running_project(corner.folder):
        before, containers = engine.things(), engine.docker("ps", "--quiet").split()
        for seed in range(KILL_COUNT):
            run_and_kill(corner, seed, FAULT_KILL_POINTS)
            assert engine.things() == before, f"seed {seed}"
            assert set(engine.docker("inspect", "--format={{.HostConfig.CpuQuota}}", *containers).split()) <= {"0", "-1"}


def test_engine_restart_prevents_a_pass_and_leaves_nothing(corner: Sandbox, engine: PrivateEngine) -> None:
    """Members that died with the Engine are not evidence for a pass, and their containers are removed."""
    write_project(corner.folder)
    shorten_rollback_timeout(corner)
    run = corner.run("crash")
    wait_for_event(run, ev.FaultInjected)
    engine.stop()
    engine.start()
    assert run.ended(within=180) != 0
    assert run_recover(run)[0] == 0
    assert engine.things() == []


def test_recover_after_reboot_uses_the_runs_own_engine(corner: Sandbox, engine: PrivateEngine) -> None:
    """While the Engine is down, ``recover`` reports what may be left. Later it removes that, whatever ``DOCKER_HOST`` is."""
    write_project(corner.folder)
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
    assert run_recover(run)[0] == 0
    assert engine.things() == []


def test_externally_removed_container_is_reported(corner: Sandbox, engine: PrivateEngine) -> None:
    """The run is dirty and names the container. ``recover`` succeeds once the team has recreated it."""
    with running_project(corner.folder) as compose:
        shorten_rollback_timeout(corner)
        run = corner.run("crash")
        wait_for_event(run, ev.FaultInjected)
        engine.docker("rm", "--volumes", "staging-node-3")
        assert run.ended(within=180) == 3
        assert "no container for node-3; it was removed outside this tool" in run.said()
        kill_together(run.watchdog)
        run_checked(*compose, "up", "--detach")
        code, details = run_recover(run)
        assert code == 0, details


def test_recover_finds_a_run_in_a_directory_of_invocations(corner: Sandbox, engine: PrivateEngine) -> None:
    """After a reboot, the user need not know which invocation was running."""
    write_project(corner.folder)
    run = corner.run("crash")
    wait_for_event(run, ev.FaultInjected)
    kill_together(run.process.pid, run.watchdog)
    run.process.wait()
    assert corner.command("recover", str(run.out.parent), "--wait=10s", within=180)[0] == 0
    assert not engine.docker("ps", "--all", "--quiet").strip()
