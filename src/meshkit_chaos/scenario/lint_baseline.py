"""A lint rule that checks whether the baseline is long enough to establish the steady state."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.scenario.build import Draft
from meshkit_chaos.scenario.build_indicators import MeasuredIndicator
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.slo import Duration

_WHOLE_ROUNDS: Final = 2
_ROUNDS: Final = _WHOLE_ROUNDS + 1
"""The baseline starts in the middle of an interval, so it needs one extra to contain two complete samples."""


def lint_baseline(draft: Draft, measured: Mapping[str, MeasuredIndicator], environment: EnvironmentDescription | None) -> None:
    """Warn if the baseline is too short for two samples of each steady-state indicator, which invalidates the run."""
    steady = draft.scenario.steady_state
    known = [measured[name] for name in steady.indicators if name in measured]
    if environment is not None and environment.metrics is not None and environment.metrics.external is not None:
        known = [one for one in known if one.indicator.source != "scrape"]  # the run waits for an external server
    slowest = max(known, key=lambda one: one.every, default=None)
    if slowest is None or steady.lasting >= slowest.every * _ROUNDS:
        return
    message = (
        f"{slowest.indicator.name} is sampled every {slowest.every}, so a baseline of {steady.lasting} may contain fewer than "
        f"the {_WHOLE_ROUNDS} samples that it needs, which makes the run invalid"
    )
    least: Duration = slowest.every * _ROUNDS
    draft.place("steady_state").below("for").say("MC107", message, hint=f"write at least {least}", severity="warning")
