"""Tests that other containers, inside or outside the project, are neither left broken nor mistaken for members."""

import asyncio
import contextlib
import json
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.kinds.compose.driver import DRIVER
from meshkit_chaos.faults import Kill, Start
from meshkit_chaos.verdict.journal.events import ProblemNoted
from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import (
    MESH,
    RECOVERS,
    SERVER,
    deployed,
    mesh_of,
    request_for,
    running_project,
    shell_service,
    write_project,
    write_scenario,
)

SINGLE_MEMBER_MESH = MESH.replace("{service: node, replicas: 3}", "[node]")
WITH_SIDECAR = f"""
services:
  node:{SERVER}
    container_name: primary
    logging: {{driver: none}}
  exporter:
    image: local/busybox
    command: [busybox, sh, -c, "trap 'exit 7' TERM; sleep 9999 & wait"]
    network_mode: container:primary
    volumes_from: ["container:primary:ro"]
"""
WITH_SHARED_RESOURCES = f"""
services:
  node:{SERVER}
    volumes: ["./data:/data", "./compose.yaml:/settings", ".:/source:ro"]
networks: {{default: {{name: team, external: true}}}}
"""


def test_a_sidecar_follows_its_member(tmp_path: Path, engine: PrivateEngine) -> None:
    """A sidecar joins the run's project and its member's new network namespace.

    A disabled log is no problem.
    """

    async def problems() -> list[str]:
        async with deployed(tmp_path, SINGLE_MEMBER_MESH + "roles: {slow: {command: [sleep, '1.1']}}", WITH_SIDECAR) as mesh:
            holders = asyncio.create_task(mesh.holders("slow"))
            await mesh.pull(Kill("node"))
            await mesh.pull(Start("node"))
            assert await holders == {"node"}
            sidecar = await mesh.containers.require("exporter")
            assert engine.docker("exec", sidecar.id, "busybox", "wget", "-qO-", "http://127.0.0.1:8080/hostname")
            await mesh.pull(Start("node"))
            assert (await mesh.containers.require("exporter")).identity == sidecar.identity
            facts = await DRIVER.collect_logs(mesh, tmp_path / "logs")
        return [f"{one.where}: {one.message}" for one in facts if isinstance(one, ProblemNoted)]

    assert asyncio.run(problems()) == []


def test_conflicts_with_other_containers_are_detected(
    tmp_path: Path, engine: PrivateEngine, capsys: pytest.CaptureFixture[str]
) -> None:
    """A host name already used in an external network is rejected, and a shared writable directory gives a warning."""
    mounts = (f"-v{tmp_path}/data:/data", f"-v{tmp_path}/compose.yaml:/settings", f"-v{tmp_path}:/source")
    write_project(
        tmp_path,
        SINGLE_MEMBER_MESH.replace("yaml]", "yaml], shared: [data]") + "accept_risks: [outside-access, outbound-connections]\n",
        WITH_SHARED_RESOURCES,
    )
    request = request_for(tmp_path / "mesh.yaml", tmp_path / "environment")
    with contextlib.ExitStack() as stack:
        stack.callback(engine.clear)
        engine.docker("network", "create", "team")
        theirs = ("--name=theirs", "--network=team", "--network-alias=node", *mounts)
        engine.docker("run", "--detach", *theirs, "local/busybox", "busybox", "sleep", "9999")
        with pytest.raises(CannotRun, match="theirs already uses the host name node in the external network team"):
            DRIVER.prepare_deployment(request)
        write_project(tmp_path, SINGLE_MEMBER_MESH, WITH_SHARED_RESOURCES.partition("networks:")[0])
        asyncio.run(_prepare_and_close(request))
    assert f"warning: node may write to {tmp_path}/data, which is in use by theirs" in capsys.readouterr().err


async def _prepare_and_close(request) -> None:
    await (await DRIVER.prepare(request)).close()


