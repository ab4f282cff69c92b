"""The driver that deploys, opens and cleans up environments of local processes, and checks what they need."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.kinds.process.conditions import lacking_for
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.shared_memory import SharedMemory
from meshkit_chaos.environments.logs import collect_logs
from meshkit_chaos.environments.processes import DATA_PREFIX, find_marked, kill_all
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.journal.events import LogCollected, ProblemNoted
from meshkit_chaos.network.needs import refuse_where_impossible
from meshkit_chaos.plan import Plan
from meshkit_chaos.scenario.environment import EnvironmentDescription

_KILL_WITHIN_S: Final = 2.0


class ProcessDriver(Driver):
    """The driver for members that are local processes.

    Members are found by the marker in their process environment, so they can be killed without any saved state.
    """

    local = True

    def planned(self, request: EnvironmentRequest) -> StandingEnvironment:
        return ProcessEnvironment.planned(
            request.folder,
            request.description,
            environment_id=request.id,
            marker=request.marker,
            given=request.given,
            may_run=request.may_run,
        )

    def open(self, state: EnvironmentState, folder: Path) -> StandingEnvironment:
        return ProcessEnvironment.of(state)

    def halt(self, marker: str, *, data: str) -> None:
        if Path(data).name == f"{DATA_PREFIX}{marker}":
            SharedMemory(Path(data)).note_mapped(process.pid for process in find_marked(marker))
        kill_all(marker, within_s=_KILL_WITHIN_S)

    async def sweep(self, description: EnvironmentDescription, *, marker: str, data: str) -> tuple[str, ...]:
        """Tear down a deployment without its state. The data directory is removed only if its name contains the marker."""
        if Path(data).name != f"{DATA_PREFIX}{marker}":
            return tuple(f"process {one.pid} ({one.member}) is still running" for one in find_marked(marker))
        environment = ProcessEnvironment(marker=marker, data=data, description=description)
        left = await environment.teardown()
        await environment.close()
        return left

    async def collect_logs(self, environment: StandingEnvironment, into: Path) -> list[LogCollected | ProblemNoted]:
        return collect_logs(environment.state, into, redactor=environment.secrets.redactor)

    def refuse_impossible(self, description: EnvironmentDescription) -> None:
        if description.network is not None:
            refuse_where_impossible(description.network)

    def obstacles(self, description: EnvironmentDescription) -> Iterator[str]:
        """Yield why the isolated network is impossible here. Only netem is tested, as the backend that many kernels lack."""
        if description.network is not None and description.network.backend == "netem":
            try:
                self.refuse_impossible(description)
            except CannotRun as error:
                yield f"the isolated network of {description.name} is not possible on this machine: {error.message}"

    def lacking(self, plan: Plan) -> Iterable[str]:
        return lacking_for(plan)

    def needs_own_client(self, description: EnvironmentDescription) -> bool:
        """Return whether members have an isolated network, or run-issued certificates that this machine does not trust."""
        return description.network is not None or (description.certificates is not None and description.tls is None)

    def pid_finder(self, environment: Environment) -> Callable[[], list[int]]:
        return lambda: [one.pid for one in find_marked(environment.marker)]


DRIVER: Final = ProcessDriver()
