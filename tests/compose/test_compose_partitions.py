"""Tests that a network fault holds for the whole project and through restarts, or else gives no pass."""

import asyncio
from pathlib import Path

import pytest

from meshkit_chaos.faults import Kill, LinkPolicy, Start, Unshape
from meshkit_chaos.slo import Ratio
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox, wait_for_event
from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked
from tests.support.environments.compose.small_compose_project import (
    RECOVERS,
    STAGING,
    deployed,
    mesh_of,
    running_project,
    send_datagrams,
    shape_link,
    shell_service,
    write_project,
    write_scenario,
)
from tests.support.environments.polling import eventually

pytestmark = pytest.mark.usefixtures("engine")

PEER = '  peer: {probe: {http: {url: "http://${member.host}:8080/peer"}, every: 500ms, timeout: 2s, need: all}}'
STAYS = "{stay: peer, during: hold, tolerate: 0s}"
REACHED = shell_service("touch /etc/peer")


def polling(address: str, *keys: str) -> str:
    """Return a service that serves /peer while it reaches the address, and that also pings b directly."""
    poll = f"timeout 2 wget -qO /dev/null {address}/hostname && touch /etc/peer || rm -f /etc/peer"
    return shell_service(f"ping b >/dev/null & while :; do {poll}; sleep 0.2; done", "depends_on: [b]", *keys)


def pings_received(engine: PrivateEngine, service: str) -> int:
    names, values = engine.shell(engine.container(service), "grep ^Icmp: /proc/net/snmp").splitlines()
    return int(dict(zip(names.split(), values.split(), strict=True))["InEchos"])


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("parameters", "code"),
    [("links: members", 0), ("links: everyone", 1), ("links: everyone, way: in", 1)],
)
def test_a_proxy_is_cut_off_or_named(corner: ForkingSandbox, parameters: str, code: int) -> None:
    """`everyone` cuts off a service that the environment file does not list. Otherwise the summary names that service."""
    relay = shell_service("nc -ll -p 9001 -e busybox nc b 8080")
    write_project(corner.folder, mesh_of("[a, b]"), f"services: {{a: {polling('relay:9001')}, b: {REACHED}, relay: {relay}}}")
    step = f"{{until: peer, timeout: 30s}}, {{fault: partition, target: {{names: [a]}}, with: {{{parameters}}}, hold: 5s}}"
    write_scenario(corner.folder, step, STAYS, more=PEER)
    run = corner.run("trial")
    assert run.ended(within=180) == code, run.said()
    assert ("relay had no links cut" in (run.out / "summary.md").read_text()) == (code == 0)


def test_traffic_through_a_host_port_works_but_gives_no_pass(corner: ForkingSandbox) -> None:
    """The port keeps its number, and packets that go around the partition make the run invalid."""
    a = polling("host.docker.internal:28082", "extra_hosts: ['host.docker.internal:host-gateway']")
    b = shell_service("touch /etc/peer", "ports: ['28082:8080']")
    write_project(
        corner.folder, mesh_of("[a, b]").replace("yaml]", "yaml], host_ports: [28082]"), f"services: {{a: {a}, b: {b}}}"
    )
    write_scenario(
        corner.folder, "{until: peer, timeout: 30s}, {fault: partition, target: {names: [a]}, hold: 4s}", STAYS, more=PEER
    )
    run = corner.run("trial")
    assert run.ended(within=180) == 2
    assert "a went around the fault through a published port" in run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize("policy", [LinkPolicy(cut=True), LinkPolicy(loss=Ratio(1))], ids=["cut", "loss"])
def test_no_packet_gets_through_while_either_end_restarts(tmp_path: Path, engine: PrivateEngine, policy: LinkPolicy) -> None:
    """The receiver's kernel counts the pings. After a restart from outside, only a cut is still in force."""
    sender = shell_service("while :; do ping -i 0.01 10.94.0.9 >/dev/null; done")
    subnet = "networks: {default: {ipam: {config: [subnet: 10.94.0.0/24]}}}"
    receiver = shell_service("true", "networks: {default: {ipv4_address: 10.94.0.9}}")
    compose = f"services: {{node-1: {sender}, node-2: {receiver}}}\n" + subnet

    async def work() -> None:
        async with deployed(tmp_path, mesh_of("[node-1, node-2]"), compose) as mesh:
            eventually(lambda: pings_received(engine, "node-2"), within=30, what="pings arrive")
            await mesh.pull(shape_link(policy))
            for calls in (
                (Kill("node-2"), Start("node-2")),
                (Kill("node-1"), Kill("node-2"), Start("node-2"), Start("node-1")),
            ):
                for call in calls:
                    await mesh.pull(call)
                assert (pings_received(engine, "node-2"), (await mesh.observe())["node-1"].layers) == (0, ("trial",))
            engine.docker("restart", engine.container("node-2"))
            if not policy.cut:
                eventually(lambda: pings_received(engine, "node-2"), within=30, what="pings get through")
            (layer,) = (await mesh.observe())["node-1"].layers
            assert (pings_received(engine, "node-2") == 0) == (layer == "trial") == policy.cut
            engine.docker("restart", "-t0", engine.container("node-1"), engine.container("node-2"))
            assert "restarted" in (await mesh.observe())["node-1"].layers[0]

    asyncio.run(work())


