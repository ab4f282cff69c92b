"""Ways to reduce a scenario: remove steps, simplify its structure, and make its numbers milder.

The reduced scenarios are not validated. Removing a step may leave a reference to it, so callers must check each scenario with
the loader before running it.
"""

from __future__ import annotations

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

Steps = tuple[Step, ...]
Change = Callable[[Step], Steps]
_SHORTEST_S: Final = 0.1
_LEAST: Final = 1e-4
_DIGITS: Final = 2
_FINE: Final = 1.2
"""A bisection ends when the ratio between its failing and passing values is at most this."""


def about_only(scenario: Scenario, objective: str) -> Scenario:
    """Return the scenario with only one objective, a single run, and the indicators that it still needs."""
    kept = tuple(one for one in scenario.objectives if one.id == objective)
    return trimmed(structs.replace(scenario, objectives=kept, repeats=Repeats()))


def trimmed(scenario: Scenario) -> Scenario:
    """Return the scenario without the indicators that nothing refers to."""
    used = used_indicators(scenario)
    return structs.replace(scenario, indicators=tuple(one for one in scenario.indicators if one.name in used))


def removable(steps: Steps) -> tuple[str, ...]:
    """Return the ids of the fault, wait and until steps, including nested ones.

    A revert is removed together with its fault, and a parallel or repeat step when it becomes empty.
    """
    found: list[str] = []
    for step in steps:
        match step:
            case ParallelStep():
                found += [name for branch in step.branches for name in removable(branch)]
            case RepeatStep():
                found += removable(step.steps)
            case FaultStep() | WaitStep() | UntilStep():
                found.append(step.id)
            case RevertStep():
                pass
    return tuple(found)


def without(scenario: Scenario, left_out: frozenset[str]) -> Scenario:
    """Return the scenario without these steps, their reverts, and any parallel or repeat steps that become empty."""

    def change(step: Step) -> Steps:
        gone = step.revert if isinstance(step, RevertStep) else step.id
        return () if gone in left_out else (step,)

    return trimmed(structs.replace(scenario, steps=_changed(scenario.steps, change)))


def _changed(steps: Steps, change: Change) -> Steps:
    """Apply ``transform`` to every step, innermost first, and drop parallel and repeat steps that become empty."""
    return tuple(found for step in steps for found in _changed_one(step, change))


def _changed_one(step: Step, change: Change) -> Steps:
    """Apply ``transform`` to a step's nested steps and then to the step, and return the steps that replace it."""
    if isinstance(step, ParallelStep):
        branches = tuple(branch for branch in (_changed(branch, change) for branch in step.branches) if branch)
        return change(structs.replace(step, branches=branches)) if branches else ()
    if isinstance(step, RepeatStep):
        inside = _changed(step.steps, change)
        return change(structs.replace(step, steps=inside)) if inside else ()
    return change(step)


def every_step(steps: Steps) -> Iterator[Step]:
    """Yield all steps, including those nested in parallel and repeat steps."""
    for step in steps:
        yield step
        if isinstance(step, ParallelStep):
            for branch in step.branches:
                yield from every_step(branch)
        elif isinstance(step, RepeatStep):
            yield from every_step(step.steps)


@dataclass(frozen=True, slots=True, kw_only=True)
class Simpler:
    """A scenario with one piece of structure removed, and a description of that change."""

    what: str
    scenario: Scenario


def simpler(scenario: Scenario) -> Iterator[Simpler]:
    """Yield each way to remove one piece of structure, such as a repetition or a ramp, outermost steps first."""
    for step in every_step(scenario.steps):
        for what, made in _simpler(step):
            changed = _replaced(scenario, step.id, made)
            if changed != scenario:
                yield Simpler(what=what, scenario=changed)


def _replaced(scenario: Scenario, name: str, made: Steps) -> Scenario:
    """Return the scenario with one step replaced by other steps, and without indicators that become unused."""
    return trimmed(structs.replace(scenario, steps=_changed(scenario.steps, lambda one: made if one.id == name else (one,))))


def _simpler(step: Step) -> Iterator[tuple[str, Steps]]:
    """Yield each simpler version of a step, as a description and the steps that replace it."""
    match step:
        case RepeatStep():
            yield f"{step.id} without repetition", step.steps
            if step.jitter.ns:
                yield f"{step.id} without jitter", (structs.replace(step, jitter=Duration(0)),)
        case ParallelStep():
            yield f"{step.id} in sequence instead of in parallel", tuple(one for branch in step.branches for one in branch)
        case WaitStep() if step.jitter.ns:
            yield f"{step.id} without jitter", (structs.replace(step, jitter=Duration(0)),)
        case FaultStep():
            if step.ramp is not None:
                yield f"{step.id} without its ramp", (structs.replace(step, ramp=None),)
            for key, one in step.wait_conditions:
                yield f"{step.id} without waiting for {one.until}", (structs.replace(step, **{key: None}),)
            if step.target.share is not None:
                yield (
                    f"{step.id} on one member",
                    (structs.replace(step, target=structs.replace(step.target, share=None, count=1)),),
                )
        case _:
            pass


