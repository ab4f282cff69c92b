"""Risks: ways in which a run could harm something or pass wrongly. Each rejects the run, unless ``accept_risks`` lists it."""

import sys
from collections.abc import Iterable
from dataclasses import dataclass

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, RiskName


@dataclass(frozen=True, slots=True)
class Risk:
    name: RiskName
    message: str


Concern = Risk | str
"""A risk, or the text of a harmless warning."""


def weigh_concerns(
    concerns: Iterable[Concern], description: EnvironmentDescription
) -> tuple[list[EnvironmentProblem], list[str]]:
    """Return a problem for each name of a risk that the environment does not accept, and the other concerns as warnings."""
    rejected, warnings = dict[RiskName, list[str]](), list[str]()
    for concern in dict.fromkeys(concerns):
        if isinstance(concern, str):
            warnings.append(concern)
        elif concern.name in (description.accepted_risks or ()):
            warnings.append(concern.message)
        else:
            rejected.setdefault(concern.name, []).append(concern.message)
    problems = [
        EnvironmentProblem("; ".join(messages), hint=f"to run anyway, add `accept_risks: [{name}]` to {description.path}")
        for name, messages in rejected.items()
    ]
    return problems, warnings


def require_accepted(concerns: Iterable[Concern], description: EnvironmentDescription) -> list[str]:
    """Print and return the warnings for a run that is about to start. Raises EnvironmentProblem for a rejected risk."""
    problems, warnings = weigh_concerns(concerns, description)
    if problems:
        raise problems[0]
    sys.stderr.writelines(f"warning: {line}\n" for line in warnings)
    return warnings
