"""Assignment of a run's injections to the ``converge`` objectives that evaluate them, so that none is missed.

Lint, the runner and the evaluator all use this, so they agree on how long each injection is observed.
"""

from __future__ import annotations

from collections.abc import Sequence

from meshkit_chaos.slo import Objective


def step_of(node: str) -> str:
    """Return the id of the step that a plan node belongs to."""
    return node.partition(".")[0]


def injections_evaluated_by(objective: Objective, objectives: Sequence[Objective], injected: Sequence[str]) -> tuple[str, ...]:
    """Return the injections after which a ``converge`` (recovery time) objective is evaluated.

    ``injected`` holds the run's injections in order. The objective gets those of its own step. An injection that no objective
    on the same indicator names belongs to the objective of the nearest earlier step.
    """
    others = [other for other in objectives if other.indicator == objective.indicator and other.type.measures == "recovery"]
    named = {other.after for other in others if other.after is not None}
    owners = {_reference_step(other, injected) for other in others if other.type.starts_at == "injection"}
    own = _reference_step(objective, injected)
    owner: str | None = None
    counted = []
    for node in injected:
        step = step_of(node)
        if step in owners:
            owner = step
        if step == own or (owner == own and owner is not None and step not in named):
            counted.append(node)
    return tuple(counted)


def _reference_step(objective: Objective, injected: Sequence[str]) -> str | None:
    """Return the step that an objective is measured from: its ``after``, or else the first injected step."""
    if objective.after is not None:
        return objective.after
    return step_of(injected[0]) if injected else None
