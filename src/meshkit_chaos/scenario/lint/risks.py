"""Reports a way in which a scenario could pass wrongly, as an error unless its environment accepts that risk."""

from __future__ import annotations

from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription, RiskName
from meshkit_chaos.yaml_loading.problem_collector import Location


def report_risk(
    at: Location, rule: str, message: str, *, hint: str, risk: RiskName, environment: EnvironmentDescription | None
) -> None:
    """Report an error, or a warning if the environment accepts the risk or is unknown."""
    if environment is None or risk in (environment.accepted_risks or ()):
        at.report(rule, message, hint=hint, severity="warning")
    else:
        at.report(rule, message, hint=f"{hint}; to run anyway, add `accept_risks: [{risk}]` to {environment.path}")
