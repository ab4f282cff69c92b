"""Checks of whether a fault can target a dependency."""

from __future__ import annotations

from collections.abc import Iterator

from meshkit_chaos.faults import Fault
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.table import is_virtual
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.scenario.refusal import PlanRefusal

_OTHERS = "target members instead, or choose another fault"


def refusals_of_service(step: FaultStep, fault: Fault, environment: EnvironmentDescription) -> Iterator[PlanRefusal]:
    """Yield the reasons why a fault cannot target the step's dependency. Members and unknown names give none."""
    hit = next((one for one in environment.dependencies if one.name == step.target.dependency), None)
    if hit is None:
        return
    if fault.only_members:
        reason = f"{step.fault} cannot target a dependency: {fault.only_members}"
        yield PlanRefusal(step=step.id, key="fault", reason=reason, hint=_OTHERS)
    if "drain" in step.parameters:
        reason = "a dependency cannot be drained, because the environment's `drain` applies only to members"
        yield PlanRefusal(step=step.id, key="with", reason=reason, hint="remove `drain`")
    port = environment.certificates.port if environment.certificates is not None else ""
    if "replace-certificate" in fault.pulls and not is_virtual(environment) and port not in hit.ports:
        reason = f"{hit.name} serves no certificate, because it does not have the TLS port {port!r}"
        yield PlanRefusal(step=step.id, key="target", reason=reason, hint=_OTHERS)
