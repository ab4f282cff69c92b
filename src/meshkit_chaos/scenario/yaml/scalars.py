"""Resolve unquoted YAML scalars by the YAML 1.2 core schema, and detect strings that an accidental comment cut off.

``yes``, ``no``, ``on`` and ``off`` are strings, ``010`` is ten and ``0o10`` is eight. NaN, infinities and integers beyond 64
bits are rejected.
"""

import json
import math
import re
from bisect import bisect_left
from typing import Final

ACCIDENTAL_COMMENT: Final = re.compile(r"(?<=[ \t])#(?=[^\W_])")
"""Matches a ``#`` that is probably text, as in ``see #4711``. Real comments usually have a space after it."""
_MAX_GAP: Final = 200


class AccidentalComments:
    """An index of the comments in YAML text that may have cut off a string. Positions are character offsets."""

    def __init__(self, text: str) -> None:
        """Find each ``#`` in YAML text that starts a comment, but was probably meant as part of a string."""
        self._text = text
        self._places = [found.start() for found in ACCIDENTAL_COMMENT.finditer(text)]

    def behind(self, end: int) -> str:
        """Return the YAML comment that cut off the unquoted string which ends at offset ``end``, or an empty string."""
        if not self._places:
            return ""
        number = bisect_left(self._places, end)
        offset = self._places[number] if number < len(self._places) else end + _MAX_GAP
        if offset - end >= _MAX_GAP or self._text[end:offset].strip(" \t"):
            return ""
        return self._line_from(offset)

    def quoted_with_comment(self, start: int, end: int) -> str:
        """Return a YAML string that a ``#`` cut off, rejoined with the comment and quoted, as a suggested fix.

        ``start`` and ``end`` are the string's offsets. The result is empty if the string spans several lines.
        """
        whole = self._line_from(start)
        return "" if "\n" in self._text[start:end] else double_quote(whole)

    def _line_from(self, offset: int) -> str:
        end = self._text.find("\n", offset)
        return self._text[offset : end if end >= 0 else len(self._text)].rstrip()


def double_quote(text: str) -> str:
    """Return a string in double quotes, using JSON escapes, which are also valid in YAML."""
    return json.dumps(text, ensure_ascii=False)


ScalarValue = str | int | float | bool | None

_CONSTANTS: Final[dict[str, bool | None]] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_NUMBER_START: Final = frozenset("0123456789+-.")
_INTEGER: Final = re.compile(r"[-+]?[0-9]+")
_OCTAL: Final = re.compile(r"0o[0-7]+")
_HEXADECIMAL: Final = re.compile(r"0x[0-9a-fA-F]+")
_FLOAT: Final = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_NOT_FINITE: Final = re.compile(r"[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)")
_MAX_NUMBER_LENGTH: Final = 40
_SAFE_DIGITS: Final = 19
"""A number with fewer digits always fits in 64 bits."""
_INT64_LIMIT: Final = 2**63
_PLAIN_SCALAR: Final = re.compile(r"[\w/.-][\w/.=:@+-]*(?<!:)")


class UnusableNumberError(ValueError):
    """Raised for a YAML number that is not finite, or is too long or too large."""


def resolve_scalar(text: str) -> ScalarValue:
    """Convert an unquoted YAML scalar to None, a bool, a number or a string. Raises UnusableNumberError."""
    if text in _CONSTANTS:
        return _CONSTANTS[text]
    if text[0] not in _NUMBER_START:
        return text
    if len(text) < _SAFE_DIGITS and text.isascii() and text.isdigit():
        return int(text)
    if _NOT_FINITE.fullmatch(text):
        raise UnusableNumberError(f"{text} is not a finite number")
    if _FLOAT.fullmatch(text) or _OCTAL.fullmatch(text) or _HEXADECIMAL.fullmatch(text):
        return _parse_number(text)
    return text


def format_list_item(text: str) -> str:
    """Format a string as an item of a list in brackets, with quotes if YAML would read it as something else."""
    try:
        plain = _PLAIN_SCALAR.fullmatch(text) and text != "-" and isinstance(resolve_scalar(text), str)
    except UnusableNumberError:
        plain = False
    return text if plain else json.dumps(text, ensure_ascii=False)


def _parse_number(text: str) -> int | float:
    """Parse a YAML integer or float. Raises UnusableNumberError if it is too long or too large."""
    # Check the length first: int() raises on thousands of digits, and is wasted work on fewer.
    if len(text) > _MAX_NUMBER_LENGTH:
        raise UnusableNumberError(f"a number of {len(text)} characters ({text[:12]}…) is too long")
    integer = _parse_integer(text)
    if integer is None:
        value = float(text)
        if not math.isfinite(value):
            raise UnusableNumberError(f"{text} is too large")
        return value
    if not -_INT64_LIMIT <= integer < _INT64_LIMIT:
        raise UnusableNumberError(f"{text} does not fit in 64 bits")
    return integer


def _parse_integer(text: str) -> int | None:
    """Parse a decimal, octal or hexadecimal integer, or return None if the text is not one."""
    if _INTEGER.fullmatch(text):
        return int(text)
    if _OCTAL.fullmatch(text):
        return int(text, 0)
    return int(text, 0) if _HEXADECIMAL.fullmatch(text) else None
