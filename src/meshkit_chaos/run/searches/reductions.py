"""Ways to reduce a scenario: remove steps, simplify its structure, and make its numbers milder.

The reduced scenarios are not validated. Removing a step may leave a reference to it, so callers must check each scenario with
the loader before running it.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from msgspec import structs

from meshkit_chaos.faults import CATALOGUE, Parameter
from meshkit_chaos.scenario.model import (
    FaultStep,
    ParallelStep,
    Repeats,
    RepeatStep,
    RevertStep,
    Scenario,
    Step,
    UntilStep,
    WaitStep,
)
from meshkit_chaos.scenario.to_yaml import used_indicators
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.failure_causes import is_cause

Steps = tuple[Step, ...]
StepTransform = Callable[[Step], Steps]
_MIN_DURATION_S: Final = 0.1
_MIN_PARAMETER_VALUE: Final = 1e-4
_SIGNIFICANT_DIGITS: Final = 2
_CONVERGED_RATIO: Final = 1.2
"""A bisection ends when the ratio between its failing and passing values is at most this."""


def with_single_objective(scenario: Scenario, objective: str) -> Scenario:
    """Return the scenario with only one objective, a single run, and the indicators that it still needs.

    For another cause, such as a crash, it keeps a blocking objective: a scenario needs one, and a load is verified by one.
    """
    kept = tuple(candidate for candidate in scenario.objectives if candidate.id == objective)
    if is_cause(objective):
        blocking = [candidate for candidate in scenario.objectives if not candidate.informational]
        kept = tuple(candidate for candidate in blocking if candidate.indicator == objective.partition(".")[2]) or (
            blocking[0],
        )
    return without_unused_indicators(structs.replace(scenario, objectives=kept, repeats=Repeats()))


def without_unused_indicators(scenario: Scenario) -> Scenario:
    """Return the scenario without the indicators and workloads that nothing refers to."""
    used = used_indicators(scenario)
    scenario = structs.replace(
        scenario, indicators=tuple(indicator for indicator in scenario.indicators if indicator.name in used)
    )
    return structs.replace(
        scenario, workloads=tuple(workload for workload in scenario.workloads if workload.name in scenario.named_workloads)
    )


def removable_step_ids(steps: Steps) -> tuple[str, ...]:
    """Return the ids of the fault, wait and until steps, including nested ones.

    A revert is removed together with its fault, and a parallel or repeat step when it becomes empty.
    """
    found: list[str] = []
    for step in steps:
        match step:
            case ParallelStep():
                found += [name for branch in step.branches for name in removable_step_ids(branch)]
            case RepeatStep():
                found += removable_step_ids(step.steps)
            case FaultStep() | WaitStep() | UntilStep():
                found.append(step.id)
            case RevertStep():
                pass
    return tuple(found)


def without_steps(scenario: Scenario, step_ids: frozenset[str]) -> Scenario:
    """Return the scenario without these steps, their reverts, and any parallel or repeat steps that become empty."""

    def drop_if_removed(step: Step) -> Steps:
        """Return an empty tuple if the step is to be removed or reverts such a step, and otherwise the step itself."""
        step_id = step.revert if isinstance(step, RevertStep) else step.id
        return () if step_id in step_ids else (step,)

    return without_unused_indicators(structs.replace(scenario, steps=_transform_steps(scenario.steps, drop_if_removed)))


def _transform_steps(steps: Steps, transform: StepTransform) -> Steps:
    """Apply ``transform`` to every step, innermost first, and drop parallel and repeat steps that become empty."""
    return tuple(found for step in steps for found in _transform_step(step, transform))


def _transform_step(step: Step, transform: StepTransform) -> Steps:
    """Apply ``transform`` to a step's nested steps and then to the step, and return the steps that replace it."""
    if isinstance(step, ParallelStep):
        branches = tuple(branch for branch in (_transform_steps(branch, transform) for branch in step.branches) if branch)
        return transform(structs.replace(step, branches=branches)) if branches else ()
    if isinstance(step, RepeatStep):
        inside = _transform_steps(step.steps, transform)
        return transform(structs.replace(step, steps=inside)) if inside else ()
    return transform(step)


