"""Keeps faults that destroy data away from environments that outlive the run."""

from __future__ import annotations

from meshkit_chaos.errors import CannotRun
from meshkit_chaos.faults import CATALOGUE, LeverName
from meshkit_chaos.faults.member_impairment_types import DESTRUCTIVE_CONDITIONS
from meshkit_chaos.plan.step_compiler import fault_steps
from meshkit_chaos.scenario.model import Scenario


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
