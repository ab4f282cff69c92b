"""The driver that deploys, opens and cleans up environments of local processes, and checks what they need."""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.binaries.installed import needs_both_versions
from meshkit_chaos.environments.commands.processes import DATA_PREFIX, find_marked, kill_all
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.shared_memory import SharedMemoryTracker
from meshkit_chaos.environments.members.logs import collect_logs
from meshkit_chaos.environments.needs import Need
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.plan.permissions import destructive_actions
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.verdict.journal.events import LogCollected, ProblemNoted
lazy from meshkit_chaos.environments.kinds.process import needs  # the watchdog never needs it

_KILL_TIMEOUT_S: Final = 2.0


class ProcessDriver(Driver):
    """The driver that deploys and cleans up environments whose members are local processes.

    Members are found by a unique id (the marker) in their environment variables, so they can be killed without any saved state.
    """

    local = True

    def prepare_deployment(self, request: EnvironmentRequest) -> StandingEnvironment:
        planned = destructive_actions(request.plan.scenario) if request.plan is not None else {}
        return ProcessEnvironment.prepare(
            request.folder,
            request.description,
            environment_id=request.id,
            marker=request.marker,
            overrides=request.variables,
            may_run=request.may_run,
            both_versions=needs_both_versions(request.description, request.plan),
            may_lose_power="discard-unsynced" in {*planned, *request.actions},
        )

    def open(self, state: EnvironmentState, folder: Path) -> StandingEnvironment:
        return ProcessEnvironment.from_state(state)

    def kill_members(self, marker: str, *, data: str) -> None:
        if Path(data).name == f"{DATA_PREFIX}{marker}":
            SharedMemoryTracker(Path(data)).record_mapped(process.pid for process in find_marked(marker))
        kill_all(marker, within_s=_KILL_TIMEOUT_S)

    async def sweep(self, description: EnvironmentDescription, *, marker: str, data: str) -> tuple[str, ...]:
        """Tear down an environment of local processes whose saved state is lost, and describe what remains.

        The data directory ``data`` is removed only if its name contains ``marker``, the environment's unique id.
        """
        if Path(data).name != f"{DATA_PREFIX}{marker}":
            return tuple(f"process {process.pid} ({process.member}) is still running" for process in find_marked(marker))
        environment = ProcessEnvironment(marker=marker, data=data, description=description)
        leftovers = await environment.teardown()
        await environment.close()
        return leftovers

    async def collect_logs(self, environment: StandingEnvironment, into: Path) -> list[LogCollected | ProblemNoted]:
        return collect_logs(environment.state, into, redactor=environment.secrets.redactor)

    def list_deployment_needs(self, description: EnvironmentDescription) -> Iterable[Need]:
        return needs.list_deployment_needs(description)

    def list_scenario_needs(self, description: EnvironmentDescription, scenario: Scenario) -> Iterable[Need]:
        return needs.list_scenario_needs(description, scenario)

    def needs_environment_client(self, description: EnvironmentDescription) -> bool:
        """Return whether members can be scraped only through the environment's own HTTP client.

        That is so if they have an isolated network, or certificates from the run's own CA, which this machine does not trust.
        """
        return description.network is not None or (description.certificates is not None and description.tls is None)

    def describe_shared_resource(self, description: EnvironmentDescription) -> str:
        has_own_ports = description.network or any(member.ports for member in description.members)
        return "" if has_own_ports else "the members have no `ports`, so they may listen on fixed ones"

    def build_pid_finder(self, environment: Environment) -> Callable[[], list[int]]:
        return lambda: [process.pid for process in find_marked(environment.marker)]


DRIVER: Final = ProcessDriver()
