"""Compose environments on real Podman: the imported tests, which otherwise run on Docker, and what only Podman does."""

import asyncio
from collections.abc import Iterator

import pytest

from tests.compose import test_compose_conformance as conformance
from tests.compose import test_compose_process_faults as process_faults
from tests.support.environments.compose.private_podman import PrivatePodman
from tests.support.environments.compose.small_compose_project import (
    MESH,
    STAGING,
    mesh_of,
    running_project,
    shell_service,
    write_project,
    write_scenario,
)
from tests.support.lab.lab_runs import wait_for

pytestmark = pytest.mark.usefixtures("engine")

RECOVERS = "{recover: answers, within: 20s, settle: 1s}"
CRASH = "{fault: kill, target: {names: [a]}, hold: 3s}"

globals().update({name: test for name, test in vars(process_faults).items() if name.startswith("test_")})


@pytest.fixture(scope="module")
def started_engine() -> Iterator[PrivatePodman]:
    with PrivatePodman.started() as engine:
        yield engine


@pytest.mark.sample(1)
@pytest.mark.parametrize(("mesh", "code"), [(STAGING, 3), (MESH, 2)], ids=["keeps-crashing", "copy"])
def test_a_process_that_does_not_stay_up_is_found(engine, corner, mesh, code):
    """This leaves out the supervisor that gives up after six seconds, because the fault itself can take longer on Podman."""
    process_faults.test_a_process_that_does_not_stay_up_is_found(engine, corner, "kill", "while :", mesh, code)


@pytest.mark.timeout(1800)
def test_faults_pass_conformance_checks(tmp_path):
    """These are the faults on a whole container."""
    faults = ["pause", "kill", "stop", "restart", "rolling-restart"]
    asyncio.run(conformance.run_conformance_checks(tmp_path, faults, links=False))


def test_a_running_project_is_clean_although_its_member_has_a_new_address(engine, corner):
    """Podman never reuses an address at a restart. The sidecar gets the member's new network."""
    sidecar = "{image: local/busybox, network_mode: 'service:a', command: [busybox, sleep, '999'], stop_grace_period: 1s}"
    services = f"services: {{a: {shell_service('true', 'restart: always')}, sidecar: {sidecar}}}"
    with running_project(corner.folder, mesh_of("[a]", STAGING), services):
        things = engine.things()
        write_scenario(corner.folder, CRASH, RECOVERS)
        run = corner.run("trial")
        assert (run.ended(within=180), engine.things()) == (0, things), run.said()


def test_a_stop_from_outside_is_no_failure_of_the_system(engine, corner):
    """Podman logs no signal for `docker stop`."""
    services = f"services: {{a: {shell_service('true')}, b: {shell_service('true')}}}"
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), services):
        write_scenario(corner.folder, CRASH.replace("3s", "15s"), RECOVERS)
        run = corner.run("trial")
        wait_for(lambda: not engine.inspect("staging-a-1")["State"]["Running"], within=120, what="the fault")
        engine.docker("stop", "staging-b-1")
        assert (run.ended(within=180) in {2, 3}, "not by a built-in fault" in run.said()) == (True, True), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize("fault", ["cpu-pressure, with: {share: 50%}", "udp-blocked"])
def test_resource_and_network_faults_are_rejected(corner, fault):
    """Nothing is deployed."""
    write_project(corner.folder)
    write_scenario(corner.folder, f"{{fault: {fault}, target: {{names: [node-1]}}, hold: 2s}}", RECOVERS)
    for command in ("plan", "run"):
        code, *output = corner.command(command)
        assert (code != 0, "does not work on Podman" in " ".join("".join(output).split())) == (True, True), output


@pytest.mark.sample(1)
@pytest.mark.parametrize("mesh", [MESH, STAGING], ids=["copy", "running"])
@pytest.mark.parametrize(("check", "rejected"), [("{test: [CMD, busybox, 'true']}", True), ("{disable: true}", False)])
def test_a_health_check_that_never_runs_is_rejected(corner, mesh, check, rejected):
    """Without systemd, the container would be `starting` for ever. The advice works."""
    with running_project(
        corner.folder, mesh_of("[a]", mesh), f"services: {{a: {shell_service('true', f'healthcheck: {check}')}}}"
    ):
        write_scenario(corner.folder, CRASH, RECOVERS)
        for command in ("plan", "run"):
            code, *output = corner.command(command, within=180)
            assert (code != 0, "would never run" in " ".join("".join(output).split())) == (rejected, rejected), output
