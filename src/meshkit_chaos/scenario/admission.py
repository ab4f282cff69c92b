"""What loading has in common for every kind of document: the check against its grammar, and the result. Pure."""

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
    """``value`` is None if and only if there is an error among the problems. They are sorted by their place."""

    value: Value | None
    problems: tuple[Problem, ...]

    @property
    def errors(self) -> tuple[Problem, ...]:
        return tuple(problem for problem in self.problems if problem.severity == "error")


def loaded(value: Value | None, problems: Iterable[Problem]) -> Loaded[Value]:
    ordered = sorted(set(problems), key=lambda problem: (problem.line, problem.column, problem.rule, problem.message))
    wrong = any(problem.severity == "error" for problem in ordered)
    return Loaded(None if wrong else value, tuple(ordered))


def without_echoes(composed: Composed, problems: Iterable[Problem]) -> tuple[Problem, ...]:
    """Leave out what the grammar said of a place that YAML itself was already wrong about."""
    told = {(problem.line, problem.column) for problem in composed.problems}
    return (*composed.problems, *(problem for problem in problems if (problem.line, problem.column) not in told))


def admitted(model: type[Text], data: Any, *, root: Node, path: str) -> tuple[Text | None, list[Problem]]:
    """The data as the grammar's model, or every problem that it has with it."""
    try:
        return model.model_validate(data), []
    except ValidationError as error:
        return None, grammar_problems(refusals(error), model=model, root=root, path=path)
