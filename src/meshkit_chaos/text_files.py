"""Decode the files that users provide, whichever editor or shell saved them. Pure.

Windows PowerShell writes UTF-16, and several Windows editors add a byte order mark to UTF-8.
"""

from __future__ import annotations

import codecs
import re
from typing import Final

# Without a byte order mark, the zero bytes of a leading ASCII character show the encoding (YAML 1.2, section 5.2).
_WIDE_ENCODINGS: Final = (
    (re.compile(rb"\xff\xfe\0\0|\0\0\xfe\xff"), "utf-32"),
    (re.compile(rb"\xff\xfe|\xfe\xff"), "utf-16"),
    (re.compile(rb"(?:[^\0]\0\0\0){2}"), "utf-32-le"),
    (re.compile(rb"(?:\0\0\0[^\0]){2}"), "utf-32-be"),
    (re.compile(rb"(?:[^\0]\0){2}"), "utf-16-le"),
    (re.compile(rb"(?:\0[^\0]){2}"), "utf-16-be"),
)


def as_utf8(data: bytes) -> bytes:
    """Convert UTF-16 and UTF-32 to UTF-8. Return any other data unchanged, so that its reader can report what is wrong."""
    for start, encoding in _WIDE_ENCODINGS:
        if start.match(data):
            try:
                return data.decode(encoding).encode()
            except UnicodeError:
                return data
    return data


def plain_utf8(data: bytes) -> bytes:
    """Convert to UTF-8 without a byte order mark."""
    return as_utf8(data).removeprefix(codecs.BOM_UTF8)


def single_value(data: bytes) -> str:
    """Decode a file that holds one value, such as a token, without its final newline. Raises UnicodeDecodeError."""
    return plain_utf8(data).decode().removesuffix("\n").removesuffix("\r")
