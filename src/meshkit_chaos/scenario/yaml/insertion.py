"""Appending of entries to a YAML file's text, which keeps existing comments, order and formatting byte for byte.

New entries follow the style of their neighbours: indented, or in brackets. ValueError is raised if the result would not parse
as the old content plus the new entries.
"""

import json
import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import yaml
from yaml.events import Event, MappingEndEvent, MappingStartEvent, SequenceEndEvent, SequenceStartEvent

from meshkit_chaos.scenario.yaml.parser import YamlNode, parse_yaml

_START_EVENTS: Final = (MappingStartEvent, SequenceStartEvent)
_END_EVENTS: Final = (MappingEndEvent, SequenceEndEvent)
_Loader: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class FlowCollection(NamedTuple):
    """The position of a YAML list or mapping that is written in flow style, with brackets.

    Positions are character offsets into ``whole``. ``last`` is the start and end of the last item, or None if there are no
    items.
    """

    whole: str
    start: int
    end: int
    last: tuple[int, int] | None

    @classmethod
    def find(cls, text: str, key: str | None = None) -> FlowCollection | None:
        """Locate the value of a top-level key, or the whole document. Return None if it is not in flow style."""
        events: Iterator[Any] = iter(yaml.parse(text, Loader=_Loader))
        first = next(event for event in events if type(event) in _START_EVENTS)
        while key is not None:
            name, first = next(events), next(events)
            if name.value == key:
                break
            _skip_to_end_event(first, events)
        if type(first) not in _START_EVENTS or text[first.start_mark.index] not in "[{":
            return None
        last = None
        for item_start in events:
            if type(item_start) in _END_EVENTS:
                return cls(text, first.start_mark.index, item_start.end_mark.index, last)
            item_end = _skip_to_end_event(item_start if text[first.start_mark.index] == "[" else next(events), events)
            last = (item_start.start_mark.index, item_end.end_mark.index)
        return None

    @property
    def text(self) -> str:
        """The source text of the collection, including its brackets."""
        return self.whole[self.start : self.end]

    def with_items(self, added: Any) -> str:
        """Return the whole YAML text with the items ``added`` appended to this bracketed list or mapping.

        Each new item gets its own line if the last existing item has one.
        """
        items = (
            [json.dumps(item, ensure_ascii=False) for item in added] if isinstance(added, list) else _format_json_pairs(added)
        )
        if self.last is None:
            return self.whole[: self.start + 1] + ", ".join(items) + self.whole[self.start + 1 :]
        start, end = self.last
        before = self.whole[:start]
        own_line = before[len(before.rstrip(" \t")) - 1 :]
        separator = ("\r" if "\r\n" in self.whole else "") + own_line if own_line.startswith("\n") else " "
        return self.whole[:end] + "".join(f",{separator}{item}" for item in items) + self.whole[end:]


def _format_json_pairs(mapping: dict[str, Any]) -> list[str]:
    return [
        f"{json.dumps(name, ensure_ascii=False)}: {json.dumps(value, ensure_ascii=False)}" for name, value in mapping.items()
    ]


def _skip_to_end_event(start: Event, events: Iterator[Any]) -> Any:
    """Consume parser events up to the end of the YAML node that begins with ``start``, and return the last event."""
    depth, event = int(type(start) in _START_EVENTS), start
    while depth:
        event = next(events)
        depth += (type(event) in _START_EVENTS) - (type(event) in _END_EVENTS)
    return event


_PLAIN_SCALAR: Final = re.compile(r"[A-Za-z_/][A-Za-z0-9_ ()./=<>+*-]*(?<! )")
_YAML_KEYWORD: Final = re.compile(r"(?i)null|true|false|yes|no|on|off|~")
_LIST_DASH: Final = re.compile(r"^(\s*)-(\s|$)")
_DOCUMENT_MARKER: Final = re.compile(r"^(\.\.\.|---)\s*$")


def quote_if_needed(text: str) -> str:
    """Format a string as a YAML scalar, in single quotes if it could otherwise be misread."""
    if _PLAIN_SCALAR.fullmatch(text) and not _YAML_KEYWORD.fullmatch(text):
        return text
    return "'" + text.replace("'", "''") + "'"


def append_under_key(text: str, key: str, block: str) -> str:
    """Return the YAML text with ``block`` appended to the list or mapping under a top-level key.

    ``block`` must be unindented. Raises ValueError if it cannot be added safely.
    """
    bom, before = ("\ufeff", text[1:]) if text.startswith("\ufeff") else ("", text)
    root = _parse_root(before)
    node = root.child(key)
    if (node is None or node.data is None) and FlowCollection.find(before) is None:
        after = _insert_first_entry(before, root, key, block)
        _verify_only_appended(before, after, key, block)
        return bom + after
    if node is None or not isinstance(node.data, dict | list):
        raise ValueError(f"the file has no {key!r} to add to")
    brackets = FlowCollection.find(before, key)
    if brackets is None:
        after = _append_block_style(before, root, key, block)
    elif brackets.last is None and FlowCollection.find(before) is None and "\n" not in brackets.text:
        after = _replace_empty_brackets(before, root, key, brackets, block)
    else:
        after = brackets.with_items(_parse_root(block).data)
    _verify_only_appended(before, after, key, block)
    return bom + after


