"""Collection of lint problems, each at the location of a key or value in a YAML file.

Lint rules identify a location by a path of keys and list indices. This module converts the path to a line and column.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.errors import Problem, Severity
from meshkit_chaos.scenario.yaml.parser import YamlNode
from meshkit_chaos.scenario.yaml.rules import RULES
from meshkit_chaos.scenario.yaml.suggestions import close_names
from meshkit_chaos.scenario.yaml.validation_errors import KeyPath, line_and_column

MAX_NAME_COMPARISONS: Final = 20_000


@dataclass(slots=True)
class _NameSuggester:
    """A finder of similar names for "did you mean" hints. Comparisons are slow, so each file has a limited budget."""

    left: int = field(default_factory=lambda: MAX_NAME_COMPARISONS)

    def name(self, written: str, names: Collection[str]) -> str | None:
        """Return the name that is most similar to ``written``, or None if none is similar or the budget is spent."""
        self.left -= len(names)
        found = close_names(written, names) if self.left >= 0 else []
        return found[0] if found else None


@dataclass(frozen=True, slots=True)
class ProblemCollector:
    """The growing list of lint problems in one YAML file."""

    path: str
    root: YamlNode
    problems: list[Problem] = field(default_factory=list)
    nearest: _NameSuggester = field(default_factory=_NameSuggester)

    def report(
        self, rule: str, place: KeyPath, message: str, *, hint: str = "", of_key: bool = False, severity: Severity | None = None
    ) -> None:
        """Record a lint problem at the key path ``place`` in the YAML file.

        ``severity`` overrides the rule's own. With ``of_key``, the problem points at the key instead of the value.
        """
        line, column = line_and_column(self.root, place, of_key=of_key)
        level = severity or RULES[rule].severity
        problem = Problem(path=self.path, line=line, column=column, rule=rule, message=message, hint=hint, severity=level)
        self.problems.append(problem)

    def line(self, place: KeyPath) -> int:
        return line_and_column(self.root, place)[0]


class Location(Struct, frozen=True, gc=False):
    """A key path in a YAML file, with the collector that lint problems at this path are reported to."""

    findings: ProblemCollector
    place: KeyPath

    def child(self, *parts: str | int) -> Location:
        """Return the location in the YAML file that the given keys and list indices lead to from this one."""
        return Location(self.findings, (*self.place, *parts))

    def report(
        self, rule: str, message: str, *, hint: str = "", of_key: bool = False, severity: Severity | None = None
    ) -> None:
        """Report a lint problem at this location. With ``of_key``, it points at the key instead of the value."""
        self.findings.report(rule, self.place, message, hint=hint, of_key=of_key, severity=severity)

    def suggest(self, written: str, names: Collection[str]) -> str:
        """Return a "did you mean" hint with the name closest to ``written``, or an empty string if none is close."""
        found = self.findings.nearest.name(written, names)
        return f"did you mean {found}?" if found is not None else ""

    @property
    def line(self) -> int:
        return self.findings.line(self.place)
