"""Prepare a query's text for the parser library, and find Grafana variables that were left in it.

Text that is too long or too deeply nested is rejected. The library recurses in native code, where a deep expression would crash
the process instead of raising.
"""

import re
from typing import Final

from meshkit_chaos.slo.promql.errors import PromQLError, UnsupportedPromQL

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
