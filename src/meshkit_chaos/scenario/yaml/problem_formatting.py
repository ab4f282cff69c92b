"""Formatting of lint problems, for a terminal (with the source line and a caret) and as GitHub annotations."""

import re
from collections.abc import Iterable, Mapping
from typing import Final

from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import Problem
from meshkit_chaos.base.redaction.settings import hide_in_source

_MAX_EXCERPT_WIDTH: Final = 160
_CI_COMMAND_PREFIX: Final = re.compile(r"##(?=(?:vso)?\[)", re.IGNORECASE)
_HARMLESS_FORMAT_CHARACTERS: Final = frozenset("\u200c\u200d\u200e\u200f\u061c")
"""Joiners and direction marks, which Persian, Hebrew and emoji need and which terminals do not act on."""
_SECRET_RULES: Final = frozenset({"MC405"})
"""Rules that report a literal secret. The source line of such a problem is never shown, for any problem."""
_MAX_SOURCE_BYTES: Final = 4_000_000  # the loader does not read beyond this either


def render_problems(problems: Iterable[Problem], sources: Mapping[str, bytes]) -> str:
    """Format problems for a terminal, each with its source line unless that line contains a secret.

    ``sources`` maps each path to the file's bytes.
    """
    lines: dict[str, list[str]] = {}
    blocks: list[str] = []
    all_problems = tuple(problems)
    secret_lines = {(problem.path, problem.line) for problem in all_problems if problem.rule in _SECRET_RULES}
    for problem in all_problems:
        if problem.path not in lines:
            source = sources.get(problem.path)
            text = "" if source is None else plain_utf8(source[:_MAX_SOURCE_BYTES]).decode("utf-8", "replace")
            lines[problem.path] = [] if source is None else text.split("\n")
        hidden = (problem.path, problem.line) in secret_lines
        blocks.append(_format_problem(problem, [] if hidden else lines[problem.path]))
    return "".join(blocks)


def _format_problem(problem: Problem, lines: list[str]) -> str:
    head = (
        f"{sanitise_for_terminal(problem.location)}: {problem.severity}: {sanitise_for_terminal(problem.message)} "
        f"[{problem.rule}]\n"
    )
    hint = f"  hint: {sanitise_for_terminal(problem.hint)}\n" if problem.hint else ""
    if not 0 < problem.line <= len(lines):
        return head + hint
    number = f"{problem.line:>6} | "
    before, after = _excerpt(hide_in_source(lines[problem.line - 1]), problem.column)
    return f"{head}{number}{before}{after}\n{' ' * (len(number) - 2)}| {' ' * len(before)}^\n{hint}"


def _excerpt(line: str, column: int) -> tuple[str, str]:
    """Split a source line at a column, for display above a caret, and shorten and sanitise both parts.

    A tab counts as one column.
    """
    start = max(0, column - _MAX_EXCERPT_WIDTH // 2)
    before, after = line[start : column - 1], line[column - 1 : start + _MAX_EXCERPT_WIDTH]
    return sanitise_for_terminal(before), sanitise_for_terminal(after)


def sanitise_for_terminal(text: str) -> str:
    """Replace control characters and CI command prefixes (``##[``, ``##vso[``) with visible placeholders.

    Each character is replaced by exactly one, so that columns stay aligned.
    """
    text = _CI_COMMAND_PREFIX.sub("··", text)
    text = text.replace("\t", " ").rstrip("\r\n")
    return "".join(
        character if character.isprintable() or character in _HARMLESS_FORMAT_CHARACTERS else "·" for character in text
    )


def github_annotations(problems: Iterable[Problem]) -> str:
    """Format each problem as a GitHub workflow command, escaped so that a message cannot inject another command."""
    return "".join(_format_annotation(problem) for problem in problems)


def _format_annotation(problem: Problem) -> str:
    place = f",line={problem.line},col={problem.column}" if problem.line else ""
    hint = f" (hint: {problem.hint})" if problem.hint else ""
    message = f"{problem.message}{hint} [{problem.rule}]"
    return f"::{problem.severity} file={_escape_command_property(problem.path)}{place}::{_escape_command_data(message)}\n"


def _escape_command_data(text: str) -> str:
    return text.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")


def _escape_command_property(text: str) -> str:
    return _escape_command_data(text).replace(":", "%3A").replace(",", "%2C")
