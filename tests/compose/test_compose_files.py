"""Tests that realistic Compose files and remote Engines either work or are rejected with a reason."""

import asyncio
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.driver import DRIVER
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.faults import CpuLimit, Impose, Kill, Lift, LinkPolicy, MemoryLimit, NamedLever, Start, Stop
from meshkit_chaos.slo import Duration
from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked
from tests.support.environments.compose.small_compose_project import (
    COMPOSE,
    MESH,
    SERVER,
    STAGING,
    TWO_MEMBER_MESH,
    deployed,
    request_for,
    send_datagrams,
    shape_link,
    write_project,
)
from tests.support.environments.polling import eventually

pytestmark = pytest.mark.usefixtures("engine")

SINGLE_MEMBER_MESH = MESH.replace("{service: node, replicas: 3}", "[node]")
TEAM_COMPOSE = f"""
name: team
services:
  Web_Node:
    extends: {{file: base.yaml, service: base}}
    container_name: the-node
    restart: always
    cpus: 0.8
    ports: ["18080:8080"]
    environment: {{PRICE: "5$$ ${{CURRENCY}}", TAG: "${{TAG}}", PASSWORD: hunter22}}
    volumes: ["data:/data", "kept:/kept"]
    depends_on:
      store: {{condition: service_healthy}}
      migrate: {{condition: service_completed_successfully}}
  store:{SERVER}
    profiles: [chaos]
    healthcheck: {{test: [CMD, busybox, "true"], interval: 500ms}}
  migrate:
    build: .
    command: [busybox, sh, -c, "echo migrated | tee -a /data/log"]
    volumes: ["data:/data"]
  debugger: {{image: local/absent, profiles: [debug]}}
networks: {{default: {{name: team-net}}}}
volumes: {{data: {{name: team-data}}, kept: {{external: true}}}}
"""
TEAM_MESH = (
    SINGLE_MEMBER_MESH.replace("[node]", "[web-node]").replace(
        "[compose.yaml]", "[compose.yaml], profiles: [chaos], env_files: [team.env], variables: {TAG: '${var.tag}'}"
    )
    + """
vars: {tag: nightly}
dependencies: [{name: store, ports: {web: 8080}}]
env: {STORE: "$HOME ${dependency.store.host}:${dependency.store.port.web}"}
roles: {serving: {command: [busybox, wget, -Y, "off", -qO-, "http://${member.host}:${member.port.web}/hostname"]}}
named_levers:
  marked:
    do: [docker, exec, "${member.container}", busybox, touch, /etc/mark]
    undo: [docker, exec, "${member.container}", busybox, rm, /etc/mark]
    check: {http: {url: "http://${member.host}:${member.port.web}/mark"}}
"""
)


def test_a_teams_project_runs_twice_at_once(tmp_path: Path, engine: PrivateEngine) -> None:
    """Runs stay separate despite fixed names and ports, profiles, extends, builds and conditions. External volumes stay."""
    folders = [tmp_path / "our mesh", tmp_path / "other"]
    for folder in folders:
        folder.mkdir()
        (folder / "base.yaml").write_text(f"\ufeffservices:\n  base:{SERVER}", newline="\r\n")
        (folder / "team.env").write_text("CURRENCY=€\n")
        (folder / "Dockerfile").write_text("FROM local/busybox\n")
    engine.docker("volume", "create", "kept")

    async def work() -> None:
        async with deployed(folders[0], TEAM_MESH, TEAM_COMPOSE) as ours:
            before, node = await ours.observe(), await ours.containers.require("web-node")
            async with deployed(folders[1], TEAM_MESH, TEAM_COMPOSE) as other:
                await other.pull(Stop("web-node"))
                asked = 'cat /data/log; echo "$PRICE, $TAG, $STORE"; wget -qO- the-node:8080/hostname'
                said = engine.docker("exec", node.id, "busybox", "sh", "-c", asked)
                assert said.splitlines() == ["migrated", "5$ €, nightly, $HOME store:8080", node.id[:12]]
                assert (await ours.holders("serving"), await other.holders("serving")) == ({"web-node"}, set())
                assert (await other.containers.require("web-node")).exit_status is not None  # despite its restart policy
            for condition, lever in ((CpuLimit(share=0.1), "limit-cpu"), (NamedLever(name="marked"), "named-lever")):
                await ours.pull(Impose(member="web-node", condition=condition, layer="trial", lasting=Duration(0)))
                assert "trial" in (await ours.observe())["web-node"].conditions
                await ours.pull(Lift(member="web-node", condition=lever, layer="trial"))
            assert await ours.observe() == before
            await DRIVER.collect_logs(ours, tmp_path / "logs")

    asyncio.run(work())
    assert (tmp_path / "logs/migrate/migrate.log").read_text() == "migrated\n"
    assert '"Action":"update"' in (tmp_path / "logs/web-node/events.jsonl").read_text()
    assert "PASSWORD" in json.loads((tmp_path / "logs/web-node/inspect.json").read_text())["Config"]["Env"]
    engine.docker("volume", "rm", "kept")


