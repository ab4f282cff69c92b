"""Conversion of ticket text to the Atlassian Document Format (ADF), and of ADF documents to plain text.

A document's JSON has at most ``MAX_CHARS`` characters. Its text is never treated as markup, and unprintable characters are made
visible. ``to_plain_text`` gives one line for each paragraph, so that markers can be matched as whole lines.
"""

import json
from collections.abc import Iterator, Sequence
from typing import Any, Final, assert_never

from meshkit_chaos.base.escaping import escape_unprintable
from meshkit_chaos.notify.tickets.text import TextBlock, TextSpan, fit_blocks

MAX_CHARS: Final = 32_767
"""Jira's limit for a text field. Whether markup counts is not documented, so we count all of the JSON."""
_OVERHEAD_CHARS: Final = 200
"""The characters reserved for the document's wrapper, and for the lists around items."""
_MAX_DEPTH: Final = 50
Node = dict[str, Any]


def build_document(blocks: Sequence[TextBlock]) -> tuple[Node, tuple[str, ...]]:
    """Convert text blocks to the Atlassian Document Format (ADF), within Jira's size limit.

    Returns the document, and descriptions of the parts that were omitted to fit.
    """
    shown = [block for block in blocks if block.kind != "hidden"]
    kept, dropped = fit_blocks(shown, size=_block_size, budget=MAX_CHARS - _OVERHEAD_CHARS)
    content: list[Node] = []
    for block in kept:
        node = _block_to_node(block)
        if block.kind == "bullet" and content and content[-1]["type"] == "bulletList":
            content[-1]["content"].extend(node["content"])
        else:
            content.append(node)
    return {"type": "doc", "version": 1, "content": content}, dropped


def json_length(node: Node) -> int:
    """Return the length of an Atlassian Document Format node as compact JSON, in characters."""
    return len(json.dumps(node, ensure_ascii=False, separators=(",", ":")))


def to_plain_text(node: object) -> str:
    """Convert an Atlassian Document Format node to text, with one line per paragraph, heading or line of code.

    A string is returned unchanged.
    """
    if isinstance(node, str):
        return node
    return "".join(_iter_text(node, 0)).strip("\n")


def _block_size(block: TextBlock) -> int:
    """Return the number of JSON characters that a text block adds to a Jira (Atlassian Document Format) document."""
    return json_length(_block_to_node(block)) + 1


def _block_to_node(block: TextBlock) -> Node:
    """Convert a text block to a heading, bullet list, code block or paragraph in the Atlassian Document Format."""
    match block.kind:
        case "heading":
            return {"type": "heading", "attrs": {"level": 3}, "content": _inline_nodes(block)}
        case "bullet":
            item = {"type": "listItem", "content": [{"type": "paragraph", "content": _inline_nodes(block)}]}
            return {"type": "bulletList", "content": [item]}
        case "code":
            text = escape_unprintable(block.spans[0].text)
            return {"type": "codeBlock", "attrs": {}, "content": [{"type": "text", "text": text}] if text else []}
        case "paragraph" | "line" | "hidden":
            return {"type": "paragraph", "content": _inline_nodes(block)}
        case _:
            assert_never(block.kind)


def _inline_nodes(block: TextBlock) -> list[Node]:
    """Convert the inline text spans of a block to Atlassian Document Format nodes, skipping empty spans."""
    return [node for span in block.spans if (node := _span_to_node(span)) is not None]


def _span_to_node(span: TextSpan) -> Node | None:
    """Convert a piece of inline text to an Atlassian Document Format text or mention node, or None if it is empty."""
    if span.mention:
        return {"type": "mention", "attrs": {"id": span.mention, "text": f"@{escape_unprintable(span.text)}"}}
    text = escape_unprintable(span.text).replace("\n", " ")
    if not text:
        return None
    marks: list[Node] = [{"type": "code"}] if span.code else [{"type": "strong"}] if span.strong else []
    if span.url:
        marks.append({"type": "link", "attrs": {"href": span.url}})
    return {"type": "text", "text": text, **({"marks": marks} if marks else {})}


def _iter_text(node: object, depth: int) -> Iterator[str]:
    """Yield the text fragments and line breaks of an Atlassian Document Format node, recursively."""
    if not isinstance(node, dict) or depth > _MAX_DEPTH:
        return
    match node.get("type"):
        case "text":
            yield str(node.get("text") or "")
        case "hardBreak":
            yield "\n"
        case "mention":
            yield str((node.get("attrs") or {}).get("text") or "")
        case kind:
            content = node.get("content")
            for child in content if isinstance(content, list) else ():
                yield from _iter_text(child, depth + 1)
            if kind in ("paragraph", "heading", "codeBlock"):
                yield "\n"
