"""Lint of owner, tag and module names that look like different spellings of the same name.

Names are compared within a scenario file, and between it and files that select scenarios by these names.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.names import alike, any_same

if TYPE_CHECKING:  # a gate's policy is read without the grammar of scenarios
    from meshkit_chaos.scenario.build import Draft


class Labels(Struct, frozen=True, kw_only=True):
    """The owners, modules and tags that a set of scenarios uses."""

    owners: tuple[str, ...] = ()
    modules: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()


def labels_of(scenarios: Sequence[Scenario]) -> Labels:
    """Return the distinct owners, modules and tags of the scenarios."""
    return Labels(
        owners=tuple(dict.fromkeys(one.owner for one in scenarios if one.owner)),
        modules=tuple(dict.fromkeys(name for one in scenarios for name in one.modules)),
        tags=tuple(dict.fromkeys(name for one in scenarios for name in one.tags)),
    )


def lint_names(drafts: Sequence[Draft]) -> None:
    """Warn about owners, modules and tags that look like another spelling of an earlier one in the file."""
    owners = [(draft.scenario.owner, draft.place("owner")) for draft in drafts if draft.scenario.owner]
    _lint_within(owners)
    for key in ("modules", "tags"):
        _lint_within(
            [
                (name, draft.place(key).below(number))
                for draft in drafts
                for number, name in enumerate(getattr(draft.scenario, key))
            ]
        )


def _lint_within(uses: Sequence[tuple[str, At]]) -> None:
    """Warn about each name that looks like another spelling of a name earlier in ``uses``."""
    seen: list[str] = []
    for name, at in uses:
        if not any_same([name], seen):
            lint_name(name, seen, at=at, where="above")
            seen.append(name)


def lint_name(name: str, known: Iterable[str], *, at: At, where: str = "in the scenarios") -> None:
    """Warn if a name is not among the ``known`` names, but looks like another spelling of one of them."""
    names = list(known)
    near = next((one for one in names if alike(one, name)), None)
    if near is not None and not any_same([name], names):
        message = f"{name!r} looks like {near!r} {where}, but counts as a different name"
        at.say("MC017", message, hint=f"write {near!r}; punctuation and accents make names different")
