"""Rendering of ticket text as GitHub Markdown of at most ``MAX_CHARS`` characters.

Text from scenarios, targets and logs is escaped, so it cannot produce markup, HTML, references or mentions. Only the owner is
mentioned, and only by a valid GitHub handle.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from meshkit_chaos.deliver.ticket_text import TextBlock, TextSpan, fitted
from meshkit_chaos.report.escape import markdown, one_line, visible

BUDGET: Final = 65_536
"""GitHub's limit for the body of an issue. We count UTF-16 units, which are never fewer than its characters."""
_APART: Final = 2
"""The length of the line breaks between two blocks."""
_HANDLE: Final = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,38})(?:/[A-Za-z0-9][A-Za-z0-9._-]{0,99})?")


def units(text: str) -> int:
    return len(text.encode("utf-16-le", "replace")) // 2


def issue_text(blocks: Sequence[TextBlock]) -> tuple[str, tuple[str, ...]]:
    """Render text blocks as Markdown within GitHub's size limit. Return the text and the omitted parts."""
    kept, dropped = fitted(blocks, size=lambda block: units(_block(block)) + _APART, budget=BUDGET)
    text, before = "", ""
    for block in kept:
        together = block.kind == before and block.kind in {"bullet", "line"}
        text += ("" if not before else "\n" if together else "\n\n") + _block(block)
        before = block.kind
    return f"{text}\n", dropped


def handle(name: str) -> str:
    """Return a GitHub user or team name (``octocat``, ``org/team``) without its @, or "" if it is invalid."""
    bare = name.removeprefix("@")
    return bare if _HANDLE.fullmatch(bare) else ""


def _block(block: TextBlock) -> str:
    """Render a paragraph, heading, bullet or code block as Markdown."""
    text = "".join(_span(span) for span in block.spans)
    match block.kind:
        case "heading":
            return f"### {text}"
        case "bullet":
            return f"- {text}"
        case "code":
            return _fenced(block.spans[0].text)
        case "hidden":
            return block.spans[0].text
        case _:
            return text


def _span(span: TextSpan) -> str:
    """Render a piece of inline text as escaped Markdown, with its style, link or mention."""
    if span.mention:
        return f"@{found}" if (found := handle(span.mention)) else markdown(span.mention)
    text = _escaped(span.text) if not span.code else _code(span.text)
    if span.strong and span.text.strip():
        text = f"**{text}**"
    return f"[{text}]({span.url})" if span.url else text


def _escaped(text: str) -> str:
    """Escape text for Markdown, keeping a space at either end, which separates it from adjacent spans."""
    before = " " if text[:1] == " " else ""
    after = " " if text[-1:] == " " and text.strip() else ""
    return f"{before}{markdown(text)}{after}"


def _code(text: str) -> str:
    """Render text as a Markdown code span. Unlike one in a table, it needs no escaping inside."""
    flat = one_line(text)
    fence = "`" * (_longest_run(flat) + 1)
    pad = " " if flat.startswith("`") or flat.endswith("`") or not flat else ""
    return f"{fence}{pad}{flat}{pad}{fence}"


def _fenced(text: str) -> str:
    """Render text as a fenced Markdown code block."""
    fence = "`" * max(3, _longest_run(text) + 1)
    return f"{fence}\n{visible(text)}\n{fence}"


def _longest_run(text: str) -> int:
    """Return the length of the longest sequence of backticks in the text."""
    return max((len(run) for run in re.findall(r"`+", text)), default=0)
