"""Detection of accidental YAML comments: an unquoted string is silently cut off at `` #4711``."""

from __future__ import annotations

import json
import re
from bisect import bisect_left
from typing import Final

CUT: Final = re.compile(r"(?<=[ \t])#(?=[^\W_])")
"""Matches a ``#`` that is probably text, as in ``see #4711``. Real comments usually have a space after it."""
_WIDEST_GAP: Final = 200


class Cuts:
    """An index of the comments in YAML text that may have cut off a string. Positions are character offsets."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._places = [found.start() for found in CUT.finditer(text)]

    def behind(self, end: int) -> str:
        """Return the comment that cut off the unquoted string ending at ``end``, or an empty string if there is none."""
        if not self._places:
            return ""
        number = bisect_left(self._places, end)
        place = self._places[number] if number < len(self._places) else end + _WIDEST_GAP
        if place - end >= _WIDEST_GAP or self._text[end:place].strip(" \t"):
            return ""
        return self._line_from(place)

    def quoted(self, start: int, end: int) -> str:
        """Return the string at ``start`` and its comment in quotes, or an empty string if it spans several lines."""
        whole = self._line_from(start)
        return "" if "\n" in self._text[start:end] else quoted(whole)

    def _line_from(self, place: int) -> str:
        """Return the text from an offset to the end of its line."""
        end = self._text.find("\n", place)
        return self._text[place : end if end >= 0 else len(self._text)].rstrip()


def quoted(text: str) -> str:
    """Return a string in double quotes, using JSON escapes, which are also valid in YAML."""
    return json.dumps(text, ensure_ascii=False)