def _verify_only_appended(before: str, after: str, key: str, block: str) -> None:
    """Raise ValueError unless the YAML text ``after`` parses as ``before`` with ``block`` appended under ``key``.

    An anchor on the list, or a block scalar that keeps blank lines, could make one addition change a second value.
    """
    expected, added = dict(_parse_root(before).data), _parse_root(block).data
    expected[key] = [*(expected.get(key) or ()), *added] if isinstance(added, list) else {**(expected.get(key) or {}), **added}
    found = parse_yaml(after.encode(), path="").root
    if found is None or found.data != expected:
        raise ValueError(f"{key!r} is written in a way that cannot be extended automatically")


def _insert_first_entry(text: str, root: YamlNode, key: str, block: str) -> str:
    """Return YAML text with ``block`` inserted under a top-level key that has no value yet.

    A missing key is added at the end of the file.
    """
    lines, keys = text.splitlines(), root.keys or {}
    indent = " " * (root.column - 1)
    items = [f"{indent}  {line}" if line else line for line in block.strip("\n").splitlines()]
    if key in keys:
        return _insert_lines(lines, keys[key][0], items, text)
    return _insert_lines(lines, _document_end(lines, after=root.line), ["", f"{indent}{key}:", *items], text)


def _append_block_style(text: str, root: YamlNode, key: str, block: str) -> str:
    node = root.child(key)
    assert node is not None
    lines = text.splitlines()
    indent = _item_indent(node, lines, key)
    end = _last_line_of_value(root, key, lines)
    return _insert_lines(lines, end, [indent + line if line else line for line in block.splitlines()], text)


def _replace_empty_brackets(text: str, root: YamlNode, key: str, empty: FlowCollection, block: str) -> str:
    """Return YAML text with the empty brackets of ``key: []`` replaced by ``block``, keeping any trailing comment."""
    assert root.keys is not None
    line, column = root.keys[key]
    indent = " " * (column + 1)
    lines = (text[: empty.start].rstrip(" \t") + text[empty.end :]).splitlines()
    return _insert_lines(lines, line, [indent + item if item else item for item in block.strip("\n").splitlines()], text)


def keys_at(text: str, *path: str) -> tuple[str, ...]:
    """Return the keys of the mapping at a path in YAML text, or an empty tuple if there is no mapping."""
    node: YamlNode | None = _parse_root(text)
    for part in path:
        node = node.child(part) if node is not None else None
    return tuple(node.keys or ()) if node is not None else ()


def has_spaced_items(text: str, key: str) -> bool:
    """Return whether a blank line separates the items of the list under ``key``. True for fewer than two items."""
    node = _parse_root(text).child(key)
    items = node.children if node is not None and isinstance(node.children, list) else []
    lines = text.splitlines()
    return len(items) < 2 or any(not line.strip() for line in lines[items[0].line : items[1].line])


def _parse_root(text: str) -> YamlNode:
    """Parse YAML text that is known to be valid, and return its root node."""
    root = parse_yaml(text.encode(), path="").root
    assert root is not None, "the file was loaded before"
    return root


def _insert_lines(lines: list[str], index: int, block: list[str], text: str) -> str:
    """Insert ``block`` into ``lines`` at ``index``, and join them with the line ending that ``text`` uses."""
    newline = "\r\n" if "\r\n" in text else "\n"
    return newline.join([*lines[:index], *block, *lines[index:]]) + newline


def _item_indent(node: YamlNode, lines: list[str], key: str) -> str:
    """Return the indentation of a collection's items. Raises ValueError if list items are not on separate lines."""
    if isinstance(node.children, dict):
        return lines[node.line - 1][: node.column - 1]
    found = _LIST_DASH.match(lines[node.line - 1])
    if found is None:
        raise ValueError(f"the items of {key!r} are not on separate lines (line {node.line})")
    return found[1]


def _last_line_of_value(root: YamlNode, key: str, lines: list[str]) -> int:
    """Return the last line number of a top-level key's value, without blank lines and the next key's comments."""
    assert root.keys is not None
    starts = sorted(line for line, _ in root.keys.values())
    following = next((line for line in starts if line > root.keys[key][0]), None)
    end = following - 1 if following is not None else _document_end(lines, after=starts[-1])
    while end > 0 and (not lines[end - 1].strip() or (following is not None and lines[end - 1].startswith("#"))):
        end -= 1
    return end


def _document_end(lines: list[str], *, after: int) -> int:
    """Return the index of the line that ends a YAML document (``---`` or ``...``), or else the number of lines.

    The search starts at the line index ``after``.
    """
    return next((number for number, line in enumerate(lines) if number >= after and _DOCUMENT_MARKER.match(line)), len(lines))
