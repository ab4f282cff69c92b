"""The number of steps that a scenario expands to, and its limit. Lint and the planner share both."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.scenario.model import FaultStep, ParallelStep, Ramp, RepeatStep, Step

MOST_STEPS: Final = 2000
"""A longer plan would be possible, but too long for anyone to read."""


def steps_in_all(steps: tuple[Step, ...]) -> int:
    """Count the steps of a run with repetitions and ramps expanded. Members targeted one at a time count once."""
    total = 0
    for step in steps:
        match step:
            case RepeatStep():
                total += step.times * (1 + steps_in_all(step.steps))
            case ParallelStep():
                total += sum(steps_in_all(branch) for branch in step.branches)
            case FaultStep(ramp=Ramp(steps=moves)):
                total += 1 + moves
            case _:
                total += 1
    return total