def walk_steps(steps: Steps) -> Iterator[Step]:
    """Yield all steps, including those nested in parallel and repeat steps."""
    for step in steps:
        yield step
        if isinstance(step, ParallelStep):
            for branch in step.branches:
                yield from walk_steps(branch)
        elif isinstance(step, RepeatStep):
            yield from walk_steps(step.steps)


@dataclass(frozen=True, slots=True, kw_only=True)
class Simplification:
    """A scenario with one piece of structure removed, and a description of that change."""

    description: str
    scenario: Scenario


def list_simplifications(scenario: Scenario) -> Iterator[Simplification]:
    """Yield each way to remove one piece of structure, such as a repetition or a ramp, outermost steps first."""
    for step in walk_steps(scenario.steps):
        for description, replacement in _simplify_step(step):
            changed = _replace_step(scenario, step.id, replacement)
            if changed != scenario:
                yield Simplification(description=description, scenario=changed)


def _replace_step(scenario: Scenario, step_id: str, replacement: Steps) -> Scenario:
    """Return the scenario with one step replaced by other steps, and without indicators that become unused."""
    return without_unused_indicators(
        structs.replace(
            scenario, steps=_transform_steps(scenario.steps, lambda step: replacement if step.id == step_id else (step,))
        )
    )


def _simplify_step(step: Step) -> Iterator[tuple[str, Steps]]:
    """Yield each simpler version of a step, as a description and the steps that replace it."""
    match step:
        case RepeatStep():
            yield f"{step.id} without repetition", step.steps
            if step.jitter.ns:
                yield f"{step.id} without jitter", (structs.replace(step, jitter=Duration(0)),)
        case ParallelStep():
            yield (
                f"{step.id} in sequence instead of in parallel",
                tuple(candidate for branch in step.branches for candidate in branch),
            )
        case WaitStep() if step.jitter.ns:
            yield f"{step.id} without jitter", (structs.replace(step, jitter=Duration(0)),)
        case FaultStep():
            if step.ramp is not None:
                yield f"{step.id} without its ramp", (structs.replace(step, ramp=None),)
            for key, wait in step.wait_conditions:
                yield f"{step.id} without waiting for {wait.until}", (structs.replace(step, **{key: None}),)
            if step.target.share is not None:
                yield (
                    f"{step.id} on one member",
                    (structs.replace(step, target=structs.replace(step.target, share=None, count=1)),),
                )
        case _:
            pass


@dataclass(frozen=True, slots=True, kw_only=True)
class TunableValue:
    """One number in a scenario that can be made milder, such as a duration, a count or a fault parameter.

    The scenario is known to fail at ``value``, and ``gentlest`` is the mildest allowed value. ``apply`` returns the scenario
    with another value, and ``format_value`` formats a value for display. ``whole`` allows only integers.
    """

    label: str
    value: float
    gentlest: float
    apply: Callable[[float], Scenario]
    format_value: Callable[[float], str]
    whole: bool = False

    def midpoint(self, failing: float, passing: float) -> float | None:
        """Return the next value to try between a failing and a passing one, or None if they are close enough.

        This is the geometric mean, or the arithmetic mean for integers.
        """
        if self.whole:
            middle = float(round((failing + passing) / 2))
        elif max(failing, passing) <= _CONVERGED_RATIO * min(failing, passing):
            return None
        else:
            middle = round_significant(math.sqrt(failing * passing))
        inside = min(failing, passing) < middle < max(failing, passing)
        return middle if inside else None


def round_significant(value: float) -> float:
    """Round to two significant digits, for readability."""
    return float(f"{value:.{_SIGNIFICANT_DIGITS - 1}e}")


