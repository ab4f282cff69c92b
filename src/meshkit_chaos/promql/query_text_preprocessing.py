"""Preprocessing of query text for the parser library: size limits, comments and raw strings.

Text that is too long or too deeply nested is rejected. The library recurses in native code, where a deep expression would crash
the process instead of raising.
"""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.promql.errors import PromQLError, UnsupportedPromQL

MAX_QUERY_LENGTH: Final = 10_000
MAX_NESTING: Final = 40
_MAX_OPERATORS: Final = 100

TOKEN_PATTERN: Final = re.compile(
    r"""(?P<comment>\#[^\n]*)
      | (?P<string>"(?:[^"\\\n]|\\.)*" | '(?:[^'\\\n]|\\.)*')
      | (?P<raw>`[^`]*`)
      | (?P<open>[(\[{]) | (?P<close>[)\]}])
      | (?P<word>[A-Za-z_][A-Za-z0-9_:]*)
      | (?P<operator>[-+*/%^=!<>~]+)
      | (?P<other>.)""",
    re.VERBOSE | re.DOTALL,
)
_WORD_OPERATORS: Final = frozenset({"and", "or", "unless", "atan2"})
_ESCAPED: Final = {"\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "\t": "\\t"}
_BYTE_ESCAPE: Final = re.compile(r"(?<!\\)(?:\\\\)*\\(?:x[89a-fA-F]|[23][0-7])")


def preprocess(text: str) -> str:
    """Check a query's size limits, quote its raw strings and remove its comments. Raises PromQLError."""
    if len(text) > MAX_QUERY_LENGTH:
        raise PromQLError(f"the query has {len(text)} characters; expected at most {MAX_QUERY_LENGTH:,}")
    out: list[str] = []
    depth = braces = operators = 0
    for token in TOKEN_PATTERN.finditer(text):
        kind, lexeme = token.lastgroup, token[0]
        depth += (kind == "open") - (kind == "close")
        braces += (lexeme == "{") - (lexeme == "}") if kind in {"open", "close"} else 0
        if braces <= 0:
            operators += len(lexeme) if kind == "operator" else lexeme.lower() in _WORD_OPERATORS
        if depth > MAX_NESTING:
            raise PromQLError(f"the query nests deeper than {MAX_NESTING} brackets")
        if operators > _MAX_OPERATORS:
            raise PromQLError(f"the query has more than {_MAX_OPERATORS} operators; split it into several indicators")
        out.append(_rewrite_token(kind, lexeme))
    return "".join(out)


def _rewrite_token(kind: str | None, text: str) -> str:
    """Rewrite one PromQL token for the parser library: a raw string becomes a quoted one, and a comment a space.

    Raises UnsupportedPromQL for byte escapes.
    """
    if kind == "string" and _BYTE_ESCAPE.search(text):
        raise UnsupportedPromQL(f"the byte escape in {text}", "write the character itself, or \\u00e9")
    if kind == "raw":
        return '"' + "".join(_ESCAPED.get(char, char) for char in text[1:-1]) + '"'
    return " " if kind == "comment" else text