def test_requests_to_a_port_that_only_the_teams_stack_publishes_are_rejected(
    engine: PrivateEngine, corner: ForkingSandbox
) -> None:
    """The port may come from an override file. A container of another project is a risk that can be accepted."""
    text = "name: %s\nservices: {a: %s}"
    with running_project(corner.folder, mesh_of("[a]"), text % ("staging", shell_service("true", "ports: ['80:8080']"))):
        address = engine.docker(
            "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", "staging-a-1"
        ).strip()
        for project, check, code in (
            ("staging", "tcp: {address: 'localhost:80'}", 2),
            ("staging", "http: {url: 'http://127.0.0.1/hostname'}", 2),
            ("staging", "http: {url: 'http://[::1]:80?a=b'}", 2),
            ("staging", "command: [redis-cli, -p, '80', ping]", 2),
            ("staging", "command: [curl, localhost]", 2),
            ("staging", f"tcp: {{address: '{address}:8080'}}", 2),
            ("other", "http: {url: 'http://localhost'}", 2),
        ):
            (corner.folder / "compose.yaml").write_text(text % (project, shell_service("true")))
            step, more = "{fault: kill, target: {count: 1}, hold: 2s}", f"  served: {{probe: {{{check}}}}}"
            write_scenario(corner.folder, step, "{stay: served, during: hold}", more=more)
            result, output, warnings = corner.command("plan")
            mention = "your own stack" if "command" in check else "the container staging-a-1"
            assert (result, mention in output + warnings) == (code, True), output + warnings


@pytest.mark.sample(1)
@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(("fault", "member", "code"), [("pause", "node-3", 1), ("kill", "node-1", 0), ("pause", "node-1", 1)])
def test_a_service_name_leads_to_every_running_replica(corner: ForkingSandbox, fault: str, member: str, code: int) -> None:
    """Docker's DNS server drops a stopped replica, but keeps a frozen one."""
    probe = "  served: {probe: {http: {url: 'http://node:8080/hostname'}, timeout: 1s, every: 1s, need: all}}"
    step = f"{{fault: {fault}, target: {{names: [{member}]}}, hold: 10s}}"
    with running_project(corner.folder):
        write_scenario(corner.folder, step, "{stay: served, during: hold, tolerate: 3s}", more=probe)
        run = corner.run("trial")
        assert run.ended(within=180) == code, run.said()


def test_a_file_that_mounts_the_docker_socket_is_rejected(engine: PrivateEngine, corner: ForkingSandbox) -> None:
    """The hint works, and leaves a warning."""
    socket = engine.folder / "docker.sock"
    agent = shell_service("true", f"volumes: ['{socket}:/docker:ro']")
    text = f"name: staging\nservices: {{a: {shell_service('true')}, agent: {agent}}}"
    with running_project(corner.folder, mesh_of("[a]"), text):
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 3s}", RECOVERS)
        run = corner.run("trial")
        assert (run.ended(within=180), f"shared: [{socket}]" in run.said()) == (2, True), run.said()
        (corner.folder / "mesh.yaml").write_text(mesh_of("[a]").replace("yaml]", f"yaml], shared: [{socket}]"))
        code, _, warnings = corner.command("plan")
        assert (code, "warning: agent may write to" in warnings) == (0, True), warnings


@pytest.mark.sample(1)
@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(
    ("keys", "volumes", "shared"),
    [
        ("volumes: ['./large:/data']", "{}", "./large"),
        ("devices: [/dev/null]", "{}", "/dev/null"),
        ("volumes: ['nfs:/data']", "{nfs: {driver_opts: {type: nfs, device: ':/export'}}}", "nfs"),
    ],
)
def test_a_writable_mount_that_cannot_be_copied_must_be_listed(
    corner: ForkingSandbox, keys: str, volumes: str, shared: str
) -> None:
    """The large file is sparse."""
    (corner.folder / "large").mkdir()
    with (corner.folder / "large/table").open("wb") as file:
        file.truncate(2**30 + 1)
    write_project(corner.folder, mesh_of("[a]"), f"services: {{a: {shell_service('true', keys)}}}\nvolumes: {volumes}")
    write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 2s}", "{recover: answers, within: 5s}")
    for command in ("plan", "run"):
        code, out, err = corner.command(command)
        assert (code, "add `shared: [" in " ".join((out + err).split())) == (2, True), out + err
    (corner.folder / "mesh.yaml").write_text(mesh_of("[a]").replace("yaml]", f"yaml], shared: [{shared}]"))
    assert corner.command("plan")[0] == 0


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(("accepted", "code"), [("", 2), ("replaced-image", 2), ("outside-access", 0)])
def test_a_risk_is_rejected_unless_it_is_accepted_by_name(corner: ForkingSandbox, accepted: str, code: int) -> None:
    """An accepted risk is still shown."""
    compose = f"services: {{a: {shell_service('true', 'ipc: host')}}}"
    write_project(corner.folder, f"{mesh_of('[a]')}accept_risks: [{accepted}]\n", compose)
    write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 2s}", "{recover: answers, within: 5s}")
    result, out, _ = corner.command("plan", "--format=json")
    plan = json.loads(out)
    assert (result, len(plan["cannot_run"]), len(plan["warnings"])) == ((2, 1, 0) if code else (0, 0, 1))
