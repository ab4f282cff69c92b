"""Decode the files that users provide, whichever editor or shell saved them. Pure.

Windows PowerShell writes UTF-16, and several Windows editors add a byte order mark to UTF-8.
"""

import codecs
import json


def as_utf8(data: bytes) -> bytes:
    """Convert UTF-16 and UTF-32 to UTF-8. Return any other data unchanged, so that its reader can report what is wrong."""
    # JSON and YAML (1.2, section 5.2) detect the encoding alike: by a byte order mark, or else by the leading zero bytes.
    encoding = json.detect_encoding(data)
    try:
        converted = data if encoding.startswith("utf-8") else data.decode(encoding).encode()
    except UnicodeError:
        return data
    # Without a mark, the zero bytes identify an encoding only if the text begins with ASCII.
    return converted if encoding in ("utf-16", "utf-32") or converted[:1].isascii() else data


def plain_utf8(data: bytes) -> bytes:
    """Convert to UTF-8 without a byte order mark."""
    return as_utf8(data).removeprefix(codecs.BOM_UTF8)


def single_value(data: bytes) -> str:
    """Decode a file that holds one value, such as a token, without its final newline. Raises UnicodeDecodeError."""
    return plain_utf8(data).decode().removesuffix("\n").removesuffix("\r")
