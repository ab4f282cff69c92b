"""Selection of the scenarios that a requirement covers, by id, glob, tag, module and severity."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase

from meshkit_chaos.gate.overrides import is_glob
from meshkit_chaos.gate.policy import SEVERITIES, Policy, Requirement
from meshkit_chaos.gate.scenario_files import Defined
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.scenario.names import any_same


def named(requirement: Requirement) -> tuple[str, ...]:
    """Return the ids that a requirement names without a glob. They are required even if the history lacks them."""
    return tuple(name for name in requirement.scenarios if not is_glob(name))


def selects(requirement: Requirement) -> bool:
    """Return whether a requirement can cover scenarios that it does not name by id."""
    return not requirement.scenarios or any(map(is_glob, requirement.scenarios))


def selected(requirement: Requirement, known: Iterable[PastScenario], *, unknown: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the ids of the scenarios that a requirement covers, explicitly named ones first.

    ``known`` may hold several results of one scenario. ``unknown``: announced scenarios whose labels are not known. They are
    selected whenever the requirement could cover them.
    """
    found = {one.scenario for one in known if _fits(requirement, one)}
    found |= {name for name in unknown if not requirement.scenarios or _named_like(requirement, name)}
    return tuple(dict.fromkeys((*named(requirement), *sorted(found))))


def _named_like(requirement: Requirement, scenario: str) -> bool:
    return any(fnmatchcase(scenario, pattern) for pattern in requirement.scenarios)


def _fits(requirement: Requirement, one: PastScenario) -> bool:
    """Return whether a result matches every filter that a requirement sets. False if it sets none."""
    conditions = (
        (requirement.scenarios, _named_like(requirement, one.scenario)),
        (requirement.tags, any_same(requirement.tags, one.tags)),
        (requirement.modules, any_same(requirement.modules, one.modules)),
        (requirement.severity, _weight(one.severity) >= _weight(requirement.severity)),
    )
    asked = [holds for wanted, holds in conditions if wanted]
    return bool(asked) and all(asked)


def _weight(severity: str) -> int:
    """Return a severity's rank. An unknown severity ranks highest, so that a typo excludes no scenario."""
    return SEVERITIES.index(severity) if severity in SEVERITIES else len(SEVERITIES)


def in_class(requirement: Requirement, result: PastScenario) -> bool:
    """Return whether a result comes from the required environment class and, unless allowed, is not simulated.

    A pass matches only if all its recorded classes do. Any other result matches if it might, so that a run without a class
    cannot hide a failure.
    """
    wanted = requirement.environment_class
    fitting = _fitting(wanted, result)
    if only_simulated(result) and not requirement.simulated:
        return False
    if not wanted:
        return True
    return bool(fitting) and all(fitting) if result.verdict == "pass" else any(fitting) or not fitting


def only_simulated(result: PastScenario) -> bool:
    """Return whether a result is no evidence about a real build, because it was simulated.

    A pass is simulated if any run was. Any other result is simulated if all runs that recorded binaries were.
    """
    told = [run.simulated for run in result.runs if run.binaries]
    return bool(told) and (any(told) if result.verdict == "pass" else all(told))


def exercises(policy: Policy, result: PastScenario) -> bool:
    """Return whether a result tested its modules with a fault, in an environment that the policy accepts."""
    wanted = policy.environment_class
    fitting = _fitting(wanted, result)
    return (
        not result.watched and (policy.simulated or not result.simulated) and (not wanted or (bool(fitting) and all(fitting)))
    )


def _fitting(wanted: str, result: PastScenario) -> list[bool]:
    """Return, for each environment class that a result or its runs name, whether it matches the glob."""
    told = {result.environment_class, *(run.environment_class for run in result.runs)} - {""}
    return [fnmatchcase(name, wanted) for name in told]


def by_file(results: Sequence[PastScenario], variants: Sequence[Defined]) -> dict[str, tuple[PastScenario, ...]]:
    """Group results by scenario file. Empty unless several files have the scenario's id."""
    indexed = [one for one in results if one.runs and one.context.settings] if len(variants) > 1 else []
    groups = {definition.file: tuple(filter(definition.produced, indexed)) for definition in variants}
    return {file: group for file, group in groups.items() if group}
