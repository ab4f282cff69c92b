"""Differences other than the commit between two results of a scenario. If a setting changed, no commit is blamed."""

from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.views.injection_windows import distinct_windows

_SETTINGS_TEXT = "the scenario, its environment or a variable"
_DEPLOYMENT_TEXT = "the environment (only one of the runs used `env up`)"
_OFFSETS_TEXT = "the injection offsets"


def describe_other_changes(
    before: PastScenario, after: PastScenario, *, earlier: PastScenario | None = None
) -> tuple[str, ...]:
    """Describe what changed between two results of a scenario apart from the build, such as settings or tool version.

    Empty if only the build changed, or if nothing is known. ``earlier`` is the result before ``before``. If its settings differ
    too, they change every night anyway, and explain nothing.
    """
    found = []
    if _settings_differ(before, after) and not (earlier is not None and _settings_differ(earlier, before)):
        is_mixed = before.context.names_running_environment != after.context.names_running_environment
        found.append(_DEPLOYMENT_TEXT if is_mixed else _SETTINGS_TEXT)
    windows = [{str(window) for window in distinct_windows([one])} for one in (before, after)]
    if _are_known_and_disjoint(*windows):
        found.append(_OFFSETS_TEXT)
    if before.environment_class != after.environment_class and before.environment_class and after.environment_class:
        found.append(f"the environment ({before.environment_class}, now {after.environment_class})")
    old, new = ({run.tool for run in one.runs} for one in (before, after))
    if _are_known_and_disjoint(old, new):
        found.append(f"meshkit-chaos ({max(old)}, now {max(new)})")
    return tuple(found)


def _settings_differ(first: PastScenario, second: PastScenario) -> bool:
    """Return whether two results are known to have run with different settings.

    A plan includes the digests of built binaries. So if only the plans are known, they count only when the binaries are equal.
    """
    if first.context.settings and second.context.settings:
        return first.context.comparable_settings != second.context.comparable_settings
    binaries = [{facts.digest for run in result.runs for facts in run.executables} for result in (first, second)]
    return _are_known_and_disjoint(_plan_digests(first), _plan_digests(second)) and binaries[0] == binaries[1]


def _plan_digests(result: PastScenario) -> set[str]:
    """Return the hashes of the plans (the resolved scenario, environment and binaries) that a result's runs executed."""
    return {run.plan_digest for run in result.runs} - {""}


def _are_known_and_disjoint(first: set[str], second: set[str]) -> bool:
    """Return whether both sets are non-empty and share no value."""
    return bool(first and second) and first.isdisjoint(second)
