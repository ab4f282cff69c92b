"""Extraction of an operation's result from the bytes of a response."""

import base64
import json
import re
from functools import lru_cache
from typing import Any, Final

import re2

from meshkit_chaos.slo.json_path import ABSENT, value_at
from meshkit_chaos.slo.workload import ValueSource

_INTEGER: Final = re.compile(r"-?(?:0|[1-9][0-9]{0,30})", re.ASCII)


@lru_cache(maxsize=256)
def compile_pattern(text: str) -> Any:
    """Compile a user's regular expression with RE2, whose time is linear in the response. Raises ValueError."""
    options = re2.Options()
    options.log_errors = False
    options.encoding = re2.Options.Encoding.LATIN1  # responses may be binary
    try:
        return re2.compile(text.encode(), options)
    except re2.error as error:
        raise ValueError(error.args[0].decode(errors="replace")) from error


def pattern_problem(text: str, *, groups: int) -> str:
    """Return why a regular expression is invalid, would match everything, or lacks a group. Otherwise return ""."""
    try:
        pattern = compile_pattern(text)
    except ValueError as error:
        return f"{text!r} is not a valid regular expression: {error}"
    if pattern.groups < groups:
        return f"{text!r} has no group; put the value in parentheses"
    return f"{text!r} matches an empty text, so it matches every response" if pattern.search(b"") else ""


def extract_value(source: ValueSource, response: bytes, *, many: bool) -> Any:
    """Return the value in a response, or the list of values if ``many``. Raises ValueError if it cannot be decoded."""
    if source.pattern:
        found: Any = [
            (match[1] or b"").decode(errors="replace") for match in compile_pattern(source.pattern).finditer(response)
        ]
        found = found if many else next(iter(found), None)
    else:
        found = value_at(json.loads(response), source.path)
    if found is ABSENT or found is None:
        return [] if many else None
    if many and isinstance(found, list):
        return [normalise_value(one, encoded=source.base64) for one in found]
    return normalise_value(found, encoded=source.base64)


def normalise_value(value: Any, *, encoded: bool = False) -> Any:
    """Convert text that holds an integer to that integer, because workloads write numbers and most systems return text."""
    if encoded and isinstance(value, str):
        value = base64.b64decode(value, validate=True).decode(errors="replace")
    return int(value) if isinstance(value, str) and _INTEGER.fullmatch(value) else value
