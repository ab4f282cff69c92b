"""Integration test of netem faults between containers. ``.ci/guest`` runs it on a kernel that has netem."""

import asyncio
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.environments.kinds.compose.faults.requirements import find_missing_kernel_features
from meshkit_chaos.faults import LinkPolicy, Unshape
from meshkit_chaos.scenario.environment_kinds.compose.settings import HELPER_IMAGE
from meshkit_chaos.slo import Duration, Ratio
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import MESH, deployed, send_datagrams, shape_link

LATE, HALF = Duration.parse("400ms"), Ratio(0.5)


@pytest.mark.timeout(2400)
def test_packets_are_delayed_duplicated_reordered_and_corrupted(tmp_path: Path, engine: PrivateEngine) -> None:
    """Each policy is seen at the receiver's socket, delays add up, other links are unaffected, and no qdisc is left."""

    async def work() -> None:
        async with deployed(tmp_path, MESH.replace("[compose.yaml]", "[compose.yaml], within: 10m")) as mesh:

            async def numbers_under(policy: LinkPolicy) -> list[int]:
                await mesh.pull(structs.replace(shape_link(policy), towards=("node-2", "node-3")))
                return [number for number, _ in await send_datagrams(mesh, count=100, quiet_s=2)]

            async def delay(receiver: str) -> float:
                return min(took for _, took in await send_datagrams(mesh, receiver=receiver, quiet_s=2))

            assert await find_missing_kernel_features(mesh.containers.engine, HELPER_IMAGE) == {}
            await mesh.pull(shape_link(LinkPolicy(delay=LATE)))
            assert await delay("node-3") < 0.4 <= await delay("node-2") < 0.8
            assert (await mesh.observe())["node-1"].counts["trial"].seen == 20
            await mesh.pull(shape_link(LinkPolicy(delay=LATE, jitter=Duration.parse("10ms")), layer="more"))
            assert await delay("node-2") >= 0.79
            await mesh.pull(Unshape(member="node-1", layer="more"))

            assert 125 < len(await numbers_under(LinkPolicy(duplicate=HALF))) < 175
            mixed = await numbers_under(LinkPolicy(delay=LATE, reorder=HALF))
            assert mixed != sorted(mixed) == list(range(100))
            assert 25 < len(set(await numbers_under(LinkPolicy(corrupt=HALF)))) < 80
            await mesh.pull(Unshape(member="node-1", layer="trial"))
            assert engine.rules() == []

    asyncio.run(work())
