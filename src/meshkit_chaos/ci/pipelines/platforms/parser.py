"""Parse a pipeline file of any CI platform into jobs and steps with their positions."""

from typing import Final

from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import DocumentError, Problem
from meshkit_chaos.ci.pipelines.platforms.gitlab import GITLAB
from meshkit_chaos.ci.pipelines.platforms.gitlab_yaml import GitLabTreeBuilder
from meshkit_chaos.ci.pipelines.platforms.model import PipelineDefinition
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.scenario.yaml.parser import parse_yaml

_IGNORED_RULES: Final = {"MC007", "MC008"}
"""YAML rules that apply only to our own files: a key without a value, and a comment such as ``#v4``."""


def read_definition(data: bytes, *, path: str) -> PipelineDefinition:
    """Parse a pipeline file. Raises DocumentError if it is invalid YAML or not a pipeline."""
    composed = parse_yaml(data, path=path)
    problems = tuple(problem for problem in composed.problems if problem.rule not in _IGNORED_RULES)
    root = composed.root
    if root is None or any(not _is_repeated_expression_key(problem) for problem in problems):
        return _read_gitlab_dialect(data, path, problems)
    lines = tuple(plain_utf8(data).decode("utf-8").split("\n"))
    for platform in PLATFORMS.values() if isinstance(root.data, dict) else ():
        if definition := platform.parse(root, path=path, lines=lines):
            return definition
    raise DocumentError(
        (
            Problem(
                path=path,
                line=root.line,
                column=root.column,
                rule="MP001",
                message=f"the file is not a pipeline for {' or '.join(platform.title for platform in PLATFORMS.values())}",
                hint="expected `jobs:`, `runs:`, `stages:` or `steps:` at the top, or a job with `script:`",
            ),
        )
    )


def _read_gitlab_dialect(data: bytes, path: str, problems: tuple[Problem, ...]) -> PipelineDefinition:
    """Parse a file that is not strict YAML. Raises DocumentError with its ``problems`` unless it is a GitLab pipeline."""
    composed = parse_yaml(data, path=path, dialect=GitLabTreeBuilder)
    remaining = tuple(problem for problem in composed.problems if problem.rule not in {*_IGNORED_RULES, "MC006"})
    if composed.root is not None and not remaining:
        lines = tuple(plain_utf8(data).decode("utf-8").split("\n"))
        if definition := GITLAB.parse(composed.root, path=path, lines=lines):
            return definition
    raise DocumentError(remaining or problems)


def _is_repeated_expression_key(problem: Problem) -> bool:
    """Return whether a problem is a duplicate ``${{ … }}`` key, which Azure allows within one mapping."""
    return problem.rule == "MC002" and "'${{" in problem.message
