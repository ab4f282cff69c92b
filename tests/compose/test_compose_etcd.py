"""A change of membership on the containers of ``examples/etcd``."""

import asyncio
from pathlib import Path

from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.faults import Join, Leave
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import deployed, running_project
from tests.support.paths import ROOT

EXAMPLE = ROOT / "examples/etcd"
MESH, COMPOSE = ((EXAMPLE / name).read_text("utf-8") for name in ("etcd-compose.yaml", "compose.yaml"))


def test_member_leaves_and_rejoins_with_a_new_container(tmp_path: Path, engine: PrivateEngine) -> None:
    """The member's container and volume are recreated, but not the team's. Leaving and joining are idempotent."""

    async def work() -> None:
        async with deployed(tmp_path, MESH, COMPOSE) as mesh:
            before = await mesh.observe()
            for _ in range(2):
                await mesh.pull(Leave("etcd-2"))
            assert diff_fingerprints(before, await mesh.observe()) == ("etcd-2 is down", "etcd-2 is not a member")
            assert engine.docker("volume", "ls", "--quiet").count("chaos-") == 2
            for _ in range(2):
                await mesh.pull(Join("etcd-2"))
            assert diff_fingerprints(before, await mesh.observe()) == ()

    engine.image_of("etcd")
    with running_project(tmp_path, MESH, COMPOSE):
        team = engine.things(), engine.inspect("staging-etcd-2-1")["State"]
        asyncio.run(work())
        assert (engine.things(), engine.inspect("staging-etcd-2-1")["State"]) == team
