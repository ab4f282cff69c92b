"""Which scenarios a requirement is about: those that it names, and those of history that it selects. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase

from meshkit_chaos.gate.overrides import is_glob
from meshkit_chaos.gate.policy import SEVERITIES, Policy, Requirement
from meshkit_chaos.gate.scenario_files import Defined
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.scenario.names import any_same


def named(requirement: Requirement) -> tuple[str, ...]:
    """Scenarios that are needed whether history knows them or not."""
    return tuple(name for name in requirement.scenarios if not is_glob(name))


def selects(requirement: Requirement) -> bool:
    """Whether it can cover scenarios that it does not name."""
    return not requirement.scenarios or any(map(is_glob, requirement.scenarios))


def selected(requirement: Requirement, known: Iterable[PastScenario], *, unknown: Iterable[str] = ()) -> tuple[str, ...]:
    """The scenarios of a requirement, those that it names first. ``known`` may hold several results of one scenario.

    ``unknown``: scenarios that were announced and of which nothing else is known. Whatever could be about them, is.
    """
    found = {one.scenario for one in known if _fits(requirement, one)}
    found |= {name for name in unknown if not requirement.scenarios or _named_like(requirement, name)}
    return tuple(dict.fromkeys((*named(requirement), *sorted(found))))


def _named_like(requirement: Requirement, scenario: str) -> bool:
    return any(fnmatchcase(scenario, pattern) for pattern in requirement.scenarios)


def _fits(requirement: Requirement, one: PastScenario) -> bool:
    conditions = (
        (requirement.scenarios, _named_like(requirement, one.scenario)),
        (requirement.tags, any_same(requirement.tags, one.tags)),
        (requirement.modules, any_same(requirement.modules, one.modules)),
        (requirement.severity, _weight(one.severity) >= _weight(requirement.severity)),
    )
    asked = [holds for wanted, holds in conditions if wanted]
    return bool(asked) and all(asked)


def _weight(severity: str) -> int:
    """An unknown severity counts as the highest, so that a slip does not take a scenario out."""
    return SEVERITIES.index(severity) if severity in SEVERITIES else len(SEVERITIES)


def in_class(requirement: Requirement, result: PastScenario) -> bool:
    """Whether a result is of the environment class that is needed, and of a mesh that can tell something of a build.

    A pass only if everything that tells its class is of it; anything else if it may be, so that a run without a class takes no
    failure out of sight.
    """
    wanted = requirement.environment_class
    fitting = _fitting(wanted, result)
    if only_simulated(result) and not requirement.simulated:
        return False
    if not wanted:
        return True
    return bool(fitting) and all(fitting) if result.verdict == "pass" else any(fitting) or not fitting


def only_simulated(result: PastScenario) -> bool:
    """Whether a result says nothing of a build: a pass if any run of it was simulated, anything else if all that tell were."""
    told = [run.simulated for run in result.runs if run.binaries]
    return bool(told) and (any(told) if result.verdict == "pass" else all(told))


def exercises(policy: Policy, result: PastScenario) -> bool:
    """Whether a result shows that its modules were under a fault, in an environment that the policy takes for a proof."""
    wanted = policy.environment_class
    fitting = _fitting(wanted, result)
    return (
        not result.watched and (policy.simulated or not result.simulated) and (not wanted or (bool(fitting) and all(fitting)))
    )


def _fitting(wanted: str, result: PastScenario) -> list[bool]:
    """Of each class that a result or one of its runs names."""
    told = {result.environment_class, *(run.environment_class for run in result.runs)} - {""}
    return [fnmatchcase(name, wanted) for name in told]


def by_file(results: Sequence[PastScenario], variants: Sequence[Defined]) -> dict[str, tuple[PastScenario, ...]]:
    """The results of each file that has some. Empty unless several files have the scenario's id."""
    indexed = [one for one in results if one.runs and one.context.settings] if len(variants) > 1 else []
    groups = {definition.file: tuple(filter(definition.produced, indexed)) for definition in variants}
    return {file: group for file, group in groups.items() if group}