def find_tunable_values(scenario: Scenario) -> Iterator[TunableValue]:
    """Yield every number in the scenario that can be made milder, in the order of the steps."""
    for step in walk_steps(scenario.steps):
        yield from _step_tunables(scenario, step)


def _step_tunables(scenario: Scenario, step: Step) -> Iterator[TunableValue]:
    """Yield the numbers of one step that can be made milder."""
    match step:
        case FaultStep():
            if step.target.count is not None and step.target.count > 1:
                yield _target_count_tunable(scenario, step, step.target.count)
            for name, parameter in _tunable_parameters(step):
                yield from _parameter_tunable(scenario, step, name, parameter)
            if step.hold is not None:
                yield from _duration_tunable(scenario, step, "hold", step.hold)
        case WaitStep():
            yield from _duration_tunable(scenario, step, "wait", step.wait)
        case RepeatStep():
            if step.times > 1:
                yield TunableValue(
                    label=f"{step.id} times",
                    value=float(step.times),
                    gentlest=1.0,
                    apply=lambda value: _replace_step(scenario, step.id, (structs.replace(step, times=int(value)),)),
                    format_value=lambda value: f"{value:g}",
                    whole=True,
                )
        case _:
            pass


def _target_count_tunable(scenario: Scenario, step: FaultStep, count: int) -> TunableValue:

    def with_count(value: float) -> Scenario:
        target = structs.replace(step.target, count=int(value))
        return _replace_step(scenario, step.id, (structs.replace(step, target=target),))

    label = f"{step.id} target.count"
    return TunableValue(
        label=label, value=float(count), gentlest=1.0, apply=with_count, format_value=lambda value: f"{value:g}", whole=True
    )


def _duration_tunable(scenario: Scenario, step: FaultStep | WaitStep, key: str, value: Duration) -> Iterator[TunableValue]:
    """Yield the step's duration ``key`` as a value that can be shortened, unless it is already at the minimum."""
    if value.seconds <= _MIN_DURATION_S:
        return

    def with_duration(seconds: float) -> Scenario:
        return _replace_step(scenario, step.id, (structs.replace(step, **{key: Duration.of_seconds(seconds)}),))

    yield TunableValue(
        label=f"{step.id} {key}",
        value=value.seconds,
        gentlest=_MIN_DURATION_S,
        apply=with_duration,
        format_value=lambda seconds: str(Duration.of_seconds(seconds)),
    )


def _tunable_parameters(step: FaultStep) -> Iterator[tuple[str, Parameter]]:
    """Yield the parameters of a fault step that can be made milder when shrinking a scenario, each with its name.

    They are set in the step and can be ordered by harshness. A parameter that the step ramps over time is left out.
    """
    fault = CATALOGUE.get(step.fault)
    for parameter in fault.parameters if fault is not None else ():
        ramped = step.ramp is not None and step.ramp.parameter == parameter.name
        if parameter.name in step.parameters and parameter.has_degrees and not ramped:
            yield parameter.name, parameter


def _parameter_tunable(scenario: Scenario, step: FaultStep, name: str, parameter: Parameter) -> Iterator[TunableValue]:
    """Yield a fault parameter as a value that can be made milder, unless it has no limit or is already at it."""
    value = parameter.number(step.parameters[name])
    limit = parameter.maximum if parameter.gentler == "more" else parameter.minimum
    if limit is None or value <= 0:
        return
    gentlest = max(limit, _MIN_PARAMETER_VALUE)
    if (value >= gentlest) if parameter.gentler == "more" else (value <= gentlest):
        return
    whole = parameter.type == "integer"

    def with_parameter(number: float) -> Scenario:
        written = float(number) if parameter.type in {"integer", "number"} else parameter.written(number)
        return _replace_step(scenario, step.id, (structs.replace(step, parameters={**step.parameters, name: written}),))

    yield TunableValue(
        label=f"{step.id} {name}",
        value=value,
        gentlest=gentlest,
        apply=with_parameter,
        format_value=parameter.written,
        whole=whole,
    )
