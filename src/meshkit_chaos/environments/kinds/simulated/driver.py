"""The driver for simulated environments, which have no saved state and end with the runner."""

from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.scenario.environment.model import EnvironmentDescription


class SimulatedDriver(Driver):
    watched = False

    def create_simulation(self, request: EnvironmentRequest, clock: Clock) -> Environment:
        return SimulatedEnvironment(request.description, clock, marker=request.marker, overrides=request.variables)

    async def sweep(self, description: EnvironmentDescription, *, marker: str, data: str) -> tuple[str, ...]:
        return ()


DRIVER: Final = SimulatedDriver()
