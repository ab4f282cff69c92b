"""A Compose project of small web servers, with helpers to send and count datagrams between its containers."""

import asyncio
import contextlib
import json
import socket
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands.allowlist import build_allowlist, environment_commands
from meshkit_chaos.environments.kinds.compose.driver import DRIVER
from meshkit_chaos.environments.kinds.compose.environment import ComposeEnvironment
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest
from meshkit_chaos.faults import LinkPolicy, Shape
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.slo import Duration
from tests.support.environments.compose.private_docker_engine import in_network_of, run_checked

GOSSIP_PORT = 7946
SERVER = """
    image: local/busybox
    command: [busybox, sh, -c, "trap exit TERM; httpd -p 8080 -h /etc; sleep 9999 & wait"]
"""
COMPOSE = f"""
services:
  node:{SERVER}
    scale: 3
    volumes: [/anonymous, "shared:/shared"]
volumes: {{shared: }}
"""
MESH = f"""
version: 1
name: mesh
kind: compose
compose: {{files: [compose.yaml]}}
members: {{service: node, replicas: 3}}
ports: {{web: 8080, gossip: {GOSSIP_PORT}}}
ready: {{http: {{url: "http://${{member.host}}:${{member.port.web}}/hostname"}}, within: 60s}}
"""
ONE_MEMBER_MESH = MESH.replace("replicas: 3", "replicas: 1")
TWO_MEMBER_MESH = MESH.replace("replicas: 3", "replicas: 2")
STAGING = MESH.replace("files: [compose.yaml]", "project: staging")
SCENARIOS = """
version: 1
environment: mesh.yaml
defaults:
  owner: team
  steady_state: {for: 1500ms, within: 30s, indicators: [answers]}
  rollback: {within: 20s}
  spread: 0s
indicators:
  answers: {probe: {http: {url: "http://${member.host}:${member.port.web}/hostname"}, every: 500ms, timeout: 2s, need: all}}
scenarios:
  - id: crash
    title: A member that crashed answers again
    steps: [{fault: kill, target: {names: [node-1]}, hold: 3s}]
    objectives: [{recover: answers, within: 12s, settle: 1s}]
  - id: everything
    title: Faults of every sort at once
    blast_radius: {members: 3}
    steps:
      - {fault: udp-blocked, id: cut, target: {names: [node-1]}}
      - {fault: bandwidth, id: narrow, target: {names: [node-2]}, with: {rate: 1mbit}}
      - {fault: cpu-pressure, id: slow, target: {names: [node-1]}, with: {share: 50%}}
      - {fault: pause, id: freeze, target: {names: [node-2]}}
      - {fault: kill, id: crash, target: {names: [node-3]}, hold: 1s}
    objectives: [{recover: answers, within: 1s, settle: 1s, after: crash}]
  - id: far
    title: Members answer across a slow link
    steps: [{fault: latency, target: {names: [node-1]}, with: {delay: 50ms}, hold: 1s}]
    objectives: [{stay: answers, during: hold, tolerate: 0s}]
"""
RECOVERS = "{recover: answers, within: 12s, settle: 1s}"
"""A busy machine can take many seconds to start a container."""
CRASHES_ON_REQUEST = "until rm /crash 2>/dev/null; do sleep 0.2; done; exit 7"


def write_project(folder: Path, mesh: str = MESH, compose: str = COMPOSE) -> None:
    folder.mkdir(exist_ok=True)
    for name, text in {"mesh.yaml": mesh, "compose.yaml": compose, "chaos-scenarios.yaml": SCENARIOS}.items():
        (folder / name).write_text(text, encoding="utf-8")


def mesh_of(members: str, mesh: str = MESH) -> str:
    return mesh.replace("{service: node, replicas: 3}", members)


def write_scenario(folder: Path, steps: str, objectives: str, *, more: str = "", rollback: str = "within: 20s") -> None:
    """Write the one scenario ``trial``. ``more`` has further indicators or top-level keys."""
    keys = f"blast_radius: {{members: 3}}, timeout: 8m, rollback: {{{rollback}}}, steps: [{steps}], objectives: [{objectives}]"
    text = f"{SCENARIOS.partition('scenarios:')[0]}{more}\nscenarios: [{{id: trial, title: A trial, {keys}}}]\n"
    (folder / "chaos-scenarios.yaml").write_text(text)


