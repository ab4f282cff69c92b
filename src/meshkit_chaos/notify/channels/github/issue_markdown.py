"""Rendering of ticket text as GitHub Markdown of at most ``MAX_CHARS`` characters.

Text from scenarios, targets and logs is escaped, so it cannot produce markup, HTML, references or mentions. Only the owner is
mentioned, and only by a valid GitHub handle.
"""

import re
from collections.abc import Sequence
from typing import Final, assert_never

from meshkit_chaos.base.escaping import escape_markdown, escape_unprintable, one_line
from meshkit_chaos.notify.tickets.text import TextBlock, TextSpan, fit_blocks

MAX_CHARS: Final = 65_536
"""GitHub's limit for the body of an issue. We count UTF-16 units, which are never fewer than its characters."""
_SEPARATOR_LENGTH: Final = 2
"""The length of the line breaks between two blocks."""
_HANDLE: Final = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,38})(?:/[A-Za-z0-9][A-Za-z0-9._-]{0,99})?")


def utf16_length(text: str) -> int:
    return len(text.encode("utf-16-le", "replace")) // 2


def render_issue_text(blocks: Sequence[TextBlock]) -> tuple[str, tuple[str, ...]]:
    """Render text blocks as Markdown within GitHub's size limit. Return the text and the omitted parts."""
    kept, dropped = fit_blocks(
        blocks, size=lambda block: utf16_length(_render_block(block)) + _SEPARATOR_LENGTH, budget=MAX_CHARS
    )
    text, previous_kind = "", ""
    for block in kept:
        together = block.kind == previous_kind and block.kind in {"bullet", "line"}
        text += ("" if not previous_kind else "\n" if together else "\n\n") + _render_block(block)
        previous_kind = block.kind
    return f"{text}\n", dropped


def parse_handle(name: str) -> str:
    """Return a GitHub user or team name (``octocat``, ``org/team``) without its @, or "" if it is invalid."""
    bare = name.removeprefix("@")
    return bare if _HANDLE.fullmatch(bare) else ""


def _render_block(block: TextBlock) -> str:
    """Render a paragraph, heading, bullet or code block as Markdown."""
    text = "".join(_render_span(span) for span in block.spans)
    match block.kind:
        case "heading":
            return f"### {text}"
        case "bullet":
            return f"- {text}"
        case "code":
            return _render_code_block(block.spans[0].text)
        case "hidden":
            return block.spans[0].text
        case "paragraph" | "line":
            return text
        case _:
            assert_never(block.kind)


def _render_span(span: TextSpan) -> str:
    """Render a piece of inline text as escaped Markdown, with its style, link or mention."""
    if span.mention:
        return f"@{found}" if (found := parse_handle(span.mention)) else escape_markdown(span.mention)
    text = _escape_keeping_spaces(span.text) if not span.code else _render_inline_code(span.text)
    if span.strong and span.text.strip():
        text = f"**{text}**"
    return f"[{text}]({span.url})" if span.url else text


def _escape_keeping_spaces(text: str) -> str:
    """Escape text for Markdown, keeping a space at either end, which separates it from adjacent spans."""
    before = " " if text[:1] == " " else ""
    after = " " if text[-1:] == " " and text.strip() else ""
    return f"{before}{escape_markdown(text)}{after}"


def _render_inline_code(text: str) -> str:
    """Render text as a Markdown code span. Unlike one in a table, it needs no escaping inside."""
    flat = one_line(text)
    fence = "`" * (_longest_backtick_run(flat) + 1)
    pad = " " if flat.startswith("`") or flat.endswith("`") or not flat else ""
    return f"{fence}{pad}{flat}{pad}{fence}"


def _render_code_block(text: str) -> str:
    """Render text as a fenced Markdown code block."""
    fence = "`" * max(3, _longest_backtick_run(text) + 1)
    return f"{fence}\n{escape_unprintable(text)}\n{fence}"


def _longest_backtick_run(text: str) -> int:
    """Return the length of the longest sequence of backticks in the text."""
    return max((len(run) for run in re.findall(r"`+", text)), default=0)