def test_credentials_of_a_project_are_redacted_from_its_logs(tmp_path: Path, engine: PrivateEngine) -> None:
    """They come from `.env`, an env file, a secret and an argument. A password that is also the image's name stays."""
    (tmp_path / ".env").write_text('export DB_PASSWORD="made-up dotenv" # comment\n')
    (tmp_path / "node.env").write_text("API_TOKEN=made-up-env-file\nTOKEN_TTL=readable\nCACHE_PASSWORD=busybox\n")
    (tmp_path / "license").write_text("made-up-secret\n")
    script = "echo $$LOGIN $$API_TOKEN $$TOKEN_TTL $$CACHE_PASSWORD $$1; busybox cat /run/secrets/license; busybox sleep 60"
    compose = f"""
secrets: {{license: {{file: license}}}}
services:
  node:
    image: local/busybox
    stop_signal: SIGKILL
    command: [busybox, sh, -c, "{script}", --client-secret, made-up-argument]
    env_file: [node.env]
    environment: {{LOGIN: "shop/${{DB_PASSWORD}}"}}
    secrets: [license]
    healthcheck: {{test: [CMD, busybox, "true"], interval: 200ms}}
"""
    mesh = "version: 1\nname: mesh\nkind: compose\ncompose: {files: [compose.yaml]}\nmembers: [node]\n"

    async def work() -> None:
        async with deployed(tmp_path, mesh, compose):
            taken_over = open_environment(tmp_path / "environment")  # as after a crash of the runner
            await DRIVER.collect_logs(taken_over, tmp_path / "logs")
            await taken_over.close()

    asyncio.run(work())
    assert (tmp_path / "logs/node/node.log").read_text().splitlines() == [
        "shop/[secret DB_PASSWORD] [secret API_TOKEN] readable busybox [secret client-secret]",
        "[secret license]",
    ]
    assert not [file for file in (tmp_path / "logs/node").iterdir() if "made-up" in file.read_text()]


@pytest.mark.sample(1)
@pytest.mark.parametrize("own", ["", "    mem_limit: 200m\n"], ids=["unlimited", "limited"])
def test_memory_limit_kills_a_process_that_exceeds_it(tmp_path: Path, engine: PrivateEngine, own: str) -> None:
    """After the limit is removed, the same allocation succeeds and the fingerprint is unchanged."""

    def status_of_a_greedy_program() -> str:
        greedy = "busybox dd if=/dev/zero of=/dev/null bs=64M count=1; echo $?"
        return engine.docker("exec", engine.container("node"), "busybox", "sh", "-c", greedy).strip()

    async def work() -> None:
        async with deployed(tmp_path, SINGLE_MEMBER_MESH, f"services:\n  node:{SERVER}{own}") as mesh:
            before = await mesh.observe()
            await mesh.pull(Impose(member="node", condition=MemoryLimit(more=2**24), layer="trial", lasting=Duration(0)))
            assert status_of_a_greedy_program() == "137"
            felt = 0.0
            async with asyncio.timeout(30):
                while not felt:
                    await asyncio.sleep(0.2)
                    felt = (await mesh.observe())["node"].conditions["trial"].figures["times at the limit"]
            await mesh.pull(Lift(member="node", condition="limit-memory", layer="trial"))
            assert (status_of_a_greedy_program(), await mesh.observe()) == ("0", before)
            await mesh.pull(Kill("node"))
            await mesh.pull(Start("node"))

    asyncio.run(work())


def test_the_hosts_network_is_never_shaped(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """A host-network member can be killed and started, but both the run and the action reject network faults."""
    compose = f"services:\n  node:{SERVER}    network_mode: host\n"
    mesh_file = MESH.replace("yaml]", "yaml], host_ports: []")
    write_project(corner.folder, mesh_file, compose)
    run = corner.run("everything")
    assert run.ended(within=180) == 2
    assert "its network (network_mode: host)" in run.said()
    single = mesh_file.replace("replicas: 3", "replicas: 1") + "accept_risks: [outside-access, outbound-connections]\n"

    async def work() -> None:
        async with deployed(corner.folder, single, compose) as mesh:
            await mesh.pull(Kill("node-1"))
            await mesh.pull(Start("node-1"))
            with pytest.raises(EnvironmentProblem, match="network_mode: host"):
                await mesh.pull(shape_link(LinkPolicy(cut=True)))
            assert engine.rules() == []

    asyncio.run(work())


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("compose", "said"),
    [
        ("services: {node: {imagee: x}}", "imagee"),
        ("services: {node: {image: local/absent, pull_policy: never}}", "No such image: local/absent"),
        ("services: {node: {image: local/busybox, command: [busybox, ls, /no]}}", "exited with code 1.*last output: ls: /no"),
    ],
    ids=["misspelt", "no image", "ends"],
)
def test_deployment_failure_quotes_the_cause(tmp_path: Path, compose: str, said: str) -> None:
    """The error quotes the message from Compose or the member's output."""
    with pytest.raises(EnvironmentProblem) as raised:
        asyncio.run(deployed(tmp_path, SINGLE_MEMBER_MESH, compose).__aenter__())
    assert re.search(said, f"{raised.value.message} {raised.value.hint}")


