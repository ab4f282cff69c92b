"""A run on a running project prevents or announces what a restart would break."""

import json
import subprocess

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox, wait_for_event
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import (
    RECOVERS,
    STAGING,
    mesh_of,
    running_project,
    shell_service,
    write_scenario,
)

pytestmark = pytest.mark.usefixtures("engine")


@pytest.mark.sample(1)
@pytest.mark.parametrize(("fault", "shares"), [("kill", "network_mode"), ("stop", "ipc")])
def test_a_sidecar_job_that_completes_during_a_fault_runs_once(corner, engine, fault, shares) -> None:
    """A sidecar that crashed, or that Docker should keep running, starts again. The run warns about that beforehand."""
    sidecars = {"job": (0, "no", 1), "retried": (0, "on-failure", 1), "crashed": (1, "no", 2), "agent": (0, "always", 2)}
    services = {
        name: {
            "image": "local/busybox",
            "command": ["busybox", "sh", "-c", f"echo began; until rm /end 2>&-; do sleep 0.2; done; exit {code}"],
            "init": True,
            "restart": policy,
            shares: "service:a",
        }
        for name, (code, policy, _) in sidecars.items()
    }
    compose = f"services: {{a: {shell_service('true', 'ipc: shareable')}, {json.dumps(services)[1:]}"
    with running_project(corner.folder, mesh_of("[a]", STAGING), compose):
        write_scenario(corner.folder, f"{{fault: {fault}, target: {{names: [a]}}, hold: 8s}}", RECOVERS, rollback="within: 5s")
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
        for name in sidecars:
            engine.docker("cp", str(corner.folder / "compose.yaml"), f"staging-{name}-1:/end")
        assert run.ended(within=180) == 3, run.said()
        assert "whose commands then run again" in run.said()
        for name, (_, _, starts) in sidecars.items():
            assert engine.docker("logs", f"staging-{name}-1").count("began") == starts, name


def test_every_mount_that_a_restart_empties_is_named(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """The warnings agree with the files that are really gone, also in a sidecar."""
    mounts = "volumes: ['ram:/named', 'fixed:/ramfs', 'disk:/disk', {type: tmpfs, target: /long}]"
    compose = f"""
services:
  a: {shell_service("true", "tmpfs: [/short]", mounts)}
  side: {shell_service("true", "pid: 'service:a'", "tmpfs: [/spool]")}
volumes:
  ram: {{driver_opts: {{type: tmpfs, device: tmpfs}}}}
  fixed: {{driver_opts: {{type: ramfs, device: ramfs}}}}
  disk:
"""
    places = dict.fromkeys(("/named", "/ramfs", "/disk", "/long", "/short"), "staging-a-1") | {"/spool": "staging-side-1"}
    with running_project(corner.folder, mesh_of("[a]", STAGING), compose):
        for path, container in places.items():
            engine.shell(container, f"touch {path}/file")
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 2s}", RECOVERS)
        run = corner.run("trial")
        run.ended(within=180)
        lost = {path for path, container in places.items() if "file" not in engine.shell(container, f"ls {path}")}
        assert {path for path in places if f" {path}" in run.said()} == lost == places.keys() - {"/disk"}, run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("change", "code", "changed"),
    [
        ("mv site assets", 2, False),
        ("rmdir store", 2, False),
        ("mv store old && mkdir store", 2, True),
        ("rm app.conf", 2, False),
        ("rm agent.conf", 2, False),
        ("sed -i s/a/b/ app.conf", 2, True),
        ("mv site old && mkdir site", 2, True),
        ("touch site/upload", 0, False),
    ],
)
def test_a_bind_mount_that_changed_after_the_start(corner, engine, change, code, changed) -> None:
    """No member is killed that could not come back with its files."""
    subprocess.run(["sh", "-c", "mkdir site store && touch app.conf agent.conf"], cwd=corner.folder, check=True)
    compose = f"""
services:
  a: {shell_service("true", "volumes: ['./site:/site', 'store:/store', './app.conf:/app.conf:ro']")}
  agent: {shell_service("true", "pid: 'service:a'", "volumes: ['./agent.conf:/agent.conf']")}
volumes:
  store: {{driver_opts: {{type: none, o: bind, device: {corner.folder}/store}}}}
"""
    with running_project(corner.folder, mesh_of("[a]", STAGING), compose):
        subprocess.run(["sh", "-c", change], cwd=corner.folder, check=True)
        before = engine.inspect("staging-a-1")["State"]["StartedAt"]
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 2s}", "{recover: answers, within: 5s}")
        run = corner.run("trial")
        assert (run.ended(within=180), "has changed since" in run.said()) == (code, changed), run.said()
        untouched = engine.inspect("staging-a-1")["State"]["StartedAt"] == before
        assert untouched == bool(code)
