"""Appending of entries to a YAML file's text, which keeps existing comments, order and formatting byte for byte.

New entries follow the style of their neighbours: indented, or in brackets. ValueError is raised if the result would not parse
as the old content plus the new entries.
"""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.scenario.brackets import Brackets
from meshkit_chaos.scenario.yaml_positions import Node, compose

_PLAIN: Final = re.compile(r"[A-Za-z_/][A-Za-z0-9_ ()./=<>+*-]*(?<! )")
_SAYS_OTHERWISE: Final = re.compile(r"(?i)null|true|false|yes|no|on|off|~")
_DASH: Final = re.compile(r"^(\s*)-(\s|$)")
_END: Final = re.compile(r"^(\.\.\.|---)\s*$")


def quoted(text: str) -> str:
    """Format a string as a YAML scalar, in single quotes if it could otherwise be misread."""
    if _PLAIN.fullmatch(text) and not _SAYS_OTHERWISE.fullmatch(text):
        return text
    return "'" + text.replace("'", "''") + "'"


def appended(text: str, key: str, block: str) -> str:
    """Return the YAML text with ``block`` appended to the list or mapping under a top-level key.

    ``block`` must be unindented. Raises ValueError if it cannot be added safely.
    """
    mark, bare = ("\ufeff", text[1:]) if text.startswith("\ufeff") else ("", text)
    root = _root(bare)
    node = root.child(key)
    if (node is None or node.data is None) and Brackets.of(bare) is None:
        after = _as_first_entry(bare, root, key, block)
        _refuse_other(bare, after, key, block)
        return mark + after
    if node is None or not isinstance(node.data, dict | list):
        raise ValueError(f"the file has no {key!r} to add to")
    brackets = Brackets.of(bare, key)
    if brackets is None:
        after = _on_lines(bare, root, key, block)
    elif brackets.last is None and Brackets.of(bare) is None and "\n" not in brackets.text:
        after = _instead_of_nothing(bare, root, key, brackets, block)
    else:
        after = brackets.with_more(_root(block).data)
    _refuse_other(bare, after, key, block)
    return mark + after


def _refuse_other(before: str, after: str, key: str, block: str) -> None:
    """Raise ValueError unless ``after`` parses as ``before`` plus the block.

    An anchor on the list, or a block scalar that keeps blank lines, could make one addition change a second value.
    """
    wanted, added = dict(_root(before).data), _root(block).data
    wanted[key] = [*(wanted.get(key) or ()), *added] if isinstance(added, list) else {**(wanted.get(key) or {}), **added}
    found = compose(after.encode(), path="").root
    if found is None or found.data != wanted:
        raise ValueError(f"{key!r} is written in a way that cannot be extended automatically")


def _as_first_entry(text: str, root: Node, key: str, block: str) -> str:
    """Put the block below a key that has no value, or add the key at the end of the file."""
    lines, keys = text.splitlines(), root.keys or {}
    indent = " " * (root.column - 1)
    items = [f"{indent}  {line}" if line else line for line in block.strip("\n").splitlines()]
    if key in keys:
        return _joined(lines, keys[key][0], items, text)
    return _joined(lines, _document_end(lines, after=root.line), ["", f"{indent}{key}:", *items], text)


def _on_lines(text: str, root: Node, key: str, block: str) -> str:
    """Return the YAML text with ``block`` appended to the indented list or mapping under ``key``."""
    node = root.child(key)
    assert node is not None
    lines = text.splitlines()
    indent = _indent(node, lines, key)
    end = _end_of(root, key, lines)
    return _joined(lines, end, [indent + line if line else line for line in block.splitlines()], text)


def _instead_of_nothing(text: str, root: Node, key: str, brackets: Brackets, block: str) -> str:
    """Replace ``key: []`` with the block on its own lines, and keep any trailing comment."""
    assert root.keys is not None
    line, column = root.keys[key]
    indent = " " * (column + 1)
    lines = (text[: brackets.start].rstrip(" \t") + text[brackets.end :]).splitlines()
    return _joined(lines, line, [indent + one if one else one for one in block.strip("\n").splitlines()], text)


def keys_at(text: str, *path: str) -> tuple[str, ...]:
    """Return the keys of the mapping at a path in YAML text, or an empty tuple if there is no mapping."""
    node: Node | None = _root(text)
    for part in path:
        node = node.child(part) if node is not None else None
    return tuple(node.keys or ()) if node is not None else ()


def spaced(text: str, key: str) -> bool:
    """Return whether a blank line separates the items of the list under ``key``. True for fewer than two items."""
    node = _root(text).child(key)
    items = node.children if node is not None and isinstance(node.children, list) else []
    lines = text.splitlines()
    return len(items) < 2 or any(not line.strip() for line in lines[items[0].line : items[1].line])


def _root(text: str) -> Node:
    """Parse YAML text that is known to be valid, and return its root node."""
    root = compose(text.encode(), path="").root
    assert root is not None, "the file was loaded before"
    return root


def _joined(lines: list[str], at: int, block: list[str], text: str) -> str:
    """Insert ``block`` into ``lines`` at ``index``, and join them with the line ending that ``text`` uses."""
    newline = "\r\n" if "\r\n" in text else "\n"
    return newline.join([*lines[:at], *block, *lines[at:]]) + newline


def _indent(node: Node, lines: list[str], key: str) -> str:
    """Return the indentation of a collection's items. Raises ValueError if list items are not on separate lines."""
    if isinstance(node.children, dict):
        return lines[node.line - 1][: node.column - 1]
    found = _DASH.match(lines[node.line - 1])
    if found is None:
        raise ValueError(f"the items of {key!r} are not on separate lines (line {node.line})")
    return found[1]


def _end_of(root: Node, key: str, lines: list[str]) -> int:
    """Return the last line number of a top-level key's value, without blank lines and the next key's comments."""
    assert root.keys is not None
    starts = sorted(line for line, _ in root.keys.values())
    following = next((line for line in starts if line > root.keys[key][0]), None)
    end = following - 1 if following is not None else _document_end(lines, after=starts[-1])
    while end > 0 and (not lines[end - 1].strip() or (following is not None and lines[end - 1].startswith("#"))):
        end -= 1
    return end


def _document_end(lines: list[str], *, after: int) -> int:
    """Return the index of the first ``---`` or ``...`` line from ``after`` on, or else the number of lines."""
    return next((number for number, line in enumerate(lines) if number >= after and _END.match(line)), len(lines))
