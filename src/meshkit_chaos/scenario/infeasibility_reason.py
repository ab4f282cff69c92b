"""The type for a reason why a scenario cannot run in an environment, shared by the planner and lint."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from msgspec import Struct

from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario


class PlanRejection(Struct, frozen=True, kw_only=True):
    """A reason why a scenario cannot run in an environment.

    ``step`` and ``key`` identify the step and the key that cause it. Both are empty if it concerns the whole scenario.
    """

    reason: str
    step: str = ""
    key: str = ""
    hint: str = ""

    def __str__(self) -> str:
        """Format the reason why the scenario cannot run, with the step that causes it and the hint."""
        suffix = f" ({self.hint})" if self.hint else ""
        return f"step {self.step}: {self.reason}{suffix}" if self.step else f"{self.reason}{suffix}"


RejectionFinder = Callable[[Scenario, EnvironmentDescription], Iterable[PlanRejection]]
"""A function that finds every reason why a scenario cannot run in an environment, from their files alone."""
