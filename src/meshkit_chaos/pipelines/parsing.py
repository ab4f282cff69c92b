"""Parse a pipeline file of any CI platform into jobs and steps with their positions."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.errors import DocumentError, Problem
from meshkit_chaos.pipelines.definition import Definition
from meshkit_chaos.pipelines.platforms.table import PLATFORMS
from meshkit_chaos.scenario.yaml_positions import compose
from meshkit_chaos.text_files import plain_utf8

_FINE_HERE: Final = {"MC007", "MC008"}
"""What is a problem in our own documents only: a key without a value (``workflow_dispatch:``), a comment like ``#v4``."""


def read_definition(data: bytes, *, path: str) -> Definition:
    """Raises DocumentError for what cannot be read or is no pipeline."""
    composed = compose(data, path=path)
    wrong = tuple(problem for problem in composed.problems if problem.rule not in _FINE_HERE)
    root = composed.root
    if root is None or any(not _repeats_expression(problem) for problem in wrong):
        raise DocumentError(wrong)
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
                message="the file is not a GitHub workflow, a composite action or an Azure pipeline",
                hint="expected `jobs:`, `runs:`, `stages:` or `steps:` at the top",
            ),
        )
    )


def _repeats_expression(problem: Problem) -> bool:
    """Azure lets the same ``${{ if … }}:`` stand several times in one mapping."""
    return problem.rule == "MC002" and "'${{" in problem.message
