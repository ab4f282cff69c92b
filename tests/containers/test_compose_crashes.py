"""Tests that after any crash nothing is left on the Engine, or the run reports what is and ``recover`` removes it.

``MESHKIT_CHAOS_COMPOSE=all`` kills at 60 seeded times instead of a dozen.
"""

from __future__ import annotations

import contextlib
import os
import random
import signal

import pytest
from lab_runs import Corner, LabRun, let_pass, wait_for
from own_engine import OwnEngine, output
from small_project import SCENARIOS, staging, write_project

from meshkit_chaos.clock import boot_id
from meshkit_chaos.journal import events as ev
from stopping import stop_command

pytestmark = [pytest.mark.slow, pytest.mark.lab, pytest.mark.timeout(1800)]
BLOWS = 30 if os.environ.get("MESHKIT_CHAOS_COMPOSE") == "all" else 6
FAULTS = [(ev.FaultIntended, number, 0.4) for number in (1, 2, 3, 4, 5)] + [(ev.RevertIntended, 1, 2.0)]
DEPLOYMENT = [
    (ev.DeployIntended, 1, 0.7),
    (ev.DeployIntended, 1, 2.0),
    (ev.TeardownIntended, 1, 0.5),
    (ev.DeployIntended, 1, 1.0),
]
"""An event type, which occurrence of it, and the maximum delay in seconds until the kill."""


def reach(run: LabRun, kind: type, number: int = 1) -> None:
    """Wait for the n-th event of a type for as long as the run lasts, since containers are slow on a busy machine."""
    while sum(isinstance(entry.event, kind) for entry in run.entries()) < number:
        assert run.process.poll() is None, run.said()
        let_pass(0.03)


def recovered(run: LabRun) -> tuple[int, str]:
    """Run ``recover`` and return its exit code and combined output."""
    code, printed, said = run.corner.command("recover", str(run.out), within=180)
    return code, printed + said


def be_impatient(corner: Corner) -> None:
    """Prepare for a rollback that cannot succeed.

    The target is node-3, as Compose recreates only the last replica as it was.
    """
    scenarios = SCENARIOS.replace("node-1", "node-3").replace("{within: 20s}", "{within: 2s}")
    (corner.folder / "chaos-scenarios.yaml").write_text(scenarios)


def kill(*pids: int) -> None:
    """Stop and then kill all the processes, so that none notices the death of another."""
    for act in (stop_command, lambda pid: os.kill(pid, signal.SIGKILL)):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError, FileNotFoundError):
                act(pid)


def strike(corner: Corner, seed: int, moments: list[tuple[type, int, float]]) -> None:
    """Start a run and kill its runner, its watchdog or both. Run ``recover`` only if both were killed."""
    kind, number, within = moments[seed % len(moments)]
    run = corner.run("everything", out=f"out-{seed}")
    reach(run, kind, number)
    let_pass(random.Random(seed).uniform(0, within))
    victims = [(run.process.pid,), (run.process.pid, run.watchdog), (run.watchdog,)][(seed + seed // len(moments)) % 3]
    kill(*victims)
    run.ended(within=180)
    if len(victims) == 2:
        code, said = recovered(run)
        assert code == 0, f"seed {seed}: {said}"
    wait_for(lambda: let_pass(0.1) or not corner.alive(), within=180, what=corner.left)


@pytest.mark.parametrize("seed", range(BLOWS))
def test_a_deployed_project_is_removed_after_any_blow(corner: Corner, engine: OwnEngine, seed: int) -> None:
    """No container, network, volume, qdisc or nftables table is left."""
    write_project(corner.folder)
    strike(corner, seed, DEPLOYMENT + FAULTS[::-1])
    assert engine.things() == []


def test_a_running_project_is_as_before_after_any_blow(corner: Corner, engine: OwnEngine) -> None:
    """The same containers are running afterwards, with no network rule, limit or helper left."""
    with staging(corner.folder):
        before, containers = engine.things(), engine.docker("ps", "--quiet").split()
        for seed in range(BLOWS):
            strike(corner, seed, FAULTS)
            assert engine.things() == before, f"seed {seed}"
            assert set(engine.docker("inspect", "--format={{.HostConfig.CpuQuota}}", *containers).split()) <= {"0", "-1"}


def test_an_engine_that_restarts_in_mid_run_leaves_no_pass_and_nothing_else(corner: Corner, engine: OwnEngine) -> None:
    """Members that died with the Engine are not evidence for a pass, and their containers are removed."""
    write_project(corner.folder)
    be_impatient(corner)
    run = corner.run("crash")
    reach(run, ev.FaultInjected)
    engine.stop()
    engine.start()
    assert run.ended(within=180) != 0
    assert recovered(run)[0] == 0
    assert engine.things() == []


def test_recover_cleans_up_after_a_reboot_on_the_engine_of_the_run(corner: Corner, engine: OwnEngine) -> None:
    """While the Engine is down, ``recover`` reports what may be left. Later it removes that, whatever ``DOCKER_HOST`` is."""
    write_project(corner.folder)
    run = corner.run("crash")
    reach(run, ev.FaultInjected)
    kill(run.process.pid, run.watchdog)
    run.ended()
    engine.docker("rm", engine.container("node"))  # leaves its anonymous volume behind
    engine.stop()
    for file in (run.folder / "journal.jsonl", run.folder / "environment/environment.json"):
        file.write_text(file.read_text().replace(boot_id(), "an-earlier-boot"))
    code, said = recovered(run)
    assert (code, f"project chaos-{run.marker.lower()} may still be there" in said) == (3, True), said
    engine.start()
    corner.extra["DOCKER_HOST"] = f"unix://{corner.folder}/nobody.sock"
    assert engine.things()
    assert recovered(run)[0] == 0
    assert engine.things() == []


def test_a_container_that_somebody_removes_is_told_exactly(corner: Corner, engine: OwnEngine) -> None:
    """The run is dirty and names the container. ``recover`` succeeds once the team has recreated it."""
    with staging(corner.folder) as compose:
        be_impatient(corner)
        run = corner.run("crash")
        reach(run, ev.FaultInjected)
        engine.docker("rm", "--volumes", "staging-node-3")
        assert run.ended(within=180) == 3
        assert "no container for node-3; it was removed outside this tool" in run.said()
        kill(run.watchdog)
        output(*compose, "up", "--detach")
        code, said = recovered(run)
        assert code == 0, said
