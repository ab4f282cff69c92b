"""The capabilities of a simulated environment."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.faults import CONDITION_NAMES, ConditionName, LeverName
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.kind import LIFECYCLE_LEVERS, LINK_LEVERS, MEMBERSHIP_LEVERS, EnvironmentKind
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.plan_rejection import PlanRejection
from meshkit_chaos.slo import Duration


class SimulatedKind(EnvironmentKind):
    """The kind for simulated systems. It supports every action, so that any scenario can be tried on it."""

    virtual = True

    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        return (*LIFECYCLE_LEVERS, *LINK_LEVERS, *MEMBERSHIP_LEVERS)

    def supported_conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        return CONDITION_NAMES

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        return True

    def supports_drain(self, description: EnvironmentDescription) -> bool:
        return True

    def find_rejections(self, scenario: Scenario, description: EnvironmentDescription) -> Iterator[PlanRejection]:
        """Reject an external metrics server, which cannot scrape a simulated environment."""
        external = description.metrics.external if description.metrics is not None else None
        if external is not None and external.sample_lag > Duration(0):
            reason = "an external server cannot scrape a simulated environment, so it needs `url` under `metrics`"
            yield PlanRejection(reason=reason, hint=f"add `url` under `metrics` in {description.path}")


KIND: Final = SimulatedKind()
