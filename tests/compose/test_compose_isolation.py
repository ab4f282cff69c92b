"""Tests that a run's project works as under ``compose up``, and leaves the team's own stack alone."""

import asyncio
import json
import os
from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import (
    RECOVERS,
    deployed,
    mesh_of,
    running_project,
    shell_service,
    write_project,
    write_scenario,
)

pytestmark = pytest.mark.usefixtures("engine")

WRITES = "for f in /data/log /kept/log /bound/log /settings /output/log; do hostname >>$f; done"
MOUNTS = "volumes: ['./data:/data', 'kept:/kept', 'bound:/bound', './settings:/settings', './output:/output']"
TRAFFIC = "while :; do wget -qO- staging-node-1:8080/hostname || echo lost; sleep 0.2; done"
STACK = f"""
name: staging
services:
  node: {shell_service(f"{WRITES}; (while :; do busybox httpd -f -p 81; done) & true", MOUNTS, "scale: 2", "restart: always")}
  front: {shell_service(f"sleep 1; {TRAFFIC}", "container_name: front", "ports: ['28080:8080']", "depends_on: [node]")}
networks: {{default: {{name: team-net}}}}
volumes:
  kept: {{external: true}}
  bound: {{driver: local, driver_opts: {{type: none, o: bind, device: ./bound}}}}
"""
STACK_MESH = (
    mesh_of("[{service: node, replicas: 2}, front]").replace("yaml]", "yaml], shared: [./output]")
    + """
named_levers:
  mark:
    do: [docker, exec, "${member.container}", busybox, touch, /etc/mark]
    undo: [docker, exec, "${member.container}", busybox, rm, /etc/mark]
    check: {http: {url: "http://${member.host}:8080/mark"}}
  touch:
    do: [docker, exec, "${member.container}", busybox, touch, /etc/touched]
    check: {http: {url: "http://${member.host}:8080/touched"}}
"""
)
FAULTS = (
    "partition, with: {links: everyone}", "packet-loss, with: {loss: 50%}", "bandwidth, with: {rate: 64kbit}", "udp-blocked",
    "dns-failure", "port-blocked, with: {port: web}", "cpu-pressure, with: {share: 5%}", "memory-pressure, with: {left: 8mb}",
    "pause", "pause, with: {arguments: '^busybox httpd -f'}", "kill", "stop", "lever, with: {name: mark}",
)  # fmt: skip
MOMENTARY_FAULTS = ("restart", "rolling-restart", "act, with: {name: touch}")


def output_in_member(folder: Path, engine: PrivateEngine, compose: str, script: str) -> str:
    """Deploy the member ``a``, and return a script's output there. The directory ``files`` must get no new entries."""

    async def work() -> str:
        async with deployed(folder, mesh_of("[a]"), compose):
            return engine.shell(engine.container("a"), script)

    before = set(folder.glob("files/**/*"))
    output = asyncio.run(work())
    assert set(folder.glob("files/**/*")) == before
    return output


