"""Collection of lint problems, each at the location of a key or value in a YAML file.

Lint rules identify a location by a path of keys and list indices. This module converts the path to a line and column.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from msgspec import Struct

from meshkit_chaos.errors import Problem, Severity
from meshkit_chaos.scenario.grammar_problems import position
from meshkit_chaos.scenario.grammar_shape import Place
from meshkit_chaos.scenario.near_names import close_names
from meshkit_chaos.scenario.rules import RULES
from meshkit_chaos.scenario.yaml_positions import Node

MOST_COMPARED: Final = 20_000


@dataclass(slots=True)
class _Nearest:
    """A finder of similar names for "did you mean" hints. Comparisons are slow, so each file has a limited budget."""

    left: int = field(default_factory=lambda: MOST_COMPARED)

    def name(self, written: str, names: Collection[str]) -> str | None:
        """Return the name that is most similar to ``written``, or None if none is similar or the budget is spent."""
        self.left -= len(names)
        found = close_names(written, names) if self.left >= 0 else []
        return found[0] if found else None


@dataclass(frozen=True, slots=True)
class Findings:
    """The growing list of lint problems in one YAML file."""

    path: str
    root: Node
    problems: list[Problem] = field(default_factory=list)
    nearest: _Nearest = field(default_factory=_Nearest)

    def say(
        self, rule: str, place: Place, message: str, *, hint: str = "", of_key: bool = False, severity: Severity | None = None
    ) -> None:
        """Add a problem at a key path. ``severity`` overrides the rule's own, and ``of_key`` points at the key."""
        line, column = position(self.root, place, of_key=of_key)
        weight = severity or RULES[rule].severity
        problem = Problem(path=self.path, line=line, column=column, rule=rule, message=message, hint=hint, severity=weight)
        self.problems.append(problem)

    def line(self, place: Place) -> int:
        """Return the line number of the value at a key path."""
        return position(self.root, place)[0]


class At(Struct, frozen=True, gc=False):
    """A key path in a YAML file, with the collector that lint problems at this path are reported to."""

    findings: Findings
    place: Place

    def below(self, *parts: str | int) -> At:
        """Return the location that the given keys and list indices lead to from here."""
        return At(self.findings, (*self.place, *parts))

    def say(self, rule: str, message: str, *, hint: str = "", of_key: bool = False, severity: Severity | None = None) -> None:
        """Report a lint problem at this location. With ``of_key``, it points at the key instead of the value."""
        self.findings.say(rule, self.place, message, hint=hint, of_key=of_key, severity=severity)

    def meant(self, written: str, names: Collection[str]) -> str:
        """Return a "did you mean" hint with the name closest to ``written``, or an empty string if none is close."""
        found = self.findings.nearest.name(written, names)
        return f"did you mean {found}?" if found is not None else ""

    @property
    def line(self) -> int:
        """The line number of this location."""
        return self.findings.line(self.place)
