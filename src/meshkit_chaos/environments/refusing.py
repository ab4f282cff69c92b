"""Find the reasons to reject a scenario in an environment from the YAML files alone, without starting anything."""

from __future__ import annotations

from collections.abc import Iterator

from meshkit_chaos.environments.permission import commands_in
from meshkit_chaos.plan import capabilities_of, refusals
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.table import is_virtual
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.refusal import PlanRefusal


def refusals_there(scenario: Scenario, environment: EnvironmentDescription) -> Iterator[PlanRefusal]:
    """Yield every reason for which ``plan`` and ``run`` would reject a scenario, based on the YAML files alone."""
    yield from refusals(scenario, environment, capabilities_of(environment))
    if is_virtual(environment) and (uses := commands_in([scenario])):
        yield PlanRefusal(
            reason=f"a simulated environment cannot run commands, such as {uses[0]}",
            hint="choose a real environment with --env",
        )
