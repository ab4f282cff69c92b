"""Differences other than the commit between two results of a scenario. If a setting changed, no commit is blamed."""

from __future__ import annotations

from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.striking import windows_of

_SETTING = "the scenario, its environment or a variable"
_MOMENTS = "the injection offsets"


def besides(before: PastScenario, after: PastScenario, *, earlier: PastScenario | None = None) -> tuple[str, ...]:
    """Describe what changed between two results apart from the build, such as the settings or the tool version.

    Empty if only the build changed, or if nothing is known. ``earlier`` is the result before ``before``: plans that differ
    every night anyway explain nothing.
    """
    found = []
    if _other_settings(before, after) and not (earlier is not None and _other_settings(earlier, before)):
        found.append(_SETTING)
    windows = [{str(window) for window in windows_of([one])} for one in (before, after)]
    if _differ(*windows):
        found.append(_MOMENTS)
    if before.environment_class != after.environment_class and before.environment_class and after.environment_class:
        found.append(f"the environment ({before.environment_class}, now {after.environment_class})")
    old, new = ({run.tool for run in one.runs} for one in (before, after))
    if _differ(old, new):
        found.append(f"meshkit-chaos ({max(old)}, now {max(new)})")
    return tuple(found)


def _other_settings(one: PastScenario, other: PastScenario) -> bool:
    """Return whether two results are known to have run with different settings.

    A plan includes the digests of built binaries. So if only the plans are known, they count only when the binaries are equal.
    """
    if one.context.settings and other.context.settings:
        return one.context.settings != other.context.settings
    binaries = [{facts.digest for run in result.runs for facts in run.executables} for result in (one, other)]
    return _differ(_plans(one), _plans(other)) and binaries[0] == binaries[1]


def _plans(one: PastScenario) -> set[str]:
    return {run.plan_digest for run in one.runs} - {""}


def _differ(one: set[str], other: set[str]) -> bool:
    """Return whether both sets are non-empty and share no value."""
    return bool(one and other) and one.isdisjoint(other)
