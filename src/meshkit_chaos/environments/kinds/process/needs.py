"""What local processes and each of their faults need from the machine."""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Final

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.commands.processes import has_capability
from meshkit_chaos.environments.kinds.process.clocks.compatibility import find_unchangeable_clocks
from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.environments.kinds.process.impairments.connections import disconnect_unavailable_reason
from meshkit_chaos.environments.kinds.process.programs import require_programs
from meshkit_chaos.environments.kinds.process.users import members_with_other_user
from meshkit_chaos.environments.needs import Need, Privilege
from meshkit_chaos.environments.network.isolated.client import require_network_support
from meshkit_chaos.faults import CATALOGUE, CONDITION_NAMES, ConditionName
from meshkit_chaos.plan import fault_steps
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, NetworkSettings
from meshkit_chaos.scenario.model import Scenario, Target

_PRIVILEGES: Final[Mapping[ConditionName, tuple[Privilege, ...]]] = {
    "limit-cpu": ("cgroup",),
    "limit-memory": ("cgroup",),
    "limit-io": ("cgroup", "root"),
    "fill-disk": ("root",),
    "discard-unsynced": ("root",),
}
_CAP_SYS_RESOURCE: Final = 24
_working_networks: Final = set[NetworkSettings]()
"""The trial takes a third of a second, so it is not repeated for each run."""


def list_fault_needs(fault: str) -> list[Need]:
    """Return what a fault needs in any environment of local processes."""
    names = (name for name in CONDITION_NAMES if name in CATALOGUE[fault].pulls)
    return [
        Need(f"the fault {fault}", _PRIVILEGES.get(name, ()), partial(condition_unavailable_reason, name)) for name in names
    ]


def list_deployment_needs(description: EnvironmentDescription) -> Iterator[Need]:
    is_root = any(program.user == "root" for program in description.all_programs)
    yield Need("starting the members", ("root",) if is_root else (), partial(_obstacle, require_programs, description))
    if description.network is not None:
        yield Need("an isolated network", ("namespaces",), partial(_obstacle, _try_network, description.network))
    if description.disk:
        yield Need("a separate disk for each member (`disk`)", ("root",), disks_unavailable_reason)


def list_scenario_needs(description: EnvironmentDescription, scenario: Scenario) -> Iterator[Need]:
    for step in fault_steps(scenario.steps):
        if step.fault not in CATALOGUE:
            continue
        yield from list_fault_needs(step.fault)
        pulls, what = CATALOGUE[step.fault].pulls, f"the step {step.id}"
        if "move-clock" in pulls:
            yield Need(what, (), partial(_describe_unchangeable_clocks, description, step.target))
        if "limit-descriptors" in pulls:
            yield Need(what, (), partial(_describe_foreign_limits, description, step.target))
        if step.parameters.get("reconnect") is True:
            yield Need("`reconnect: true`", (), disconnect_unavailable_reason)


def _obstacle(require: Callable[..., object], value: object) -> str:
    try:
        require(value)
    except (CannotRun, EnvironmentProblem) as error:
        return error.with_hint
    return ""


def _try_network(network: NetworkSettings) -> None:
    if network not in _working_networks:
        require_network_support(network)
        _working_networks.add(network)


def _describe_unchangeable_clocks(description: EnvironmentDescription, target: Target) -> str:
    return "; ".join(find_unchangeable_clocks(description, target.names))


def _describe_foreign_limits(description: EnvironmentDescription, target: Target) -> str:
    """Name the targets whose open file limit cannot be changed. For another user's process, that needs CAP_SYS_RESOURCE."""
    named = (target.dependency,) if target.dependency else target.names or [member.name for member in description.members]
    if not (affected := members_with_other_user(description).intersection(named)) or has_capability(_CAP_SYS_RESOURCE):
        return ""
    names = ", ".join(sorted(affected))
    return f"the limits of {names} cannot be changed, because they run as another user and root lacks CAP_SYS_RESOURCE here"
