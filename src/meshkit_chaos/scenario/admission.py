"""Schema validation of a parsed YAML file, and the result type that all file loaders return."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from pydantic_core import ValidationError

from meshkit_chaos.errors import Problem
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_problems import grammar_problems, refusals
from meshkit_chaos.scenario.yaml_positions import Composed, Node

Value = TypeVar("Value")
Text = TypeVar("Text", bound=Strict)


@dataclass(frozen=True, slots=True)
class Loaded(Generic[Value]):
    """The result of loading a file: its value, and its problems sorted by position.

    ``value`` is None if and only if one of the problems is an error.
    """

    value: Value | None
    problems: tuple[Problem, ...]

    @property
    def errors(self) -> tuple[Problem, ...]:
        return tuple(problem for problem in self.problems if problem.severity == "error")


def loaded(value: Value | None, problems: Iterable[Problem]) -> Loaded[Value]:
    """Return a load result with sorted, deduplicated problems. The value is dropped if there is an error."""
    ordered = sorted(set(problems), key=lambda problem: (problem.line, problem.column, problem.rule, problem.message))
    wrong = any(problem.severity == "error" for problem in ordered)
    return Loaded(None if wrong else value, tuple(ordered))


def without_echoes(composed: Composed, problems: Iterable[Problem]) -> tuple[Problem, ...]:
    """Return the YAML problems, plus those of ``problems`` at positions that have no YAML problem."""
    told = {(problem.line, problem.column) for problem in composed.problems}
    return (*composed.problems, *(problem for problem in problems if (problem.line, problem.column) not in told))


def admitted(model: type[Text], data: Any, *, root: Node, path: str) -> tuple[Text | None, list[Problem]]:
    """Validate parsed YAML against a model, and return either the model instance or all problems."""
    try:
        return model.model_validate(data), []
    except ValidationError as error:
        return None, grammar_problems(refusals(error), model=model, root=root, path=path)
