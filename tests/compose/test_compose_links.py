"""Tests for network faults between containers, with packets counted at the containers' sockets."""

import asyncio
import itertools
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_LABEL
from meshkit_chaos.faults import Kill, LinkPolicy, Start, Unshape
from meshkit_chaos.slo import Ratio
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import (
    SERVER,
    TWO_MEMBER_MESH,
    deployed,
    send_datagrams,
    shape_link,
)
from tests.support.environments.polling import eventually

pytestmark = pytest.mark.usefixtures("engine")

CUT = LinkPolicy(cut=True)
LIFT = Unshape(member="node-1", layer="trial")
HARDENED = f"""
services:
  node:{SERVER}
    read_only: true
    cap_drop: [ALL]
    user: "1000"
    networks: [back, front]
networks:
  back: {{internal: true}}
  front: {{enable_ipv6: true, ipam: {{config: [{{subnet: "fd00:c4a0::/64"}}]}}}}
"""


def list_helper_containers(engine: PrivateEngine) -> list[str]:
    return engine.docker("ps", "--all", "--quiet", f"--filter=label={HELPER_LABEL}").split()


def test_cut_covers_all_networks_and_survives_restarts(tmp_path: Path, engine: PrivateEngine) -> None:
    """Only one link is cut, on hardened containers in two networks with IPv6, even after both ends have restarted."""

    async def work() -> None:
        async with deployed(tmp_path, compose=HARDENED) as mesh:
            assert all([await send_datagrams(mesh, network=network, quiet_s=0.6) for network in range(3)])
            await mesh.pull(shape_link(CUT))
            assert [await send_datagrams(mesh, network=network) for network in range(3)] == [[], [], []]
            assert (
                len(await send_datagrams(mesh, "node-2", "node-1")) == len(await send_datagrams(mesh, "node-1", "node-3")) == 20
            )
            rights = "{{.HostConfig.CapAdd}} {{.HostConfig.CapDrop}} {{.HostConfig.Privileged}}"
            assert (
                engine.docker("inspect", "--format", rights, list_helper_containers(engine)[0]) == "[NET_ADMIN] [ALL] false\n"
            )

            found = await mesh.containers.all()
            pair = sorted(("node-1", "node-2"), key=lambda name: found[name].addresses, reverse=True)
            for call in (*map(Kill, pair), *map(Start, pair)):
                await mesh.pull(call)
                assert (await mesh.observe())["node-1"].layers == ("trial",)
            assert await send_datagrams(mesh) == []
            await mesh.pull(LIFT)
            assert len(await send_datagrams(mesh)) == 20
            assert (engine.rules(), list_helper_containers(engine)) == ([], [])

    asyncio.run(work())


def test_loss_bursts_rate_and_dns_match_the_policy(tmp_path: Path, engine: PrivateEngine) -> None:
    """Loss and timing at the receiver match the policy, and only the target of a DNS failure cannot resolve names."""

    def resolves(service: str) -> bool:
        asked = "timeout 1 nslookup -type=a node-1. >/dev/null; echo $?"
        return engine.docker("exec", engine.container(service), "busybox", "sh", "-c", asked) == "0\n"

    async def work() -> None:
        async with deployed(tmp_path, TWO_MEMBER_MESH) as mesh:
            for burst, in_a_row in ((1.0, 4 / 3), (4.0, 4)):
                await mesh.pull(shape_link(LinkPolicy(loss=Ratio(0.25), loss_burst=burst, only="udp")))
                came = sorted(number for number, _ in await send_datagrams(mesh, count=4000))
                gaps = [after - before - 1 for before, after in itertools.pairwise(came) if after > before + 1]
                assert len(came) == pytest.approx(3000, abs=170)
                assert sum(gaps) / len(gaps) == pytest.approx(in_a_row, rel=0.15)
                counts = (await mesh.observe())["node-1"].counts["trial"]
                assert (counts.seen, counts.dropped) == (4000, 4000 - len(came))

            await mesh.pull(shape_link(LinkPolicy(rate=20_000)))
            assert max(took for _, took in await send_datagrams(mesh, count=22)) > 0.25  # 13 pass at once, the rest 50 ms apart
            assert (await mesh.observe())["node-1"].counts["trial"].delayed

            await mesh.pull(shape_link(LinkPolicy(cut=True, only="dns", port_of=("node-1",))))
            assert (resolves("node"), resolves("node-2")) == (False, True)

    asyncio.run(work())


def test_rules_expire_at_their_deadline_unattended(tmp_path: Path, engine: PrivateEngine) -> None:
    """Helpers remove their rules and exit. If they are killed, packets pass again and the leftover rules are reported."""

    async def work() -> None:
        async with deployed(tmp_path, TWO_MEMBER_MESH) as mesh:
            await mesh.pull(shape_link(CUT))
            await mesh.pull(shape_link(LinkPolicy(cut=True, rate=10**6), lasting="2s"))
            assert engine.rules()
            eventually(lambda: not list_helper_containers(engine), within=60, what="the helpers end")
            assert engine.rules() == []

            await mesh.pull(shape_link(CUT))
            await mesh.pull(shape_link(CUT, lasting="2s"))
            engine.docker("kill", *list_helper_containers(engine))
            async with asyncio.timeout(60):
                while not await send_datagrams(mesh):
                    pass
            assert (await mesh.observe())["node-1"].layers == ("trial (in part)",)
            await mesh.pull(LIFT)
            assert (engine.rules(), (await mesh.observe())["node-1"].layers) == ([], ())

    asyncio.run(work())


def test_receivers_share_a_bandwidth_limit(tmp_path: Path) -> None:
    """Each receiver's packets alone fit into the queue's burst."""

    async def work() -> None:
        async with deployed(tmp_path) as mesh:
            receivers = ("node-2", "node-3")
            await mesh.pull(structs.replace(shape_link(LinkPolicy(rate=8000)), towards=receivers))
            arrivals = await asyncio.gather(*(send_datagrams(mesh, receiver=one, count=11, quiet_s=1) for one in receivers))
            assert max(took for one in arrivals for _, took in one) > 0.5

    asyncio.run(work())
