"""Detection of accidental YAML comments: an unquoted string is silently cut off at `` #4711``."""

from __future__ import annotations

import json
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
