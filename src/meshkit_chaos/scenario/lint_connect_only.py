"""Warn about an objective that relies on a connect-only probe while a fault freezes or slows a member."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario.build import Draft
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.scenario.probed import connect_only_probes
from meshkit_chaos.slo.probe import CONNECT_ONLY_HINT

_STALLING_LEVERS: Final = frozenset({"pause", "limit-cpu", "limit-io"})
"""Actions that stall a process but leave its listening socket open."""


def lint_connect_only(draft: Draft) -> None:
    """Warn about objectives that rely on a connect-only TCP probe while a fault freezes or slows a member.

    Objectives that cover only the time before or after the faults are exempt.
    """
    scenario = draft.scenario
    steps = (placed.step for placed in draft.steps if isinstance(placed.step, FaultStep))
    fault = next((step.fault for step in steps if _stalls_a_member(step)), None)
    if fault is None:
        return
    indicators = {indicator.name: indicator for indicator in scenario.indicators}
    for number, objective in enumerate(scenario.objectives):
        indicator = indicators.get(objective.indicator)
        if indicator is None or objective.during in ("baseline", "settle"):
            continue
        if probes := connect_only_probes(indicator, scenario.indicators):
            message = (
                f"the probe {probes[0]!r} only opens a TCP connection, which the kernel still accepts during the {fault} fault"
            )
            draft.at.below("objectives", number, objective.form).say(
                "MC142", message, hint=CONNECT_ONLY_HINT, severity="warning"
            )


def _stalls_a_member(step: FaultStep) -> bool:
    """Return whether a fault step freezes or slows a member while its listening socket stays open."""
    fault = CATALOGUE.get(step.fault)
    return fault is not None and step.target.dependency is None and not _STALLING_LEVERS.isdisjoint(fault.pulls)
