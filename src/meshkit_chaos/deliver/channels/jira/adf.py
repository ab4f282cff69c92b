"""Conversion of ticket text to the Atlassian Document Format (ADF), and of ADF documents to plain text.

A document's JSON has at most ``MAX_CHARS`` characters. Its text is never treated as markup, and unprintable characters are made
visible. ``to_plain_text`` gives one line for each paragraph, so that markers can be matched as whole lines.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import Any, Final

from meshkit_chaos.deliver.ticket_text import TextBlock, TextSpan, fitted
from meshkit_chaos.report.escape import visible

BUDGET: Final = 32_767
"""Jira's limit for a text field. Whether markup counts is not documented, so we count all of the JSON."""
_FRAME: Final = 200
"""The characters reserved for the document's wrapper, and for the lists around items."""
_DEEPEST: Final = 50
Node = dict[str, Any]


def document(blocks: Sequence[TextBlock]) -> tuple[Node, tuple[str, ...]]:
    """Convert text blocks to an ADF document within Jira's size limit. Return it and the omitted parts."""
    seen = [block for block in blocks if block.kind != "hidden"]
    kept, dropped = fitted(seen, size=_size, budget=BUDGET - _FRAME)
    content: list[Node] = []
    for block in kept:
        node = _node(block)
        if block.kind == "bullet" and content and content[-1]["type"] == "bulletList":
            content[-1]["content"].extend(node["content"])
        else:
            content.append(node)
    return {"type": "doc", "version": 1, "content": content}, dropped


def size_of(node: Node) -> int:
    """Return the length of an ADF node as compact JSON, in characters."""
    return len(json.dumps(node, ensure_ascii=False, separators=(",", ":")))


def plain_text(node: object) -> str:
    """Convert an ADF node to text, with one line per paragraph, heading or line of code. A string is returned as is."""
    if isinstance(node, str):
        return node
    return "".join(_pieces(node, 0)).strip("\n")


def _size(block: TextBlock) -> int:
    """Return the number of JSON characters that a block adds to an ADF document."""
    return size_of(_node(block)) + 1


def _node(block: TextBlock) -> Node:
    """Convert a text block to an ADF heading, bullet list, code block or paragraph."""
    match block.kind:
        case "heading":
            return {"type": "heading", "attrs": {"level": 3}, "content": _inline(block)}
        case "bullet":
            item = {"type": "listItem", "content": [{"type": "paragraph", "content": _inline(block)}]}
            return {"type": "bulletList", "content": [item]}
        case "code":
            text = visible(block.spans[0].text)
            return {"type": "codeBlock", "attrs": {}, "content": [{"type": "text", "text": text}] if text else []}
        case _:
            return {"type": "paragraph", "content": _inline(block)}


def _inline(block: TextBlock) -> list[Node]:
    """Convert the spans of a block to inline ADF nodes, skipping empty ones."""
    return [node for span in block.spans if (node := _span(span)) is not None]


def _span(span: TextSpan) -> Node | None:
    """Convert a span to an ADF text or mention node. Return None if it is empty."""
    if span.mention:
        return {"type": "mention", "attrs": {"id": span.mention, "text": f"@{visible(span.text)}"}}
    text = visible(span.text).replace("\n", " ")
    if not text:
        return None
    marks: list[Node] = [{"type": "code"}] if span.code else [{"type": "strong"}] if span.strong else []
    if span.url:
        marks.append({"type": "link", "attrs": {"href": span.url}})
    return {"type": "text", "text": text, **({"marks": marks} if marks else {})}


def _pieces(node: object, depth: int) -> Iterator[str]:
    """Yield the text fragments and line breaks of an ADF node, recursively."""
    if not isinstance(node, dict) or depth > _DEEPEST:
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
            for below in content if isinstance(content, list) else ():
                yield from _pieces(below, depth + 1)
            if kind in ("paragraph", "heading", "codeBlock"):
                yield "\n"
