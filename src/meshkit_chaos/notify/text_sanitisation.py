"""Sanitisation and truncation of untrusted text, which every channel applies before its own escaping.

The result has no control characters, lone surrogates or bidirectional overrides. Lengths are in UTF-16 units, as browsers and
chat services count them.
"""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.report.text_escaping import FLAG_EMOJI

_BIDI_CONTROLS: Final = "\u202a-\u202e\u2066-\u2069"
_INVISIBLE: Final = "\u00ad\u180e\u200b\u2060-\u2064\u206a-\u206f\ufeff\ufff9-\ufffb\U000e0000-\U000e0fff"
_LINE_BREAKS: Final = re.compile("\r\n|[\r\x0b\x0c\x85\u2028\u2029]")
_FORBIDDEN: Final = re.compile(f"({FLAG_EMOJI})|[\x00-\x08\x0e-\x1f\x7f-\x9f{_BIDI_CONTROLS}{_INVISIBLE}]")
_SURROGATES: Final = re.compile("[\ud800-\udfff\ufffe\uffff]")
_SAFE_URL: Final = re.compile(
    r"https?://(?:[a-z0-9.-]+|\[[0-9a-f:.]+\])(?::[0-9]{1,5})?(?:[/?#][!#-;=?-\[\]_a-z~]*)?", re.IGNORECASE | re.ASCII
)
"""An HTTP or HTTPS URL without credentials, and without quotes or spaces that could end an attribute or a link."""
_SCAN_FACTOR: Final = 4
"""The multiple of the length limit that is read from a long text. The rest is ignored."""


def sanitise_text(text: str) -> str:
    """Remove control and invisible characters, normalise line breaks, and replace invalid code points."""
    text = _LINE_BREAKS.sub("\n", text).replace("\t", " ")
    return _SURROGATES.sub("\N{REPLACEMENT CHARACTER}", _FORBIDDEN.sub(lambda found: found[1] or "", text))


def sanitise_line(text: str, limit: int) -> str:
    """Sanitise text, join it into one line, and truncate it to ``limit`` UTF-16 units."""
    return truncate_utf16(
        " ".join(sanitise_text(text[: limit * _SCAN_FACTOR]).split()), limit, incomplete=len(text) > limit * _SCAN_FACTOR
    )


def sanitise_lines(text: str, limit: int) -> str:
    """Sanitise text, remove its blank lines, and truncate it to ``limit`` UTF-16 units."""
    lines = (" ".join(line.split()) for line in sanitise_text(text[: limit * _SCAN_FACTOR]).split("\n"))
    return truncate_utf16("\n".join(line for line in lines if line), limit, incomplete=len(text) > limit * _SCAN_FACTOR)


def utf16_length(text: str) -> int:
    return len(text.encode("utf-16-le", "surrogatepass")) // 2


def truncate_utf16(text: str, limit: int, *, incomplete: bool = False) -> str:
    """Truncate text to ``limit`` UTF-16 units, ending in an ellipsis. ``incomplete`` forces the ellipsis."""
    if utf16_length(text) <= limit and not incomplete:
        return text
    count, used = 0, 1
    for character in text:
        used += utf16_length(character)
        if used > limit:
            break
        count += 1
    return f"{text[:count]}…" if limit else ""


def sanitise_url(url: str, limit: int = 2000) -> str:
    """Return the URL if it is a safe HTTP or HTTPS link within the limit, and otherwise "".

    A long URL is not truncated, because it would then lead elsewhere.
    """
    return url if len(url) <= limit and _SAFE_URL.fullmatch(url) else ""