def test_every_fault_leaves_the_teams_stack_untouched(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """Faults that need netem use the same queues as ``bandwidth``. ``membership-surge`` is tested with etcd."""
    folder, names = corner.folder, ("staging-node-1", "staging-node-2", "front")
    (folder / "bound").mkdir()
    (folder / "settings").touch()
    engine.docker("volume", "create", "kept")

    def snapshot() -> list:
        facts = [engine.inspect(name) | {"Mounts": None, "ExecIDs": None} for name in names]
        data = engine.shell(names[0], "cat /data/log /kept/log /bound/log /settings; ls /etc")
        return [
            facts,
            engine.get("/networks/team-net"),
            data,
            engine.things(),
            sorted(engine.docker("images", "--quiet").split()),
        ]

    with running_project(folder, STACK_MESH, STACK):
        steps = [*(f"{fault}, hold: 1s" for fault in FAULTS), *MOMENTARY_FAULTS]
        text = ", ".join(f"{{fault: {step}, target: {{names: [node-1]}}}}" for step in steps)
        write_scenario(folder, text, "{recover: answers, within: 8s, settle: 1s, after: fault-1}")
        plan = json.loads(corner.command("plan", "--format=json", within=180)[1])
        assert sum("its own copy" in note for note in plan["notes"]) == 4, plan["notes"]
        assert [f"{folder}/output" in warning for warning in plan["warnings"]] == [True]
        before = snapshot()
        run = corner.run("trial", "--allow-commands", "--retries=0")
        run.ended(within=500)
        assert len(list(run.record().of(ev.FaultInjected))) == len(steps), run.said()
        assert snapshot() == before
        team_node = engine.inspect(names[0])["Config"]["Hostname"]
        assert set(engine.docker("logs", "front").split()) == {team_node}
        assert team_node not in (run.folder / "logs/front/front.log").read_text()
        assert len(set((folder / "output/log").read_text().split())) == 4
    engine.docker("volume", "rm", "kept")


def test_a_replaced_member_loses_only_its_own_volumes(tmp_path: Path, engine: PrivateEngine) -> None:
    """That includes its copy of an external volume. Host directories, and volumes that others use, keep their data."""
    external = ("copied", "common", "shared")
    mounts = ", ".join(f"'{name}:/v/{name}'" for name in (*external, "own"))
    a, b = shell_service("true", f"volumes: [{mounts}, './bound:/v/bound']"), shell_service("true", "volumes: ['common:/v']")
    compose = (
        f"services: {{a: {a}, b: {b}}}\nvolumes: {json.dumps({'own': {}} | {name: {'external': True} for name in external})}"
    )

    async def work() -> None:
        mesh_file = mesh_of("[a, b]").replace("[compose.yaml]", "[compose.yaml], shared: [shared]")
        async with deployed(tmp_path, mesh_file, compose) as mesh:
            engine.shell(engine.container("a"), "for folder in /v/*; do touch $folder/old; done")
            await mesh._deployment.remove_member("a")
            await mesh._start(mesh._spec("a"), joining=True)
            assert engine.shell(engine.container("a"), "cd /v; ls */old").split() == ["bound/old", "common/old", "shared/old"]

    for name in external:
        engine.docker("volume", "create", name)
    try:
        asyncio.run(work())
    finally:
        engine.docker("volume", "rm", *external)


def test_copies_behave_like_the_originals(tmp_path: Path, engine: PrivateEngine) -> None:
    """Owners, modes and links are kept, services see each other's writes, and nothing appears in the user's directory."""
    data = tmp_path / "our $data"
    (data / "inner").mkdir(parents=True)
    (data / "inner/file").write_text("old\n")
    (tmp_path / "link").symlink_to(data / "inner")
    data.chmod(0o700)
    for path in (data, data / "inner/file"):
        os.chown(path, 999, 998)
    a = shell_service("true", "volumes: ['./our $$data:/data', './absent:/new']")
    b = shell_service("true", "volumes: ['./link:/inner:ro', '.:/all:ro', './our $$data/inner/file:/file', './absent:/new:ro']")

    async def work() -> None:
        async with deployed(tmp_path, mesh_of("[a, b]"), f"services: {{a: {a}, b: {b}}}"):
            write = "echo new | tee /new/file >>/data/inner/file; stat -c %u:%g:%a /data /data/inner/file"
            assert engine.shell(engine.container("a"), write).split() == ["999:998:700", "999:998:644"]
            read = "cat /inner/file /all/our*/inner/file /file /new/file"
            assert engine.shell(engine.container("b"), read).split() == [*["old", "new"] * 3, "new"]

    asyncio.run(work())
    assert ((data / "inner/file").read_text(), (tmp_path / "absent").exists()) == ("old\n", False)


def test_names_ports_and_secrets_work_as_under_compose_up(tmp_path: Path, engine: PrivateEngine) -> None:
    """Container names, published ports, a second network and a secret from an env file all reach the run's containers."""
    networks = "networks: {default: {}, front: {ipv4_address: 10.95.0.9}}"
    a = shell_service(
        "httpd -p 10.95.0.9:81 -h /etc", networks, "ports: ['28080:8080']", "secrets: [token]", "container_name: first"
    )
    compose = f"""
name: shop
services: {{a: {a}, Work_er: {shell_service("true", "scale: 2")}}}
networks: {{front: {{ipam: {{config: [subnet: 10.95.0.0/24]}}}}}}
secrets: {{token: {{environment: TOKEN}}}}
"""
    (tmp_path / "team.env").write_text("TOKEN=from-the-file\n")

    async def work() -> None:
        async with deployed(tmp_path, mesh_of("[a]").replace("yaml]", "yaml], env_files: [team.env]"), compose) as mesh:
            lookups = "for n in shop-Work_er-1 shop-Work_er-2.shop_default first; do wget -qO- $n:8080/hostname; done"
            assert engine.shell(engine.container("a"), lookups).split() == [
                *map(engine.container, ("Work_er", "work-er-2", "a"))
            ]
            assert engine.shell(engine.container("a"), "cat /run/secrets/token") == "from-the-file"
            for address in ("a:81", "localhost:28080", "first:8080"):
                assert (await mesh.client().get(f"http://{address}/hostname")).text.strip() == engine.container("a")

    asyncio.run(work())


def test_plan_rejects_a_taken_subnet_and_a_taken_host_port(corner: ForkingSandbox) -> None:
    """The file's variables are interpolated, but cannot choose the program that `plan` runs."""
    a = shell_service("true", "ports: ['28080:8080']", "environment: {PEER: '${HOST:?}:28080'}")
    compose = f"services: {{a: {a}}}\nnetworks: {{default: {{ipam: {{config: [subnet: 10.96.0.0/24]}}}}}}"
    (corner.folder / ".env").write_text("HOST=elsewhere\n")
    mesh = mesh_of("[a]").replace(
        "yaml]", "yaml], host_ports: [28080], variables: {HOST: host.docker.internal, PATH: /nowhere}"
    )
    with running_project(corner.folder, mesh, compose):
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 1s}", RECOVERS)
        code, printed, _ = corner.command("plan", "--format=json")
        port, subnet = json.loads(printed)["cannot_run"]
        assert (code, "staging-a-1 is using that port" in port, "staging_default already uses" in subnet) == (2, True, True)
    assert corner.command("plan")[0] == 0
    write_project(corner.folder, mesh.replace("host_ports: [28080], ", ""), compose)
    write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 1s}", RECOVERS)
    code, printed, _ = corner.command("plan", "--format=json")
    assert (code, "a names the host as host.docker.internal" in printed) == (2, True)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("section", "mounted"), [("configs", "gen"), ("secrets", "gen"), ("configs", "gen/text")])
