"""A lint rule for objectives on a hold phase that the run does not have."""

from __future__ import annotations

from itertools import dropwhile

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario.build import Draft
from meshkit_chaos.scenario.model import FaultStep, ParallelStep, RepeatStep, RevertStep, Step, injects
from meshkit_chaos.slo import Duration


def lint_phases(draft: Draft) -> None:
    """Warn about ``during: hold`` objectives in a run without a hold phase, because they are never evaluated."""
    if draft.scenario.quiet or _may_hold(draft):
        return
    for number, objective in enumerate(draft.scenario.objectives):
        if objective.during == "hold":
            message = (
                "the run has no hold phase, because no fault is held or followed by a wait, so this objective is never "
                "evaluated"
            )
            hint = "add a step right after the fault: {wait: …}"
            draft.at.below("objectives", number, "during").say("MC135", message, hint=hint)


def _may_hold(draft: Draft) -> bool:
    """Return whether time may pass after the scenario's first injection."""
    reverted = frozenset(placed.step.revert for placed in draft.steps if isinstance(placed.step, RevertStep))
    first, *later = dropwhile(lambda step: not injects(step), draft.scenario.steps)
    return _lasts(first, reverted) or any(_lasts(step, reverted, behind=True) for step in later)


def _lasts(step: Step, reverted: frozenset[str], *, behind: bool = False) -> bool:
    """Return whether time may pass in a step after an injection. ``after_fault`` means that an earlier step injected."""
    match step:
        case FaultStep():
            fault = CATALOGUE.get(step.fault)
            if fault is None or fault.in_turn or step.hold is not None or step.ramp is not None:
                return True
            return (behind and step.when is not None) or not (fault.momentary or step.id in reverted)
        case ParallelStep():
            return any(_lasts(one, reverted, behind=True) for branch in step.branches for one in branch)
        case RepeatStep():
            pauses = step.every > Duration(0) or step.jitter > Duration(0)
            return pauses or any(_lasts(one, reverted, behind=True) for one in step.steps)
    return not isinstance(step, RevertStep)
