"""What only Podman does. Other tests run on Podman too, with ``on_both_engines``."""

import pytest

from tests.support.environments.compose.compose_fixtures import on_podman
from tests.support.environments.compose.small_compose_project import (
    MESH,
    RECOVERS,
    STAGING,
    mesh_of,
    running_project,
    shell_service,
    write_project,
    write_scenario,
)
from tests.support.environments.polling import eventually

pytestmark = on_podman

CRASH = "{fault: kill, target: {names: [a]}, hold: 3s}"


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
        write_scenario(corner.folder, CRASH.replace("3s", "10s"), RECOVERS, rollback="within: 5s")
        run = corner.run("trial")
        eventually(lambda: not engine.inspect("staging-a-1")["State"]["Running"], within=120, what="the fault")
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
