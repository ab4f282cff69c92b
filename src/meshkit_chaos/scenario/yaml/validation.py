"""Schema validation of a parsed YAML file, and the result type that all file loaders return."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from pydantic_core import ValidationError

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.scenario.yaml.parser import ParsedYaml, YamlNode
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.scenario.yaml.validation_errors import to_problems, validation_errors


@dataclass(frozen=True, slots=True)
class LoadResult[Value]:
    """The result of loading a file: its value, and its problems sorted by position.

    ``value`` is None if and only if one of the problems is an error.
    """

    value: Value | None
    problems: tuple[Problem, ...]

    @property
    def errors(self) -> tuple[Problem, ...]:
        return tuple(problem for problem in self.problems if problem.severity == "error")


def make_load_result[Value](value: Value | None, problems: Iterable[Problem]) -> LoadResult[Value]:
    """Return a load result with sorted, deduplicated problems. The value is dropped if there is an error."""
    ordered = sorted(set(problems), key=lambda problem: (problem.line, problem.column, problem.rule, problem.message))
    has_errors = any(problem.severity == "error" for problem in ordered)
    return LoadResult(None if has_errors else value, tuple(ordered))


def merge_with_yaml_problems(parsed: ParsedYaml, problems: Iterable[Problem]) -> tuple[Problem, ...]:
    """Return the YAML parser's problems, plus those of ``problems`` at positions where the parser reported none."""
    reported = {(problem.line, problem.column) for problem in parsed.problems}
    return (*parsed.problems, *(problem for problem in problems if (problem.line, problem.column) not in reported))


def validate_against_model[Model: StrictModel](
    model: type[Model], data: Any, *, root: YamlNode, path: str
) -> tuple[Model | None, list[Problem]]:
    """Validate parsed YAML against a model, and return either the model instance or all problems."""
    try:
        return model.model_validate(data), []
    except ValidationError as error:
        return None, to_problems(validation_errors(error), model=model, root=root, path=path)