def test_a_config_that_a_job_writes_comes_from_the_copy(
    tmp_path: Path, engine: PrivateEngine, section: str, mounted: str
) -> None:
    """The member must not read the file that the team's last deployment generated."""
    job = f"{{image: local/busybox, volumes: [./{mounted}:/{mounted}], command: [busybox, sh, -c, 'echo new >/gen/text']}}"
    keys = (f"{section}: [{{source: text, target: /text}}]", "depends_on: {job: {condition: service_completed_successfully}}")
    compose = f"services: {{a: {shell_service('true', *keys)}, job: {job}}}\n{section}: {{text: {{file: gen/text}}}}"
    (tmp_path / "gen").mkdir()
    (tmp_path / "gen/text").write_text("old")
    assert (output_in_member(tmp_path, engine, compose, "cat /text"), (tmp_path / "gen/text").read_text()) == ("new", "old")


def test_the_project_name_variable_keeps_its_usual_value(tmp_path: Path, engine: PrivateEngine) -> None:
    """That holds in names, paths and variables. The member runs the new build, under a tag that does not exist before."""
    for directory in ("files/shop", "app"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "files/shop/env").write_text("FOUND=yes")
    (tmp_path / "app/Dockerfile").write_text("FROM local/busybox\nENV BUILT=new")
    (tmp_path / ".env").write_text("COMPOSE_PROJECT_NAME=shop")
    keys = ("container_name: '@_db'", "volumes: ['./files/@:/app:ro']", "env_file: 'files/@/env'", "environment: {DB: '@'}")
    member = shell_service("true", *keys).replace("local/busybox", "'@/app:stable'").replace("@", "${COMPOSE_PROJECT_NAME}")
    job = "{build: {context: app, tags: ['shop/app:stable']}, command: [busybox, 'true']}"
    script = "ping -c1 shop_db >/dev/null && echo $DB $FOUND $BUILT $(cat /app/env)"
    assert output_in_member(tmp_path, engine, f"services: {{a: {member}, job: {job}}}", script) == "shop yes new FOUND=yes"


@pytest.mark.sample(1)
@pytest.mark.parametrize("existing", ["", "files/out", "files/out/other", "files/out/new"])
def test_a_missing_read_only_source_is_not_created_on_the_host(tmp_path: Path, engine: PrivateEngine, existing: str) -> None:
    """The mount still shows what is written below it through another mount."""
    (tmp_path / existing).mkdir(parents=True, exist_ok=True)
    member = shell_service("true", "volumes: ['./files/certs:/certs:ro', './files/out:/seen:ro', './files/out/new:/new']")
    script = "touch /new/x && ls /certs && ls /seen/new"
    assert output_in_member(tmp_path, engine, f"services: {{a: {member}}}", script) == "x"
