"""Lookup of JSON values by paths such as ``header.member_id``, ``peers.0.name`` or ``checks["a.b"].status``."""

import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Any, Final

ABSENT: Final = object()
"""The result for a path that does not exist. None cannot be used, because it is a JSON value."""

_QUOTED: Final = r""""(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+'"""
_STEP: Final = re.compile(rf"\.?\[({_QUOTED}|[0-9]+)\]|\.({_QUOTED}|(?:[^.\[\\]|\\.)++)", re.DOTALL)
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_MAX_INDEX_DIGITS: Final = 18


def value_at(document: Any, path: str) -> Any:
    r"""Return the value at a dotted path in parsed JSON, or ``ABSENT``.

    A key that contains a dot is written ``a["b.c"]``, ``a."b.c"`` or ``a.b\.c``. The path is first tried as a plain split at
    every dot, so a key that contains brackets, quotes or backslashes needs no escaping.
    """
    found = _follow_keys(document, path.split("."))
    if found is ABSENT and (keys := _split_path(path)) is not None:
        return _follow_keys(document, keys)
    return found


def dotted_key_hint(document: Any, path: str) -> str:
    """Return a hint on how to write a JSON ``path`` that fails because a key contains a dot, or an empty string."""
    spelt = next(_existing_paths(document, path.split(".")), path).removeprefix(".")
    return "" if spelt == path.removeprefix(".") else f" (a key contains a dot: write {spelt})"


def _existing_paths(document: Any, parts: list[str]) -> Iterator[str]:
    """Yield every existing JSON path that results from joining adjacent ``parts`` into keys with dots."""
    if not parts:
        yield ""
    for size in range(1, len(parts) + 1):
        key = ".".join(parts[:size])
        if (inner := _follow_keys(document, [key])) is not ABSENT:
            step = f".{key}" if size == 1 else f'["{key}"]'
            yield from (step + rest for rest in _existing_paths(inner, parts[size:]))


def _follow_keys(document: Any, keys: Iterable[str]) -> Any:
    """Return the JSON value that a sequence of keys and list indices leads to, or ``ABSENT``."""
    for key in keys:
        if isinstance(document, dict) and key in document:
            document = document[key]
        elif isinstance(document, list) and key.isdecimal() and len(key) <= _MAX_INDEX_DIGITS and int(key) < len(document):
            document = document[int(key)]
        else:
            return ABSENT
    return document


@lru_cache(maxsize=256)
def _split_path(path: str) -> tuple[str, ...] | None:
    """Split a JSON path into unescaped keys. Return None for an unclosed quote or bracket, or an empty key."""
    text, offset, keys = f".{path}", 0, []
    while offset < len(text):
        step = _STEP.match(text, offset)
        if step is None:
            return None
        key, offset = step[1] or step[2], step.end()
        keys.append(_ESCAPE.sub(r"\1", key[1:-1] if re.fullmatch(_QUOTED, key, re.DOTALL) else key))
    return tuple(keys)
