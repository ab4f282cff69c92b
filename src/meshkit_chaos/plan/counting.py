"""Which injections a ``converge`` objective answers for, so that none of a run is left to nobody.

Takes the objectives of a scenario and the injections that were made, in order; gives those that one objective counts from.
Whoever decides how long to watch, and whoever judges, hears the same.
"""

from __future__ import annotations

from collections.abc import Sequence

from meshkit_chaos.plan.compiling import step_of
from meshkit_chaos.slo import Objective


def counted_from(objective: Objective, objectives: Sequence[Objective], injected: Sequence[str]) -> tuple[str, ...]:
    """The injections that a ``converge`` objective judges: every one of its own step, and later ones that nobody else judges.

    One that no objective of the indicator names belongs to the objective that counts from the last step before it.
    """
    others = [other for other in objectives if other.indicator == objective.indicator]
    named = {other.after for other in others if other.after is not None}
    owners = {_own_step(other, injected) for other in others if other.type.starts_at == "injection"}
    own = _own_step(objective, injected)
    owner: str | None = None
    counted = []
    for node in injected:
        step = step_of(node)
        if step in owners:
            owner = step
        if step == own or (owner == own and owner is not None and step not in named):
            counted.append(node)
    return tuple(counted)


def _own_step(objective: Objective, injected: Sequence[str]) -> str | None:
    if objective.after is not None:
        return objective.after
    return step_of(injected[0]) if injected else None
