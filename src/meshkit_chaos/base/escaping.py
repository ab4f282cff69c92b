r"""Escaping of untrusted text from YAML files, logs and members, for terminals and Markdown.

Every format first makes unprintable characters visible (``\x1b``, ``\u202e``), so that a report cannot move the cursor, reverse
the reading direction, or break a parser. The marks that Persian, Hebrew and joined emoji need are kept. HTML is escaped by its
templates.
"""

import re
import unicodedata
from typing import Final

_UNPRINTABLE_CATEGORIES: Final = frozenset({"Cc", "Cf", "Cs", "Zl", "Zp"})
_ALLOWED: Final = frozenset("\n\t\u200c\u200d\u200e\u200f\u061c")
"""Whitespace, joiners, and direction marks that affect only their neighbours, so they cannot reorder other text."""
FLAG_EMOJI: Final = "\U0001f3f4[\U000e0030-\U000e0039\U000e0061-\U000e007a]{1,6}\U000e007f"
"""The pattern of a regional flag emoji: a black flag followed by invisible tag characters."""
_FLAG_SPLITTER: Final = re.compile(f"({FLAG_EMOJI})")


def _escape_char(character: str) -> str:
    point = ord(character)
    if point < 0x100:
        return f"\\x{point:02x}"
    return f"\\u{point:04x}" if point < 0x10000 else f"\\U{point:08x}"


def _needs_escape(character: str) -> bool:
    """Return whether a character is a control or format character, a surrogate, or a noncharacter that XML rejects."""
    if character in _ALLOWED:
        return False
    return unicodedata.category(character) in _UNPRINTABLE_CATEGORIES or ord(character) & 0xFFFE == 0xFFFE


# A CI agent obeys these commands anywhere in a line of output, for example ##vso[task.complete result=Succeeded].
_AGENT_COMMAND: Final = re.compile(r"##(?=(?:vso)?\[)", re.IGNORECASE)


def escape_unprintable(text: str) -> str:
    """Replace unprintable characters, except newlines and tabs, with escapes, and break up commands to a CI agent."""
    text = _AGENT_COMMAND.sub("# #", text) if "##" in text else text
    if text.isprintable():
        return text
    return "\n".join(line if line.isprintable() else _escape_line(line) for line in text.split("\n"))


def _escape_line(line: str) -> str:
    """Escape the unprintable characters of one line, leaving flag emoji intact."""
    parts = _FLAG_SPLITTER.split(line)  # the odd-numbered parts are flags
    for number in range(0, len(parts), 2):
        parts[number] = "".join(
            _escape_char(character) if _needs_escape(character) else character for character in parts[number]
        )
    return "".join(parts)


def one_line(text: str) -> str:
    """Escape unprintable characters, and collapse all whitespace, including newlines, to single spaces."""
    return " ".join(escape_unprintable(text).split())


def truncate(text: str, width: int) -> str:
    """Shorten text to at most ``width`` characters, ending in an ellipsis if it was cut."""
    return text if len(text) <= width else text[: max(width - 1, 0)] + "…"


def abridge(text: str, width: int) -> str:
    """Shorten a finding to at most ``width`` characters by cutting its middle, because it may end with a member's last line."""
    head = width // 3
    return text if len(text) <= width else f"{text[:head]}…{text[len(text) - (width - head - 1) :]}"


# Zero-width spaces stop GitHub and similar sites from linking mentions, issue numbers and bare URLs after rendering.
_ZERO_WIDTH_SPACE: Final = "&#8203;"
_MARKUP: Final = re.compile(r"([\\`*_{}\[\]()|~$])")
_AUTOLINK: Final = re.compile(r"(@|#|!(?=\d)|:(?=//)|(?i:www)(?=\.)|(?i:mailto|xmpp)(?=:))")
_LINE_START: Final = re.compile(r"^([-+>=]|\d+[.)])")


def escape_markdown(text: str) -> str:
    """Escape text for a Markdown paragraph or table cell, so that it forms no markup, link, mention, HTML or new line."""
    flat = one_line(text).replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    flat = _MARKUP.sub(r"\\\1", flat)
    flat = _AUTOLINK.sub(rf"\1{_ZERO_WIDTH_SPACE}", flat)
    return _LINE_START.sub(rf"{_ZERO_WIDTH_SPACE}\1", flat)


def markdown_code(text: str) -> str:
    """Format text as a Markdown code span that is also safe in a table. Whitespace collapses to single spaces."""
    flat = one_line(text).replace("|", "\\|")
    longest = max((len(run) for run in re.findall(r"`+", flat)), default=0)
    fence = "`" * (longest + 1)
    pad = " " if flat.startswith("`") or flat.endswith("`") or not flat else ""
    return f"{fence}{pad}{flat}{pad}{fence}"