def test_project_that_is_not_running_is_rejected(tmp_path: Path) -> None:
    """A project without running containers is rejected before anything is registered."""
    write_project(tmp_path, STAGING)
    with pytest.raises(CannotRun, match="project staging has no container for node-1, node-2, node-3"):
        DRIVER.register(request_for(tmp_path / "mesh.yaml", tmp_path / "state"))


def test_plan_reports_missing_kernel_features(corner: ForkingSandbox) -> None:
    """The latency fault is rejected with a mention of netem if and only if the kernel lacks netem."""
    write_project(corner.folder)
    trial = ["unshare", "--net", "tc", "qdisc", "add", "dev", "lo", "root", "netem"]
    lacks = subprocess.run(trial, capture_output=True, check=False).returncode != 0
    code, printed, _ = corner.command("plan")
    assert (code != 0, "the fault latency needs netem in the kernel" in printed) == (lacks, lacks), printed
    assert printed.count("cannot run") == lacks


async def restart_and_cut_link(folder: Path, compose: str) -> None:
    """Restart a member, which must become ready on its newly published port, and check that a link can be cut."""
    async with deployed(folder, TWO_MEMBER_MESH, compose) as mesh:
        for call in (Kill("node-1"), Start("node-1"), shape_link(LinkPolicy(cut=True))):
            await mesh.pull(call)
        assert await send_datagrams(mesh) == []


def test_engine_behind_tls_works_via_a_docker_context(
    tmp_path: Path, engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Members are reached through ports that the run publishes on loopback, as on Docker Desktop."""
    key, cert = tmp_path / "key.pem", tmp_path / "cert.pem"
    subject = ("-subj", "/CN=engine", "-addext", "subjectAltName=IP:127.0.0.1")
    run_checked("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", cert, *subject)
    engine.stop()
    engine.start("--host=tcp://127.0.0.1:2376", "--tlsverify", f"--tlscacert={cert}", f"--tlscert={cert}", f"--tlskey={key}")
    engine.docker("context", "create", "secure", f"--docker=host=tcp://127.0.0.1:2376,ca={cert},cert={cert},key={key}")
    monkeypatch.setenv("DOCKER_CONTEXT", "secure")
    monkeypatch.delenv("DOCKER_HOST")
    asyncio.run(restart_and_cut_link(tmp_path, COMPOSE))


def test_engine_behind_ssh_works(tmp_path: Path, engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    """Members are reached on the Engine's host, at the ports that the compose file publishes."""
    if (sshd := shutil.which("sshd")) is None:
        pytest.skip("needs Debian's openssh-server")
    key, host = tmp_path / "key", "127.0.0.2"
    run_checked("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
    (tmp_path / "known").write_text(f"{host} {key.with_suffix('.pub').read_text()}")
    client = f"{shutil.which('ssh')} -F /dev/null -i {key} -oIdentitiesOnly=yes -oUserKnownHostsFile={tmp_path}/known"
    (tmp_path / "ssh").write_text(f'#!/bin/sh\nexec {client} -oKexAlgorithms=curve25519-sha256 "$@"\n')
    (tmp_path / "ssh").chmod(0o755)
    (tmp_path / "sshd.conf").write_text(
        f"ListenAddress {host}\nHostKey {key}\nAuthorizedKeysFile {key}.pub\nStrictModes no\nPidFile {tmp_path}/pid\n"
        f"PasswordAuthentication no\nSetEnv HOME={tmp_path} DOCKER_HOST={engine.variables['DOCKER_HOST']}\n"
    )
    run_checked(*engine.inside, "mkdir", "-p", "/run/sshd")
    with subprocess.Popen([*engine.inside, sshd, "-D", "-f", tmp_path / "sshd.conf"]) as server:
        try:
            eventually((tmp_path / "pid").exists, within=60, what="sshd listens")
            monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
            monkeypatch.setenv("DOCKER_HOST", f"ssh://{host}")
            asyncio.run(restart_and_cut_link(tmp_path, COMPOSE.replace("scale: 3", "ports: ['8080:8080']")))
        finally:
            server.terminate()
