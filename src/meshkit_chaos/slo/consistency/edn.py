"""Convert between EDN, the notation of Jepsen's histories (https://github.com/edn-format/edn), and JSON's values.

The library edn-format is not used, because it is several times slower, reports no positions and cannot read a stream.
"""

import json
import math
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

STRING: Final = r'"(?:[^"\\]++|\\.)*+"'
NAME: Final = r'[^\s,"()\[\]{};\\]'
"""One character of a keyword, a symbol, a number or a tag."""
_TOKEN: Final = re.compile(rf"[()\[\]{{}}]|#[{{_]|{NAME}++|{STRING}|\\.{NAME}*+|;[^\n]*+", re.DOTALL)
_NUMBER: Final = re.compile(r"([-+]?\d+)N?|([-+]?\d+(?:\.\d*)?(?:[eE][-+]?\d+)?)M?")
_CONSTANTS: Final = {"nil": None, "true": True, "false": False}
_CLOSERS: Final = {"(": ")", "[": "]", "{": "}", "#{": "}"}


class Keyword(str):
    """A name that is written as a keyword, such as ``:read``."""

    __slots__ = ()


def parse_edn(text: str) -> Any:
    """Parse one value with balanced brackets. Raises ValueError.

    Keywords and symbols become strings, sets become sorted lists, and tags are dropped.
    """
    outer: list[tuple[str, list[Any], int]] = []
    items: list[Any] = []
    discards = 0
    for token in _TOKEN.findall(text):
        first = token[0]
        if first == ":":
            value: Any = token[1:]
        elif token in _CLOSERS:
            outer.append((token, items, discards))
            items, discards = [], 0
            continue
        elif first in ")]}":
            opener, parent, discards = outer.pop()
            if _CLOSERS[opener] != token:
                raise ValueError(f"found {token}, but expected {_CLOSERS[opener]}")
            value, items = _build_collection(opener, items), parent
        elif first == '"':
            value = json.loads(token, strict=False)
        elif first == ";" or (first == "#" and not token.startswith("##")):  # ##Inf and ##NaN are values
            discards += token == "#_"  # noqa: S105  # not a password
            continue
        else:
            value = _parse_atom(token)
        if discards:
            discards -= 1
        else:
            items.append(value)
    return items[0]


@lru_cache(maxsize=1024)
def _parse_atom(token: str) -> Any:
    number = _NUMBER.fullmatch(token)
    if number is None:
        return _CONSTANTS.get(token, token)
    if number[1]:
        return int(number[1])
    return float(number[2]) if math.isfinite(float(number[2])) else token


def _build_collection(opener: str, items: list[Any]) -> Any:
    """Return a list or a dict, which is the same for equal sets and maps in whichever order they were written."""
    if opener != "{":
        return sorted(items, key=repr) if opener == "#{" else items
    if len(items) % 2:
        raise ValueError("a map has a key without a value")
    keys, values = items[::2], items[1::2]
    if set(map(type, keys)) <= {str}:
        return dict(sorted(dict(zip(keys, values, strict=True)).items()))
    return {"entries": sorted(map(list, zip(keys, values, strict=True)), key=repr)}  # JSON's keys are strings


def format_edn(value: Any) -> str:
    """Format a JSON value as EDN on one line. A key that is a ``Keyword`` is written as one."""
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{format_edn(key)} {format_edn(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + " ".join(map(format_edn, value)) + "]"
    if isinstance(value, Keyword):
        return f":{value}"
    return "nil" if value is None else json.dumps(value, ensure_ascii=False)
