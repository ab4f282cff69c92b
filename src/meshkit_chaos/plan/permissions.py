"""Find what needs the user's permission: cordoning nodes, destroying data, writing to the system, and heavy loads."""

from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.faults import CATALOGUE, LeverName
from meshkit_chaos.faults.conditions import DESTRUCTIVE_CONDITIONS
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Indicator
from meshkit_chaos.slo.probe import ActiveCheck, HttpCheck

CORDON_RISK: Final = "a cordon also keeps the new pods of other workloads from being scheduled on the node"
MODEST_RATE: Final = 100
"""The requests a second that a scenario may send to any system without permission."""


def find_cordoning_scenarios(scenarios: Iterable[Scenario]) -> list[str]:
    return [
        scenario.id
        for scenario in scenarios
        if any(step.fault in CATALOGUE and CATALOGUE[step.fault].drains for step in fault_steps(scenario.steps))
    ]


def require_cordon_permission(scenarios: Iterable[Scenario], *, allowed: bool) -> None:
    """Raise CannotRun if a scenario cordons nodes and the user has not allowed that."""
    if not allowed and (names := find_cordoning_scenarios(scenarios)):
        raise CannotRun(f"{', '.join(names)} would cordon nodes", hint=f"add --allow-cordon; {CORDON_RISK}")


def destructive_actions(scenario: Scenario) -> dict[LeverName, str]:
    """Return the actions of a scenario that destroy data, each with the name of its fault."""
    faults = (CATALOGUE[step.fault] for step in fault_steps(scenario.steps) if step.fault in CATALOGUE)
    return {action: fault.kind for fault in faults for action in fault.pulls if action in DESTRUCTIVE_CONDITIONS}


def reject_data_destruction(scenario: Scenario, environment_id: str) -> None:
    """Raise CannotRun if the scenario would destroy data in this persistent environment."""
    if faults := " and ".join(destructive_actions(scenario).values()):
        raise CannotRun(
            f"scenario {scenario.id} cannot run in the persistent environment {environment_id}, because {faults} would "
            "destroy its data; pass the environment's file to --env, so that the run deploys its own members"
        )


def find_heavy_loads(scenarios: Iterable[Scenario]) -> list[str]:
    """Return the ids of the scenarios whose request loads together exceed the modest rate."""
    return [one.id for one in scenarios if sum(each.load.rate for each in one.workloads if each.load) > MODEST_RATE]


def find_writers(scenarios: Iterable[Scenario], environment: EnvironmentDescription) -> list[str]:
    """Name everything in the scenarios and their environment that writes to the system, such as ``the probe writes``."""
    return list(dict.fromkeys(_name_writers(scenarios, environment)))


def _name_writers(scenarios: Iterable[Scenario], environment: EnvironmentDescription) -> Iterator[str]:
    for scenario in scenarios:
        yield from (f"the workload {workload.name}" for workload in scenario.workloads if workload.writes)
        yield from (f"the probe {indicator.name}" for indicator in scenario.indicators if _is_writing_probe(indicator))
        if _has_writing_check(structs.replace(scenario, indicators=(), workloads=())):
            yield f"a check of the scenario {scenario.id}"
    if _has_writing_check(environment):
        yield f"a check in {environment.path}"


def _is_writing_probe(indicator: Indicator) -> bool:
    """POST needs a declaration, because many APIs also use it for queries."""
    check = indicator.probe and indicator.probe.check
    return _has_writing_check(check) or (isinstance(check, HttpCheck) and check.method in ("PUT", "PATCH", "DELETE"))


def _has_writing_check(value: object) -> bool:
    if isinstance(value, ActiveCheck):
        return value.writes is True
    parts = structs.astuple(value) if isinstance(value, Struct) else tuple(value.values()) if isinstance(value, dict) else value
    return isinstance(parts, tuple) and any(map(_has_writing_check, parts))
