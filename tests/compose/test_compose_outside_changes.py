"""A colleague's change during a run is named, and gives neither a pass nor a fail."""

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import wait_for_event
from tests.support.environments.compose.private_docker_engine import run_checked
from tests.support.environments.compose.small_compose_project import (
    STAGING,
    mesh_of,
    running_project,
    shell_service,
    write_scenario,
)

STACK = f"services: {{a: {shell_service('true')}, b: {shell_service('true')}, store: {shell_service('true')}}}"


@pytest.mark.sample(1)
@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(
    ("change", "repair", "code"),
    [("stop", "start", 2), ("pause", "unpause", 2), ("down", "up -d", 2), ("exec -T store busybox killall httpd", "ps", 1)],
)
def test_an_outage_after_an_outside_change_is_inconclusive(corner, change, repair, code):
    """A process that dies inside its container is still the system's failure."""
    probe = "  stored: {probe: {http: {url: 'http://store:8080/hostname'}, every: 500ms, timeout: 1s}}"
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), STACK) as compose:
        step = "{fault: pause, target: {names: [a]}, hold: 10s}, {wait: 6s}"
        write_scenario(corner.folder, step, "{stay: stored, during: hold, tolerate: 2s}", more=probe)
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
        run_checked(*compose, *change.split(), *([] if code == 1 else ["store"]))
        wait_for_event(run, ev.RevertDone)
        run_checked(*compose, *repair.split(), "store")
        assert (run.ended(within=180), "Docker API" in run.said()) == (code, code == 2), run.said()


@pytest.mark.sample(1)
@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(("change", "plan_code"), [("up -d --no-recreate --scale b=2 b", 2), ("restart store", 0)])
def test_a_change_that_may_help_the_system_gives_no_pass(corner, change, plan_code):
    """Later runs are rejected while a replica is not listed."""
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), STACK) as compose:
        write_scenario(corner.folder, "{fault: pause, target: {names: [a]}, hold: 8s}", "{recover: answers, within: 9s}")
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
        run_checked(*compose, *change.split())
        assert (run.ended(within=180), "Docker API" in run.said()) == (2, True), run.said()
        assert [corner.command(name)[0] for name in ("plan", "run")] == [plan_code] * 2


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "option", "limits"),
    [
        ("memory-pressure, with: {left: 8mb}", "-m256m --memory-swap=256m", (0.5, 256)),
        ("cpu-pressure, with: {share: 5%}", "-m256m --memory-swap=256m", (0.5, 256)),
        ("cpu-pressure, with: {share: 5%}", "--cpus=1", (1, 64)),
    ],
)
def test_a_revert_keeps_a_limit_that_the_owner_raised(engine, corner, fault, option, limits):
    """A change of the same limit ends the fault. The project differs from before, until the owner accepts that."""
    a = shell_service("true", "cpus: 0.5", "mem_limit: 64m")
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {a}}}"):
        write_scenario(
            corner.folder,
            f"{{fault: {fault}, target: {{names: [a]}}, hold: 8s}}",
            "{stay: answers, during: hold}",
            rollback="within: 5s",
        )
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        engine.docker("update", *option.split(), "staging-a-1")
        assert run.ended(within=240) == 3, run.said()
        assert ("from outside the run" in run.said()) == (fault.startswith("memory") or "cpus" in option)
        code, *output = corner.command("recover", "mesh", "--accept", "--wait=2m", within=200)
        assert code == 0, output
        config = engine.inspect("staging-a-1")["HostConfig"]
        assert (config["NanoCpus"] / 1e9, config["Memory"] / 2**20) == limits
