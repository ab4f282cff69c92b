"""Building and linting of the custom actions (``named_levers``) of an environment file."""

from __future__ import annotations

from meshkit_chaos.scenario.checks import lint_check, lint_template
from meshkit_chaos.scenario.environment import EnvironmentDescription, NamedLeverDescription
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_levers import NamedLeverText
from meshkit_chaos.scenario.reachable import known_in


def built_named_levers(texts: dict[str, NamedLeverText] | None) -> dict[str, NamedLeverDescription]:
    """Build the custom actions of an environment, by name."""
    return {name: text.value() for name, text in (texts or {}).items()}


def lint_named_levers(description: EnvironmentDescription, at: At) -> None:
    """Report invalid templates and checks in custom actions. ``at`` is the root of the environment file."""
    known = known_in(description)
    for name, lever in description.named_levers.items():
        place = at.below("named_levers", name)
        for key, argv in (("do", lever.do), ("undo", lever.undo)):
            for number, argument in enumerate(argv):
                lint_template(argument, at=place.below(key, number), known=known)
        lint_check(lever.check, at=place.below("check"), known=known)
