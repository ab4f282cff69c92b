"""The escaped and encoded forms of a secret, all of which must be redacted."""

import base64
import html
import json
import re
from collections.abc import Iterator
from typing import Final
from urllib.parse import quote, quote_plus

MIN_SECRET_LENGTH: Final = 6
_MIN_LINE_LENGTH: Final = 12
_PERCENT_ESCAPE: Final = re.compile(r"%[0-9A-F]{2}")


def secret_forms(value: str) -> frozenset[str]:
    """Return the forms in which a secret may appear in output.

    These are the plain value, the escaped value (JSON, Python, HTML, URL), base64 at any alignment, and hexadecimal.
    """
    return frozenset(form for form in _iter_forms(value) if len(form) >= MIN_SECRET_LENGTH)


def _iter_forms(value: str) -> Iterator[str]:
    """Yield the escaped and encoded forms of a secret, and the escaped forms of each long line of a multi-line one."""
    yield from _escaped_forms(value)
    yield from _encoded_forms(value.encode(errors="surrogatepass"))
    if "\n" in value:  # output is often seen line by line
        for line in value.splitlines():
            if len(line) >= _MIN_LINE_LENGTH:
                yield from _escaped_forms(line)


def _escaped_forms(value: str) -> Iterator[str]:
    """Yield a value unchanged, and escaped for JSON, Python, HTML and URLs."""
    yield value
    yield json.dumps(value)[1:-1]
    yield json.dumps(value, ensure_ascii=False)[1:-1]
    yield repr(value)[1:-1]
    yield repr(f"\"{value}'")[2:-3]  # in a text with both kinds of quotes
    yield repr(value.encode(errors="surrogatepass"))[2:-1]
    yield html.escape(value)
    yield html.escape(value, quote=False)
    yield html.escape(value).replace("&#x27;", "&#39;").replace("&quot;", "&#34;")
    for quoted in (
        quote(value, safe="", errors="replace"),
        quote(value, errors="replace"),
        quote_plus(value, errors="replace"),
    ):
        yield quoted
        yield _PERCENT_ESCAPE.sub(lambda found: found[0].lower(), quoted)


def _encoded_forms(value: bytes) -> Iterator[str]:
    """Yield a value in hexadecimal, and in base64 at each of the three alignments."""
    yield value.hex()
    yield value.hex().upper()
    for before in range(3):  # ``user:value`` in base64 holds the value at one of three alignments
        padded = b"\0" * before + value
        first, last = -(-before * 8 // 6), len(padded) * 8 // 6
        yield base64.b64encode(padded).decode()[first:last]
        yield base64.urlsafe_b64encode(padded).decode()[first:last]