def shell_service(script: str, *keys: str) -> str:
    """Return a service in flow style that serves /etc on port 8080 while it runs a shell script."""
    command = ["busybox", "sh", "-c", f"trap exit TERM; httpd -p 8080 -h /etc; {script.replace('$', '$$')}; sleep 9999 & wait"]
    return f"{{{', '.join(('image: local/busybox', f'command: {json.dumps(command)}', *keys))}}}"


IDLE = shell_service("true")


def request_for(document: Path, state: Path) -> EnvironmentRequest:
    loaded = load_environment(document.read_bytes(), path=str(document))
    assert loaded.value is not None, loaded.problems
    marker, may_run = ulid(SystemClock()), build_allowlist(environment_commands(loaded.value))
    return EnvironmentRequest(description=loaded.value, folder=state, id="mesh", marker=marker, variables={}, may_run=may_run)


@contextlib.asynccontextmanager
async def deployed(folder: Path, mesh: str = MESH, compose: str = COMPOSE) -> AsyncIterator[ComposeEnvironment]:
    """Write and deploy the project, keeping its state in ``folder/environment``, and tear it down afterwards."""
    write_project(folder, mesh, compose)
    environment = await DRIVER.prepare(request_for(folder / "mesh.yaml", folder / "environment"))
    try:
        await environment.deploy()
        yield environment
    finally:
        left = await environment.teardown()
        await environment.close()
        assert left == ()


@contextlib.contextmanager
def running_project(folder: Path, mesh: str = STAGING, text: str = COMPOSE) -> Iterator[tuple[object, ...]]:
    """Start the project as its own team would, and yield the ``docker-compose`` command prefix."""
    write_project(folder, mesh, text)
    compose = ("docker-compose", "--project-name=staging", "--file", folder / "compose.yaml")
    run_checked(*compose, "up", "--detach")
    try:
        yield compose
    finally:
        run_checked(*compose, "down", "--volumes", "--timeout=0")


def shape_link(policy: LinkPolicy, *, layer: str = "trial", lasting: str = "10m") -> Shape:
    """Return an action that applies ``policy`` to traffic from node-1 to node-2."""
    return Shape(member="node-1", towards=("node-2",), policy=policy, layer=layer, lasting=Duration.parse(lasting))


async def socket_in(environment: ComposeEnvironment, member: str, *, network: int = 0) -> socket.socket:
    """Return a datagram socket bound to one of the member's addresses."""
    container = await environment.containers.require(member)
    address = container.addresses[network]
    with in_network_of(container.facts["State"]["Pid"]):
        made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    made.setblocking(False)
    made.bind((address, 0))
    return made


async def send_datagrams(
    environment: ComposeEnvironment,
    sender: str = "node-1",
    receiver: str = "node-2",
    *,
    count: int = 20,
    network: int = 0,
    quiet_s: float = 0.3,
) -> list[tuple[int, float]]:
    """Send datagrams of 1,000 bits on the wire, and return the number and delay in seconds of each that arrives."""
    loop, sent, received = asyncio.get_running_loop(), [], []
    with (
        await socket_in(environment, sender, network=network) as out,
        await socket_in(environment, receiver, network=network) as into,
    ):
        loop.add_reader(into, lambda: received.append((int.from_bytes(into.recv(200)), loop.time())))
        for number in range(count):
            sent.append(loop.time())
            out.sendto(number.to_bytes(83), into.getsockname())
            await asyncio.sleep(0)
        heard = -1
        while heard < len(received):
            heard = len(received)
            await asyncio.sleep(quiet_s)
        loop.remove_reader(into)
    return [(number, at - sent[number]) for number, at in received if number < count]


@contextlib.asynccontextmanager
async def background_traffic(environment: ComposeEnvironment) -> AsyncIterator[None]:
    """Make all members send datagrams to each other, including to the DNS port, while the context is active."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(await socket_in(environment, name)) for name in environment.capabilities().members]
        places = [(one.getsockname()[0], port) for one in sockets for port in (53, GOSSIP_PORT)]

        async def chatter() -> None:
            while True:
                for one, place in ((one, place) for one in sockets for place in places):
                    with contextlib.suppress(OSError):
                        one.sendto(bytes(1000), place)
                await asyncio.sleep(0.05)

        task = asyncio.create_task(chatter())
        try:
            yield
        finally:
            task.cancel()
