"""Decoding of a YAML file's bytes into text, without the byte order mark.

It rejects files over 2 MB, invalid Unicode, and characters that editors do not show faithfully: control characters, unusual
line breaks and direction overrides.
"""

from __future__ import annotations

import codecs
import re
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.text_files import as_utf8

MAX_FILE_BYTES: Final = 2_000_000
_FORBIDDEN_CHARACTER: Final = re.compile(
    "[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ufffe\uffff]|\r(?!\n)|(?<!^)\ufeff"
)


def decode_yaml_text(data: bytes, *, path: str) -> str | Problem:
    """Decode a YAML file, or return its first encoding or size problem, after which nothing can be trusted."""
    if len(data) > MAX_FILE_BYTES:
        line, column = _position_after(data[:MAX_FILE_BYTES].decode("utf-8", "replace"))
        message = f"the file has {len(data):,} bytes, but the limit is {MAX_FILE_BYTES:,}"
        hint = "split the scenarios over several files"
        return Problem(path=path, line=line, column=column, rule="MC004", message=message, hint=hint)
    data = as_utf8(data)
    try:
        text = data.decode("utf-8")
    except UnicodeDecodeError as error:
        line, column = _position_after(data[: error.start].decode("utf-8"))
        message = f"byte 0x{data[error.start]:02x} is not UTF-8"
        utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
        hint = "save the file as UTF-8" + ("; it starts like UTF-16, but is cut off or damaged" if utf16 else "")
        return Problem(path=path, line=line, column=column, rule="MC005", message=message, hint=hint)
    found = _FORBIDDEN_CHARACTER.search(text)
    if found is None:
        return text.removeprefix("\ufeff")
    line, column = _position_after(text[: found.start()].removeprefix("\ufeff"))
    message = f"the character U+{ord(found[0]):04X} is not allowed"
    hint = "delete it; inside double quotes it can be written as an escape such as \\u2028"
    return Problem(path=path, line=line, column=column, rule="MC005", message=message, hint=hint)


def _position_after(before: str) -> tuple[int, int]:
    """Return the line and column (from 1) of the character that follows the text ``before``."""
    return before.count("\n") + 1, len(before) - before.rfind("\n")
