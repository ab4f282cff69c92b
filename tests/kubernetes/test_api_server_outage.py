"""Tests that an API server outage is not mistaken for an outage of the members that are reached through it."""

from __future__ import annotations

from pathlib import Path

from kube_test_cluster import async_test, fake_cluster_in

from meshkit_chaos.environments.api_gateway_outage_detector import watch_gateway
from meshkit_chaos.run_journal.events import ProblemNoted
from meshkit_chaos.run_journal.gateway_outage_finder import GATEWAY


@async_test
async def test_stalled_api_server_is_recorded(tmp_path: Path) -> None:
    """A stalled API server is recorded as a problem, unless pods are reached directly."""
    noted: list[ProblemNoted] = []
    async with fake_cluster_in(tmp_path) as world:
        world.cluster.behaviour.stalled = True
        await world.open(reach="direct").ping_gateway()
        await watch_gateway(world.open(), noted.append)
        world.cluster.behaviour.stalled = False
    assert noted == [ProblemNoted(where=GATEWAY, message="the API server did not respond within 2 s")]
