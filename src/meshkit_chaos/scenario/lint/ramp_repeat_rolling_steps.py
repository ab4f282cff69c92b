"""Lint rules for ramps, repetitions and faults that target members one at a time."""

from __future__ import annotations

from meshkit_chaos.faults import Fault
from meshkit_chaos.scenario.model import FaultStep, Ramp, RepeatStep, Step
from meshkit_chaos.scenario.step_count import MAX_STEPS, count_expanded_steps
from meshkit_chaos.scenario.yaml_to_model.fault_parameters import value_hint
from meshkit_chaos.slo import Duration
from meshkit_chaos.yaml_loading.problem_collector import Location


def lint_ramp(step: FaultStep, ramp: Ramp, fault: Fault, at: Location) -> None:
    """Report a ramp (a gradual change of a fault parameter) that its fault does not allow, or that changes nothing.

    ``at`` is the location of the fault step.
    """
    place = at.child("ramp")
    parameter = next((candidate for candidate in fault.parameters if candidate.name == ramp.parameter), None)
    if parameter is None:
        names = [candidate.name for candidate in fault.parameters]
        hint = at.suggest(ramp.parameter, names) or (f"valid here: {', '.join(names)}" if names else "remove `ramp`")
        message = f"the fault {fault.kind} has no parameter {ramp.parameter!r}"
        place.child("parameter").report("MC132", message, hint=hint)
    elif not parameter.has_degrees:
        message = f"the parameter '{parameter.name}' cannot be changed gradually"
        place.child("parameter").report("MC132", message, hint="ramp a duration, a share, a rate or a number")
    elif (reason := parameter.reason_against(ramp.to)) is not None:
        place.child("to").report("MC132", f"{ramp.parameter}: {reason}", hint=value_hint(parameter))
    elif ramp.parameter in step.parameters and parameter.number(ramp.to) == parameter.number(step.parameters[ramp.parameter]):
        place.child("to").report(
            "MC132",
            f"the ramp changes nothing: {ramp.parameter} starts and ends at {step.parameters[ramp.parameter]}",
            hint="choose a different final value",
        )
    if fault.momentary:
        place.report("MC132", f"{fault.kind} ends as soon as it is injected, so it cannot be ramped", hint="remove `ramp`")
    elif fault.in_turn:
        place.report("MC132", f"{fault.kind} targets members one at a time, so it cannot be ramped", hint="remove `ramp`")
    if step.hold is not None and ramp.over > step.hold:
        message = f"the ramp takes {ramp.over}, but the fault is held for only {step.hold}"
        place.child("over").report("MC132", message, hint="raise `hold`; both `hold` and the ramp start at the injection")


def lint_rolling_fault(step: FaultStep, fault: Fault, at: Location) -> None:
    """Lint a fault step that targets members one at a time: it needs a ``hold`` time, and cannot select them by role.

    Each member is reverted before the next is targeted. The members are chosen before the run, so a role could move in the
    meantime.
    """
    if not fault.momentary and step.hold is None:
        message = f"{step.fault} targets members one at a time, so it needs a `hold` after which each is reverted"
        at.report("MC125", message, hint="write hold: 3s", severity="error")
    for key, role in (("role", step.target.role), ("not_role", step.target.not_role)):
        if role is not None:
            message = (
                f"{step.fault} targets members one at a time, so it cannot select them with `{key}`: the role {role!r} can "
                "move to another member during the fault"
            )
            at.child("target", key).report("MC118", message, hint="select the targets with `names`, `count` or `share`")
    for key in step.target.placement:
        message = (
            f"{step.fault} targets members one at a time, so it cannot select them with `{key}`: its targets are chosen "
            "before the run"
        )
        at.child("target", key).report("MC118", message, hint="select the targets with `names`, `count` or `share`")


def lint_step_count(steps: tuple[Step, ...], at: Location) -> None:
    """Report a scenario that has too many steps once its repetitions and ramps are expanded."""
    if (number := count_expanded_steps(steps)) > MAX_STEPS:
        message = f"with all repetitions the run has {number} steps; expected at most {MAX_STEPS}"
        at.report("MC133", message, hint="repeat fewer times, or split the scenario", severity="error")


def lint_repeat(step: RepeatStep, min_duration: Duration, at: Location) -> None:
    """Warn about a repeat step that runs only once, or whose interval is shorter than one repetition (``min_duration``)."""
    if step.every > Duration(0) and min_duration > step.every:
        message = f"one repetition takes at least {min_duration}, but the next is due after {step.every}"
        at.child("every").report(
            "MC133", message, hint=f"write every: {min_duration} or more, or remove it", severity="warning"
        )
    if step.times == 1:
        at.child("repeat").report(
            "MC133", "`repeat: 1` has no effect", hint="write 2 or more, or list the steps directly", severity="warning"
        )
