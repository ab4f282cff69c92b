"""Selection of the scenarios that a requirement covers, by id, glob, tag, module and severity."""

from collections.abc import Iterable
from fnmatch import fnmatchcase

from meshkit_chaos.gate.overrides.model import is_glob
from meshkit_chaos.gate.policy.model import SEVERITIES, Policy, Requirement
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.scenario.owners import have_common_name


def explicit_scenarios(requirement: Requirement) -> tuple[str, ...]:
    """Return the ids that a requirement names without a glob. They are required even if the history lacks them."""
    return tuple(name for name in requirement.scenarios if not is_glob(name))


def selects_by_filter(requirement: Requirement) -> bool:
    """Return whether a requirement can cover scenarios that it does not name by id."""
    return not requirement.scenarios or any(map(is_glob, requirement.scenarios))


def select_scenarios(requirement: Requirement, known: Iterable[PastScenario]) -> tuple[str, ...]:
    """Return the ids of the scenarios that a requirement covers, explicitly named ones first."""
    found = {result.scenario for result in known if _matches_filters(requirement, result)}
    return tuple(dict.fromkeys((*explicit_scenarios(requirement), *sorted(found))))


def _matches_filters(requirement: Requirement, result: PastScenario) -> bool:
    """Return whether a result matches every filter that a requirement sets. False if it sets none."""
    conditions = (
        (requirement.scenarios, any(fnmatchcase(result.scenario, pattern) for pattern in requirement.scenarios)),
        (requirement.tags, have_common_name(requirement.tags, result.tags)),
        (requirement.modules, have_common_name(requirement.modules, result.modules)),
        (requirement.severity, _severity_rank(result.severity) >= _severity_rank(requirement.severity)),
    )
    checks = [holds for wanted, holds in conditions if wanted]
    return bool(checks) and all(checks)


def _severity_rank(severity: str) -> int:
    """Return a severity's rank. An unknown severity ranks highest, so that a typo excludes no scenario."""
    return SEVERITIES.index(severity) if severity in SEVERITIES else len(SEVERITIES)


def in_required_class(requirement: Requirement, result: PastScenario) -> bool:
    """Return whether a result comes from the required environment class and, unless allowed, is not simulated.

    A pass matches only if all its recorded classes do. Any other result matches if it might, so that a run without a class
    cannot hide a failure.
    """
    wanted = requirement.environment_class
    matches = _class_matches(wanted, result)
    if is_simulated_result(result) and not requirement.simulated:
        return False
    if not wanted:
        return True
    return bool(matches) and all(matches) if result.verdict == "pass" else any(matches) or not matches


def is_simulated_result(result: PastScenario) -> bool:
    """A pass is simulated if any run was. Any other result is simulated if all runs that recorded binaries were."""
    flags = [run.simulated for run in result.runs if run.binaries]
    return bool(flags) and (any(flags) if result.verdict == "pass" else all(flags))


def counts_as_exercise(policy: Policy, result: PastScenario) -> bool:
    """Return whether a result tested its scenario's modules with a fault, in an environment that the policy accepts."""
    wanted = policy.environment_class
    matches = _class_matches(wanted, result)
    return (
        not result.watched and (policy.simulated or not result.simulated) and (not wanted or (bool(matches) and all(matches)))
    )


def _class_matches(pattern: str, result: PastScenario) -> list[bool]:
    """Return, for each environment class that a result or its runs name, whether it matches the glob."""
    classes = {result.environment_class, *(run.environment_class for run in result.runs)} - {""}
    return [fnmatchcase(name, pattern) for name in classes]
