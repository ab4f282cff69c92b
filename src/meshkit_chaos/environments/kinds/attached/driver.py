"""The driver that registers and opens a system that is already running."""

import ipaddress
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.attached.environment import AttachedEnvironment, missing_programs, register
from meshkit_chaos.environments.kinds.attached.specs import resolve_attached
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.scenario.environment.model import EnvironmentDescription


class AttachedDriver(Driver):
    """The driver for attached environments, which are systems that already run and are controlled by user commands.

    Nothing is deployed, so there is no teardown and no log to collect.
    """

    def register(self, request: EnvironmentRequest) -> EnvironmentState:
        return register(
            request.folder,
            request.description,
            environment_id=request.id,
            marker=request.marker,
            overrides=request.variables,
            may_run=request.may_run,
        )

    def open(self, state: EnvironmentState, folder: Path) -> StandingEnvironment:
        return AttachedEnvironment(state, folder)

    def find_missing_programs(self, state: EnvironmentState) -> tuple[str, ...]:
        return missing_programs(state)

    def describe_ci_requirements(self, description: EnvironmentDescription) -> Iterator[str]:
        host = description.members[0].host
        yield f"a hosted runner must be able to reach the system at {host}; otherwise, choose your own runner with --runs-on"

    def pages(self, description: EnvironmentDescription) -> dict[str, str]:
        """Return the URL of each member's metrics endpoint, by member name."""
        return {spec.name: spec.metrics for spec in resolve_attached(description, overrides={}) if spec.metrics}

    def needs_environment_client(self, description: EnvironmentDescription) -> bool:
        return False

    def has_local_members(self, description: EnvironmentDescription) -> bool:
        return all(_is_loopback(member.host) for member in description.members)


def _is_loopback(host: str) -> bool:
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


DRIVER: Final = AttachedDriver()