def test_a_cut_leaves_the_members_own_queue_alone(tmp_path: Path, engine: PrivateEngine) -> None:
    """The receiver alone then enforces the cut."""

    async def work() -> None:
        async with deployed(tmp_path, mesh_of("{service: node, replicas: 2}")) as mesh:
            pid = (await mesh.containers.require("node-1")).facts["State"]["Pid"]
            run_checked("nsenter", f"--target={pid}", "--net", "tc", "qdisc", "add", "dev", "eth0", "root", "pfifo")
            before = engine.rules()
            await mesh.pull(shape_link(LinkPolicy(cut=True)))
            assert (await send_datagrams(mesh), (await mesh.observe())["node-1"].layers) == ([], ("trial",))
            await mesh.pull(Unshape(member="node-1", layer="trial"))
            assert engine.rules() == before

    asyncio.run(work())


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("restart", "may_exit", "code"),
    [
        ("always", "may_exit: [target]", 0),
        ("'no'", "may_exit: [a]", 0),
        pytest.param("always", "", 1, marks=pytest.mark.nightly),
    ],
)
def test_a_member_may_fence_itself(corner: ForkingSandbox, restart: str, may_exit: str, code: int) -> None:
    """With `may_exit`, the run passes whether Docker or the revert starts the member again."""
    ping = "ping -c1 -W2 b >/dev/null"
    a = shell_service(
        f"until {ping}; do :; done; while {ping}; do sleep 0.2; done; exit 9", f"restart: {restart}", "depends_on: [b]"
    )
    write_project(corner.folder, mesh_of("[a, b]"), f"services: {{a: {a}, b: {REACHED}}}")
    step = f"{{fault: partition, target: {{names: [a]}}, hold: 7s, {may_exit}}}"
    write_scenario(corner.folder, step, RECOVERS)
    run = corner.run("trial")
    assert run.ended(within=180) == code, run.said()
    assert "service a: it exited once with code 9" in run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize("command", ["run --rm -T job", "start job", ""], ids=["one-off", "stopped job", "earlier one-off"])
def test_everyone_includes_one_off_containers(corner: ForkingSandbox, engine: PrivateEngine, command: str) -> None:
    """A container that exists at the injection is cut off. A brief one during the hold makes the run invalid."""
    calls = "while sleep 0.3; do timeout 1 nc a 8080 </dev/null || echo blocked; done"
    text = f"services: {{a: {shell_service('true')}, b: {shell_service('true')}, job: {shell_service('exit 0')}}}"
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), text) as compose:
        run_checked(*compose, "run", "--detach", "--name=earlier", "job", "busybox", "sh", "-c", calls)
        try:
            step = "{fault: partition, target: {names: [a]}, with: {links: everyone}, hold: 15s}"
            write_scenario(corner.folder, step, "{stay: answers, during: hold, tolerate: 5s}")
            run = corner.run("trial")
            wait_for_event(run, ev.EffectObserved)
            if command:
                run_checked(*compose, *command.split())
            assert run.ended(within=180) == (2 if command else 0), run.said()
            assert "ended early" in run.said() if command else "blocked" in engine.docker("logs", "earlier"), run.said()
        finally:
            engine.docker("rm", "--force", "earlier")


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "keys"),
    [
        ("partition, with: {links: everyone}", "scale: 1"),
        ("partition, with: {links: everyone}", "scale: 2"),
        ("packet-loss, with: {links: everyone, loss: 99%}", "read_only: true"),
        ("dns-failure", "restart: always"),
    ],
)
def test_the_only_member_can_be_cut_off_from_unlisted_services(corner, fault, keys):
    """The member serves a file only while it reaches its store. A service without a network needs no rules."""
    offline = f"backup: {shell_service('true', 'network_mode: none', keys)}"
    loop = "while sleep 0.2; do timeout 1 wget -qO- store:8080/hostname && touch /etc/ok || rm -f /etc/ok; done"
    write_project(
        corner.folder, mesh_of("[a]"), f"services: {{a: {shell_service(loop)}, store: {shell_service('true')}, {offline}}}"
    )
    step = f"{{fault: {fault}, target: {{names: [a]}}, hold: 6s}}"
    probe = "  stored: {probe: {http: {url: 'http://a:8080/ok'}, every: 500ms, timeout: 1s}}"
    write_scenario(corner.folder, step, "{stay: stored, during: hold, tolerate: 1s}", more=probe)
    run = corner.run("trial")
    assert run.ended(within=180) == 1, run.said()
