"""Grafana variables that were left in a query copied from a dashboard: ``$name``, ``${name}`` and ``[[name]]``."""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.promql.query_text_preprocessing import TOKEN_PATTERN

_VARIABLE: Final = re.compile(r"(?<!\\)\$(?:[A-Za-z_]\w*|\{[A-Za-z_][^{}]*\})|\[\[[A-Za-z_]\w*(?::\w+)?\]\]", re.ASCII)
_DURATION_WORDS: Final = ("interval", "range", "window")


def find_variables(text: str) -> tuple[str, ...]:
    """Return the Grafana variables in a label value or other text. ``$1`` and an escaped dollar sign do not count."""
    return tuple(dict.fromkeys(_VARIABLE.findall(text)))


def find_query_variables(query: str, *, in_strings: bool) -> tuple[str, ...]:
    """Return the Grafana variables in a query, ignoring comments, and also string literals unless ``in_strings``."""
    ignored = {"comment"} if in_strings else {"comment", "string", "raw"}
    return find_variables("".join(" " if token.lastgroup in ignored else token[0] for token in TOKEN_PATTERN.finditer(query)))


def replacement_hint(variable: str) -> str:
    """Return advice on what to write instead of a Grafana variable, based on its name."""
    name = variable.lower().strip("${}[]")
    if not any(word in name for word in _DURATION_WORDS):
        return "replace it with its value"
    if name.endswith(("_s", "_ms")):
        return "replace it with a number"
    return "replace it with a duration that covers at least four scrapes, such as 5s"
