"""Follow a scenario through later changes of its tags, modules and severity.

A policy selects by today's labels, but a result has the labels of its time. Without this, renaming a tag and then deleting the
scenario would take its failure, or a release branch's copy of it, out of the policy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from msgspec import structs

from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.scenario_definition_types import ScenarioFiles
from meshkit_chaos.gate.scenario_selection import select_scenarios
from meshkit_chaos.history.data_model import PastScenario

LaterLabels = Callable[[Sequence[PastScenario]], Iterable[PastScenario]]
"""Given results, yields the labels of all scenarios in each later version of the scenario files."""


def no_later_labels(_results: Sequence[PastScenario]) -> Iterable[PastScenario]:
    """Return nothing. This is the default lookup of scenarios' later tags, modules and severities when git is not used."""
    return ()


def with_later_labels(
    followed: Sequence[PastScenario],
    policy: Policy,
    files: ScenarioFiles | None,
    *,
    results: Sequence[PastScenario],
    later_labels: LaterLabels,
    other_ids: Mapping[str, tuple[str, ...]],
) -> Iterator[PastScenario]:
    """Yield copies of the ``followed`` results with each later version of their scenario's tags, modules and severity.

    A policy that selects by today's labels then still finds them. ``results`` have the labels of all the build's scenarios.
    """
    by_label = [
        requirement for requirement in policy.requirements if requirement.tags or requirement.modules or requirement.severity
    ]
    unselected = [one for one in followed if any(not select_scenarios(requirement, [one]) for requirement in by_label)]
    if files is None or not unselected:
        return
    later = list(later_labels(unselected))
    current = [definition.labels for definition in files.on_trunk or files.defined]
    tags = _find_renamed_labels(results, current, lambda scenario: scenario.tags)
    modules = _find_renamed_labels(results, current, lambda scenario: scenario.modules)
    for result in unselected:
        ids = (result.scenario, *other_ids.get(result.scenario, ()))
        for version in (result, *(version for version in later if version.scenario in ids)):
            yield structs.replace(
                result,
                tags=tuple(new for tag in version.tags for new in (tag, *tags.get(tag, ()))),
                modules=tuple(new for module in version.modules for new in (module, *modules.get(module, ()))),
                severity=version.severity,
            )


def missing_on_trunk(files: ScenarioFiles | None, other_ids: Mapping[str, tuple[str, ...]]) -> list[PastScenario]:
    """Return the labels of a release branch's scenarios that the policy's own branch has under none of their ids."""
    if files is None or not files.on_trunk:
        return []
    trunk = {definition.scenario.id for definition in files.on_trunk}
    own = (definition.labels for definition in files.defined)
    return [one for one in own if trunk.isdisjoint((one.scenario, *other_ids.get(one.scenario, ())))]


def _find_renamed_labels(
    before: Sequence[PastScenario], current: Sequence[PastScenario], labels: Callable[[PastScenario], tuple[str, ...]]
) -> dict[str, set[str]]:
    """Map each scenario tag or module name that was renamed to its new names.

    A label was renamed if none of the scenarios that had it in ``before`` still has it in ``current``, and all of them gained
    another. ``labels`` returns a scenario's tags or its modules.
    """
    now = {scenario.scenario: set(labels(scenario)) for scenario in current}
    survivors = [scenario for scenario in before if scenario.scenario in now]
    renamed = {}
    for label in {label for scenario in survivors for label in labels(scenario)}:
        holders = [scenario for scenario in survivors if label in labels(scenario)]
        if all(label not in now[scenario.scenario] for scenario in holders):
            renamed[label] = set.intersection(*(now[scenario.scenario] - set(labels(scenario)) for scenario in holders))
    return renamed
