"""The capabilities of a simulated environment."""

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.faults import CONDITION_NAMES, ConditionName, LeverName
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kind import LIFECYCLE_LEVERS, LINK_LEVERS, MEMBERSHIP_LEVERS, EnvironmentKind
from meshkit_chaos.scenario.model import PlanRejection, Scenario
from meshkit_chaos.slo import Duration


class SimulatedKind(EnvironmentKind):
    """The capabilities of a simulated environment. It supports every action, so that any scenario can be tried on it."""

    virtual = True
    runs_workloads = True
    reports_readiness = True

    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        """Return all process, network and membership actions (levers), because the simulation supports each of them."""
        return (*LIFECYCLE_LEVERS, *LINK_LEVERS, *MEMBERSHIP_LEVERS)

    def supported_conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        """Return all resource limits and other conditions that faults can apply, because the simulation supports each."""
        return CONDITION_NAMES

    def has_proxies(self, description: EnvironmentDescription) -> bool:
        return True

    def version_keys(self, description: EnvironmentDescription) -> tuple[str, ...]:
        return ("binaries", "vars", "image")

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        """Return True, because the simulation knows when a member was restarted."""
        return True

    def supports_drain(self, description: EnvironmentDescription) -> bool:
        """Return True, because faults may always drain a simulated member before they stop it."""
        return True

    def find_rejections(self, scenario: Scenario, description: EnvironmentDescription) -> Iterator[PlanRejection]:
        """Yield a reason why the scenario cannot run if the simulated environment reads metrics from an external server.

        Such a server cannot scrape a simulation.
        """
        external = description.metrics.external if description.metrics is not None else None
        if external is not None and external.sample_lag > Duration(0):
            reason = "an external server cannot scrape a simulated environment, so it needs `url` under `metrics`"
            yield PlanRejection(reason=reason, hint=f"add `url` under `metrics` in {description.path}")


KIND: Final = SimulatedKind()
