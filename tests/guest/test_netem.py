"""Integration tests for the netem backend. Not collected by default: `.ci/guest` runs them on a kernel with netem.

The bounds are wide because the emulated CPU is slow. The tests show that each policy affects only its link and can be removed.
"""

import asyncio
import statistics
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.processes import kill_all
from meshkit_chaos.environments.kinds.process.launcher import marker_variables
from meshkit_chaos.environments.network.isolated.client import IsolatedNetwork
from meshkit_chaos.environments.network.isolated.messages import assign_addresses
from meshkit_chaos.faults import SWITCH, Unshape
from meshkit_chaos.scenario.environment.model import NetworkSettings
from meshkit_chaos.slo import Duration, Ratio
from tests.support.environments.network.packet_exchange import counts, send_packets, shape

pytestmark = pytest.mark.timeout(900)


@asynccontextmanager
async def netem_network(folder: Path) -> AsyncIterator[IsolatedNetwork]:
    lab = IsolatedNetwork(folder, assign_addresses(str(folder), ("a", "b", "c")))
    process, ready = await lab.start(NetworkSettings(backend="netem"), variables=marker_variables(str(folder), SWITCH))
    assert ready.backend == "netem"
    try:
        yield lab
    finally:
        kill_all(str(folder), within_s=10)
        process.wait()


async def median_delay_ms(lab: IsolatedNetwork, **way: Any) -> float:
    """Return the median packet delay in milliseconds."""
    return statistics.median(late for _, late in await send_packets(lab, 50, every_s=0.005, **way)) * 1000


async def count_arrivals(lab: IsolatedNetwork, count: int) -> int:
    return len(await send_packets(lab, count))


def test_every_policy_takes_effect_and_is_removed(tmp_path: Path) -> None:
    """Delay, cut, loss, duplication, corruption, rate and protocol filters each work in turn on the same link."""

    async def work() -> None:
        async with netem_network(tmp_path) as lab:
            await lab.change(shape(delay=Duration.parse("100ms")))
            assert 99 <= await median_delay_ms(lab) <= 140
            assert await median_delay_ms(lab, sender="b", receiver="a") < 50
            assert await median_delay_ms(lab, receiver="c") < 50
            await lab.change(shape(cut=True))
            assert await count_arrivals(lab, 50) == 0
            assert (await counts(lab)).dropped == 50
            await lab.change(shape(loss=Ratio(0.3)))
            assert 200 <= await count_arrivals(lab, 400) <= 350
            await lab.change(shape(delay=Duration.parse("50ms"), layer="y"))
            assert await median_delay_ms(lab) >= 49
            await lab.change(Unshape(member="a", layer="y"))
            await lab.change(shape(duplicate=Ratio(0.2)))
            assert 210 <= await count_arrivals(lab, 200) <= 280
            await lab.change(shape(corrupt=Ratio(0.3)))
            assert 90 <= await count_arrivals(lab, 200) <= 190
            await lab.change(shape(rate=1_000_000))
            assert 10 <= len(await send_packets(lab, 100, size=972)) <= 60
            await lab.change(shape(cut=True, only="tcp"))
            assert await count_arrivals(lab, 50) == 50
            await lab.change(shape(cut=True, only="udp", lasting="3s"))
            assert await count_arrivals(lab, 50) == 0
            await asyncio.sleep(3)
            assert await lab.active_layers() == {}
            assert await count_arrivals(lab, 50) == 50

    asyncio.run(work())


def test_policy_that_netem_lacks_is_rejected(tmp_path: Path) -> None:
    """Burst loss is an error that names the other backend, and it changes nothing."""

    async def work() -> None:
        async with netem_network(tmp_path) as lab:
            with pytest.raises(EnvironmentProblem, match="userspace"):
                await lab.change(shape(loss=Ratio(0.1), loss_burst=3))
            assert await lab.active_layers() == {}

    asyncio.run(work())
