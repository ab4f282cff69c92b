"""Paths into a JSON document, such as ``header.member_id``, ``peers.0.name`` or ``checks["store.primary"].status``. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Any, Final

ABSENT: Final = object()
"""The result for a path that leads nowhere. None is a JSON value."""

_QUOTED: Final = r""""(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+'"""
_STEP: Final = re.compile(rf"\.?\[({_QUOTED}|[0-9]+)\]|\.({_QUOTED}|(?:[^.\[\\]|\\.)++)", re.DOTALL)
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_LONGEST_INDEX: Final = 18


def value_at(document: Any, path: str) -> Any:
    r"""The value at ``path``, or ``ABSENT``.

    A key that contains a dot is written ``a["b.c"]``, ``a."b.c"`` or ``a.b\.c``. The path is first split at every dot, so a key
    that really contains brackets, quotes or backslashes needs no escaping.
    """
    found = _walk(document, path.split("."))
    if found is ABSENT and (keys := _keys(path)) is not None:
        return _walk(document, keys)
    return found


def dotted_key_hint(document: Any, path: str) -> str:
    """If ``path`` leads nowhere because a key contains a dot, how to write it; otherwise an empty string."""
    spelt = next(_spellings(document, path.split(".")), path).removeprefix(".")
    return "" if spelt == path.removeprefix(".") else f" (a key contains a dot: write {spelt})"


def _spellings(document: Any, parts: list[str]) -> Iterator[str]:
    """Every way to join neighbouring parts into keys that exist."""
    if not parts:
        yield ""
    for size in range(1, len(parts) + 1):
        key = ".".join(parts[:size])
        if (inner := _walk(document, [key])) is not ABSENT:
            step = f".{key}" if size == 1 else f'["{key}"]'
            yield from (step + rest for rest in _spellings(inner, parts[size:]))


def _walk(document: Any, keys: Iterable[str]) -> Any:
    for key in keys:
        if isinstance(document, dict) and key in document:
            document = document[key]
        elif isinstance(document, list) and key.isdecimal() and len(key) <= _LONGEST_INDEX and int(key) < len(document):
            document = document[int(key)]
        else:
            return ABSENT
    return document


@lru_cache(maxsize=256)
def _keys(path: str) -> tuple[str, ...] | None:
    """None if the path has an unclosed quote or bracket, or an empty key."""
    text, place, keys = f".{path}", 0, []
    while place < len(text):
        step = _STEP.match(text, place)
        if step is None:
            return None
        key, place = step[1] or step[2], step.end()
        keys.append(_ESCAPE.sub(r"\1", key[1:-1] if re.fullmatch(_QUOTED, key, re.DOTALL) else key))
    return tuple(keys)
