"""Tests that the copy of a project cannot reach a server in another network namespace, which stands for another machine."""

import asyncio
import contextlib
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.faults import Kill, Start
from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine, in_network_of, run_checked
from tests.support.environments.compose.small_compose_project import (
    deployed,
    mesh_of,
    shell_service,
    write_project,
    write_scenario,
)

ENGINE_ADDRESS, OUTSIDE_ADDRESS = "198.51.100.1", "198.51.100.2"
ACCEPTED = "accept_risks: [outbound-connections]\n"
DOWNLOAD = f"timeout 10 wget -qO /dev/null http://{OUTSIDE_ADDRESS}:8080/{Path(__file__).name}"


@pytest.fixture
def outside(engine: PrivateEngine) -> Iterator[int]:
    """The pid of a web server that is one link away from the Engine's host, and has a route back to the containers."""
    script = "echo ready; read linked; busybox httpd -f -p 8080 -h . & read ended; kill $!"
    words = ["unshare", "--net", "sh", "-c", script]
    with subprocess.Popen(words, cwd=Path(__file__).parent, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout.readline() == b"ready\n"
        link = f"ip link add uplink type veth peer name uplink netns {server.pid}"
        set_up = "ip address add {}/24 dev uplink; ip link set uplink up"
        run_checked(*engine.inside, "sh", "-ec", f"{link}; {set_up.format(ENGINE_ADDRESS)}")
        there = f"{set_up.format(OUTSIDE_ADDRESS)}; ip route add default via {ENGINE_ADDRESS}"
        run_checked("nsenter", f"--target={server.pid}", "--net", "sh", "-ec", there)
        server.stdin.write(b"\n")
        server.stdin.flush()
        yield server.pid
        run_checked(*engine.inside, "ip", "link", "delete", "uplink")


@pytest.mark.sample(1)
@pytest.mark.parametrize("accepted", [False, pytest.param(True, marks=pytest.mark.nightly)])
def test_only_declared_ways_lead_out_of_the_copy(tmp_path: Path, engine: PrivateEngine, outside: int, accepted: bool) -> None:
    """TCP and UDP to the outside and to undeclared ports of the host are blocked, also after a restart, unless accepted."""
    a = shell_service("true", "ports: ['28090:8080']")
    b = shell_service("true", "extra_hosts: ['host.docker.internal:host-gateway']", "networks: [default, second]")
    compose = f"services: {{a: {a}, b: {b}}}\nnetworks: {{second: {{driver_opts: {{com.docker.network.bridge.name: own}}}}}}"
    mesh = mesh_of("[a, b]").replace("yaml]", "yaml], host_ports: [28090]") + (ACCEPTED if accepted else "")

    def connects(host: str, port: int) -> bool:
        return engine.shell(engine.container("b"), f"nc -w 5 {host} {port} -e true && echo yes; true") == "yes"

    async def check(datagrams: socket.socket, host_port: int) -> None:
        async with deployed(tmp_path, mesh, compose) as environment:
            await environment.pull(Kill("b"))
            await environment.pull(Start("b"))
            assert (connects("a", 8080), connects("host.docker.internal", 28090)) == (True, True)
            assert (connects(OUTSIDE_ADDRESS, 8080), connects(ENGINE_ADDRESS, host_port)) == (accepted, accepted)
            with in_network_of(outside):
                socket.create_connection((ENGINE_ADDRESS, 28090), timeout=5).close()
            with in_network_of((await environment.containers.require("b")).facts["State"]["Pid"]):
                sender = socket.socket(type=socket.SOCK_DGRAM)
            received = b""
            with sender, contextlib.suppress(TimeoutError):
                sender.sendto(b"write", datagrams.getsockname())
                received = datagrams.recv(10)
            assert bool(received) == accepted

    with in_network_of(outside):
        datagrams = socket.socket(type=socket.SOCK_DGRAM)
    with datagrams, socket.create_server((ENGINE_ADDRESS, 0)) as on_host:
        datagrams.bind((OUTSIDE_ADDRESS, 0))
        datagrams.settimeout(5 if accepted else 0.3)
        asyncio.run(check(datagrams, on_host.getsockname()[1]))


@pytest.mark.sample(1)
@pytest.mark.usefixtures("outside")
@pytest.mark.parametrize(
    ("script", "path"),
    [
        (f"{DOWNLOAD} || exit 1", "hostname"),
        pytest.param(f"{DOWNLOAD} && touch /etc/ok", "ok", marks=pytest.mark.nightly),  # it waits out the baseline
    ],
    ids=["exits", "unsteady"],
)
def test_a_service_that_downloads_at_its_start_gets_the_key(corner: ForkingSandbox, script: str, path: str) -> None:
    """The failed deployment or baseline names the risk, and the download works once the risk is accepted."""
    service = shell_service("true").replace("trap exit TERM;", f"trap exit TERM; {script};")
    compose = f"services: {{a: {service}}}"
    write_project(corner.folder, mesh_of("[a]"), compose)
    write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 3s}", "{recover: answers, within: 20s}")
    file = corner.folder / "chaos-scenarios.yaml"
    file.write_text(file.read_text().replace("/hostname", f"/{path}").replace("within: 30s", "within: 4s"))
    run = corner.run("trial")
    assert (run.ended(within=240), ACCEPTED.strip() in " ".join(run.printed().split())) == (2, True), run.said()

    async def deploy() -> None:
        async with deployed(corner.folder, mesh_of("[a]") + ACCEPTED, compose) as mesh:
            assert (await mesh.client().get(f"http://a:8080/{path}")).is_success

    asyncio.run(deploy())
