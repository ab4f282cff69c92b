"""Sanitisation and truncation of untrusted text, which every channel applies before its own escaping.

The result has no control characters, lone surrogates or bidirectional overrides. Lengths are in UTF-16 units, as browsers and
chat services count them.
"""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.report.escape import FLAG

_TURNING: Final = "\u202a-\u202e\u2066-\u2069"
_HIDING: Final = "\u00ad\u180e\u200b\u2060-\u2064\u206a-\u206f\ufeff\ufff9-\ufffb\U000e0000-\U000e0fff"
_BREAKS: Final = re.compile("\r\n|[\r\x0b\x0c\x85\u2028\u2029]")
_BARRED: Final = re.compile(f"({FLAG})|[\x00-\x08\x0e-\x1f\x7f-\x9f{_TURNING}{_HIDING}]")
_SURROGATES: Final = re.compile("[\ud800-\udfff\ufffe\uffff]")
_WEB: Final = re.compile(
    r"https?://(?:[a-z0-9.-]+|\[[0-9a-f:.]+\])(?::[0-9]{1,5})?(?:[/?#][!#-;=?-\[\]_a-z~]*)?", re.IGNORECASE | re.ASCII
)
"""An HTTP or HTTPS URL without credentials, and without quotes or spaces that could end an attribute or a link."""
_UNREAD: Final = 4
"""The multiple of the length limit that is read from a long text. The rest is ignored."""


def plain(text: str) -> str:
    """Remove control and invisible characters, normalise line breaks, and replace invalid code points."""
    text = _BREAKS.sub("\n", text).replace("\t", " ")
    return _SURROGATES.sub("\N{REPLACEMENT CHARACTER}", _BARRED.sub(lambda found: found[1] or "", text))


def one_line(text: str, room: int) -> str:
    """Sanitise text, join it into one line, and truncate it to ``limit`` UTF-16 units."""
    return cut(" ".join(plain(text[: room * _UNREAD]).split()), room, more=len(text) > room * _UNREAD)


def few_lines(text: str, room: int) -> str:
    """Sanitise text, remove its blank lines, and truncate it to ``limit`` UTF-16 units."""
    lines = (" ".join(line.split()) for line in plain(text[: room * _UNREAD]).split("\n"))
    return cut("\n".join(line for line in lines if line), room, more=len(text) > room * _UNREAD)


def width(text: str) -> int:
    return len(text.encode("utf-16-le", "surrogatepass")) // 2


def cut(text: str, room: int, *, more: bool = False) -> str:
    """Truncate text to ``limit`` UTF-16 units, ending in an ellipsis. ``incomplete`` forces the ellipsis."""
    if width(text) <= room and not more:
        return text
    taken, used = 0, 1
    for character in text:
        used += width(character)
        if used > room:
            break
        taken += 1
    return f"{text[:taken]}…" if room else ""


def web_address(url: str, room: int = 2000) -> str:
    """Return the URL if it is a safe HTTP or HTTPS link within the limit, and otherwise "".

    A long URL is not truncated, because it would then lead elsewhere.
    """
    return url if len(url) <= room and _WEB.fullmatch(url) else ""
