"""The check for ``--allow-cordon``, which faults that cordon nodes require."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from meshkit_chaos.errors import CannotRun
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan.step_compiler import fault_steps
from meshkit_chaos.scenario.model import Scenario

CORDON_RISK: Final = "a cordon also keeps the new pods of other workloads from being scheduled on the node"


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
