"""A lint rule for faults that cut off only clients, which no objective could detect."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.faults import names_in
from meshkit_chaos.scenario.build import Draft
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import FaultStep

_CUTTING: Final = frozenset({"partition", "port-blocked"})


def lint_clients(draft: Draft, environment: EnvironmentDescription | None) -> None:
    """Warn about a fault that cuts off only clients if no objective can detect it.

    By default, probes run inside each member's own network, so they stay good while clients are cut off.
    """
    judged = {objective.indicator for objective in draft.scenario.objectives}
    asked = [indicator for indicator in draft.scenario.indicators if indicator.name in judged]
    if not asked or any(one.source == "scrape" or (one.probe is not None and one.probe.asked_from) for one in asked):
        return
    clients = {client.name for client in environment.clients} if environment is not None else set()
    for placed in draft.steps:
        step = placed.step
        if isinstance(step, FaultStep) and step.fault in _CUTTING and (key := _cuts_clients_alone(step, clients)):
            message = (
                "this fault cuts off only clients, but every probe runs inside a member's own network, so no objective can "
                "detect the fault"
            )
            hint = "probe from a client of the environment: probe: {…, from: NAME}"
            placed.at.below("with", key).say("MC138", message, hint=hint, severity="warning")


def _cuts_clients_alone(step: FaultStep, clients: set[str]) -> str:
    """Return the name of the parameter that limits a fault to client links, or an empty string if it cuts others too."""
    if "peers" in step.parameters:
        return "peers" if set(names_in(str(step.parameters["peers"]))) <= clients else ""
    return "links" if step.parameters.get("links") == "clients" else ""
