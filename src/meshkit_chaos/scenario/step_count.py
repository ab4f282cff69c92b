"""The number of steps that a scenario expands to, and its limit. Lint and the planner share both."""

from __future__ import annotations

from typing import Final, assert_never

from meshkit_chaos.scenario.model import FaultStep, ParallelStep, Ramp, RepeatStep, RevertStep, Step, UntilStep, WaitStep

MAX_STEPS: Final = 2000
"""A longer plan would be possible, but too long for anyone to read."""


def count_expanded_steps(steps: tuple[Step, ...]) -> int:
    """Count a scenario's steps once its repetitions and gradual parameter changes (ramps) are expanded.

    A fault that targets members one at a time counts once.
    """
    total = 0
    for step in steps:
        match step:
            case RepeatStep():
                total += step.times * (1 + count_expanded_steps(step.steps))
            case ParallelStep():
                total += sum(count_expanded_steps(branch) for branch in step.branches)
            case FaultStep(ramp=Ramp(steps=ramp_steps)):
                total += 1 + ramp_steps
            case FaultStep() | WaitStep() | UntilStep() | RevertStep():
                total += 1
            case _:
                assert_never(step)
    return total
