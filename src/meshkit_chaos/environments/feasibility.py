"""Find the reasons to reject a scenario in an environment from the YAML files alone, without starting anything."""

from collections.abc import Iterator

from msgspec import structs

from meshkit_chaos.environments.commands.allowlist import scenario_commands
from meshkit_chaos.plan import capabilities_of, find_plan_rejections
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual
from meshkit_chaos.scenario.model import PlanRejection, Scenario


def find_static_rejections(scenario: Scenario, environment: EnvironmentDescription) -> Iterator[PlanRejection]:
    """Yield every reason for which ``plan`` and ``run`` would reject a scenario, based on the YAML files alone."""
    yield from find_plan_rejections(scenario, environment, capabilities_of(environment))
    if is_virtual(environment) and (uses := scenario_commands([structs.replace(scenario, workloads=())])):
        yield PlanRejection(
            reason=f"a simulated environment cannot run commands, such as {uses[0]}",
            hint="choose a real environment with --env",
        )
