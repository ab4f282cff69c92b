"""Lint rules for scenarios that inject no fault."""

from __future__ import annotations

from meshkit_chaos.scenario.build import Draft
from meshkit_chaos.scenario.model import ParallelStep, RepeatStep, Step, UntilStep, WaitStep
from meshkit_chaos.slo import Duration, Objective

_HINT = "add a step: {fault: kill, …}; or write {stay: %s, during: hold}"


def lint_quiet(draft: Draft) -> None:
    """In a scenario without faults, report objectives that need a fault, and the lack of any wait."""
    if not draft.scenario.quiet:
        return
    if not any(map(_passes, draft.scenario.steps)):
        message = f"scenario {draft.scenario.id} has neither a fault nor a wait"
        draft.at.below("steps").say(
            "MC109", message, hint="add a step: {fault: kill, …}; or {wait: 2m} to observe without faults"
        )
    for number, objective in enumerate(draft.scenario.objectives):
        if reason := _pointless(objective):
            at = draft.at.below("objectives", number, "during" if objective.type.measures == "share" else objective.form)
            at.say("MC109", f"{reason}, but scenario {draft.scenario.id} has no fault", hint=_HINT % objective.indicator)


def _pointless(objective: Objective) -> str:
    """Return why an objective needs a fault, or an empty string if it does not."""
    if objective.type.measures == "time":
        return f"`{objective.form}` is measured from a fault"
    if objective.during in ("inject", "revert"):
        return f"`during: {objective.during}` needs a fault"
    return ""


def _passes(step: Step) -> bool:
    """Return whether a step, or a step nested in it, waits for some time."""
    match step:
        case WaitStep():
            return step.wait + step.jitter > Duration(0)
        case ParallelStep():
            return any(_passes(one) for branch in step.branches for one in branch)
        case RepeatStep():
            return step.every + step.jitter > Duration(0) or any(map(_passes, step.steps))
    return isinstance(step, UntilStep)