@dataclass(frozen=True, slots=True, kw_only=True)
class Dial:
    """One number in a scenario that can be made milder, such as a duration, a count or a fault parameter.

    The scenario is known to fail at ``value``, and ``gentlest`` is the mildest allowed value. ``apply`` returns the scenario
    with another value, and ``format_value`` formats a value for display. ``whole`` allows only integers.
    """

    what: str
    value: float
    gentlest: float
    turned: Callable[[float], Scenario]
    written: Callable[[float], str]
    whole: bool = False

    def between(self, failing: float, passing: float) -> float | None:
        """Return the next value to try between a failing and a passing one, or None if they are close enough.

        This is the geometric mean, or the arithmetic mean for integers.
        """
        if self.whole:
            middle = float(round((failing + passing) / 2))
        elif max(failing, passing) <= _FINE * min(failing, passing):
            return None
        else:
            middle = rounded(math.sqrt(failing * passing))
        inside = min(failing, passing) < middle < max(failing, passing)
        return middle if inside else None


def rounded(value: float) -> float:
    """Round to two significant digits, for readability."""
    return float(f"{value:.{_DIGITS - 1}e}")


def dials(scenario: Scenario) -> Iterator[Dial]:
    """Yield every number in the scenario that can be made milder, in the order of the steps."""
    for step in every_step(scenario.steps):
        yield from _dials(scenario, step)


def _dials(scenario: Scenario, step: Step) -> Iterator[Dial]:
    """Yield the numbers of one step that can be made milder."""
    match step:
        case FaultStep():
            if step.target.count is not None and step.target.count > 1:
                yield _count(scenario, step, step.target.count)
            for name, parameter in _parameters(step):
                yield from _parameter_dial(scenario, step, name, parameter)
            if step.hold is not None:
                yield from _time_dial(scenario, step, "hold", step.hold)
        case WaitStep():
            yield from _time_dial(scenario, step, "wait", step.wait)
        case RepeatStep():
            if step.times > 1:
                yield Dial(
                    what=f"{step.id} times",
                    value=float(step.times),
                    gentlest=1.0,
                    turned=lambda value: _replaced(scenario, step.id, (structs.replace(step, times=int(value)),)),
                    written=lambda value: f"{value:g}",
                    whole=True,
                )
        case _:
            pass


def _count(scenario: Scenario, step: FaultStep, count: int) -> Dial:
    """Return the number of members that a fault targets as a value that can be reduced to 1."""

    def turned(value: float) -> Scenario:
        target = structs.replace(step.target, count=int(value))
        return _replaced(scenario, step.id, (structs.replace(step, target=target),))

    what = f"{step.id} target.count"
    return Dial(what=what, value=float(count), gentlest=1.0, turned=turned, written=lambda value: f"{value:g}", whole=True)


def _time_dial(scenario: Scenario, step: FaultStep | WaitStep, key: str, value: Duration) -> Iterator[Dial]:
    """Yield the step's duration ``key`` as a value that can be shortened, unless it is already at the minimum."""
    if value.seconds <= _SHORTEST_S:
        return

    def turned(seconds: float) -> Scenario:
        return _replaced(scenario, step.id, (structs.replace(step, **{key: Duration.of_seconds(seconds)}),))

    yield Dial(
        what=f"{step.id} {key}",
        value=value.seconds,
        gentlest=_SHORTEST_S,
        turned=turned,
        written=lambda seconds: str(Duration.of_seconds(seconds)),
    )


def _parameters(step: FaultStep) -> Iterator[tuple[str, Parameter]]:
    """Yield the fault's given parameters that have milder and harsher values, except one that a ramp changes."""
    fault = CATALOGUE.get(step.fault)
    for parameter in fault.parameters if fault is not None else ():
        ramped = step.ramp is not None and step.ramp.parameter == parameter.name
        if parameter.name in step.parameters and parameter.has_degrees and not ramped:
            yield parameter.name, parameter


def _parameter_dial(scenario: Scenario, step: FaultStep, name: str, parameter: Parameter) -> Iterator[Dial]:
    """Yield a fault parameter as a value that can be made milder, unless it has no limit or is already at it."""
    value = parameter.number(step.parameters[name])
    limit = parameter.maximum if parameter.gentler == "more" else parameter.minimum
    if limit is None or value <= 0:
        return
    gentlest = max(limit, _LEAST)
    if (value >= gentlest) if parameter.gentler == "more" else (value <= gentlest):
        return
    whole = parameter.type == "integer"

    def turned(number: float) -> Scenario:
        written = float(number) if parameter.type in {"integer", "number"} else parameter.written(number)
        return _replaced(scenario, step.id, (structs.replace(step, parameters={**step.parameters, name: written}),))

    yield Dial(what=f"{step.id} {name}", value=value, gentlest=gentlest, turned=turned, written=parameter.written, whole=whole)
