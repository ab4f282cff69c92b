"""Lint of owner, tag and module names that look like different spellings of the same name.

Names are compared within a scenario file, and between it and files that select scenarios by these names.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.owners import are_similar_names, have_common_name
from meshkit_chaos.scenario.yaml.problems import Location

if TYPE_CHECKING:  # a gate's policy is read without the grammar of scenarios
    from meshkit_chaos.scenario.builders.scenarios import ScenarioDraft


class ScenarioLabels(Struct, frozen=True, kw_only=True):
    """The owners, modules and tags that a set of scenarios uses."""

    owners: tuple[str, ...] = ()
    modules: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()


def collect_scenario_labels(scenarios: Sequence[Scenario]) -> ScenarioLabels:
    """Return the distinct owners, modules and tags of the scenarios."""
    return ScenarioLabels(
        owners=tuple(dict.fromkeys(scenario.owner for scenario in scenarios if scenario.owner)),
        modules=tuple(dict.fromkeys(name for scenario in scenarios for name in scenario.modules)),
        tags=tuple(dict.fromkeys(name for scenario in scenarios for name in scenario.tags)),
    )


def lint_name_spellings(drafts: Sequence[ScenarioDraft]) -> None:
    """Warn about owners, modules and tags that look like another spelling of an earlier one in the file."""
    owners = [(draft.scenario.owner, draft.location_of("owner")) for draft in drafts if draft.scenario.owner]
    _lint_against_earlier_names(owners)
    for key in ("modules", "tags"):
        _lint_against_earlier_names(
            [
                (name, draft.location_of(key).child(number))
                for draft in drafts
                for number, name in enumerate(getattr(draft.scenario, key))
            ]
        )


def _lint_against_earlier_names(uses: Sequence[tuple[str, Location]]) -> None:
    """Warn about each name that looks like another spelling of a name earlier in ``uses``."""
    seen: list[str] = []
    for name, at in uses:
        if not have_common_name([name], seen):
            lint_similar_name(name, seen, at=at, where="above")
            seen.append(name)


def lint_similar_name(name: str, known: Iterable[str], *, at: Location, where: str = "in the scenarios") -> None:
    """Warn if a name is not among the ``known`` names, but looks like another spelling of one of them."""
    names = list(known)
    near = next((candidate for candidate in names if are_similar_names(candidate, name)), None)
    if near is not None and not have_common_name([name], names):
        message = f"{name!r} looks like {near!r} {where}, but counts as a different name"
        at.report("MC017", message, hint=f"write {near!r}; punctuation and accents make names different")
