"""The conformance checks, the parameters that faults need for them, and cases on the simulated mesh."""

import asyncio
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from meshkit_chaos import conformance as kit
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop
from meshkit_chaos.environments.kinds.simulated.virtual_time import run_in_virtual_time as run_virtually
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import CATALOGUE, ParameterValue
from tests.support.run.virtual_runs import ENVIRONMENT
from tests.support.run.virtual_runs import parse_test_environment as described

PARAMETERS: dict[str, dict[str, ParameterValue]] = {
    "lever": {"name": "drained"},
    "act": {"name": "switchover"},
    "cpu-pressure": {"share": "20%"},
    "memory-pressure": {"left": "8mb"},
    "io-pressure": {"operations": 5.0},
    "disk-full": {"left": "8mb"},
    "corrupt-file": {"path": "*"},
    "descriptors": {"left": 20.0},
    "clock-jump": {"by": "1h"},
    "clock-skew": {"drift": "20%"},
    "latency": {"delay": "50ms"},
    "packet-loss": {"loss": "50%", "burst": 2.0},
    "corruption": {"share": "50%"},
    "duplication": {"share": "50%"},
    "reordering": {"share": "50%"},
    "bandwidth": {"rate": "64kbit"},
    "port-blocked": {"port": "gossip"},
}


@asynccontextmanager
async def simulated() -> AsyncIterator[Environment]:
    """Deploy a simulated mesh in the running loop's virtual time."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualTimeLoop)
    environment = SimulatedEnvironment(described(ENVIRONMENT), VirtualClock(loop), marker="it")
    await environment.deploy()
    try:
        yield environment
    finally:
        await environment.close()


def run_in_new_virtual_loop(work: Coroutine[Any, Any, None]) -> None:
    run_virtually(VirtualTimeLoop(), work)


def simulated_case(kind: str) -> kit.Case:
    targets = ("node-1", "node-2") if CATALOGUE[kind].in_turn else ("node-2",)
    parameters = PARAMETERS.get(kind, {})
    return kit.Case(open=simulated, run=run_in_new_virtual_loop, fault=CATALOGUE[kind], targets=targets, parameters=parameters)


ENVIRONMENT_CHECKS = kit.checks(kit.Case(open=simulated, elsewhere=lambda _, __: asyncio.sleep(0)))
FAULT_CHECKS = kit.checks(kit.Case(open=simulated, fault=CATALOGUE["kill"], elsewhere=lambda _, __: asyncio.sleep(0)))
