"""A strict YAML parser that records the line and column (from 1) of every key and value.

It rejects features that make a file mean something other than it appears to: duplicate keys, tags, merge keys, non-string keys,
keys without a value, multiple documents, and unbounded alias expansion. It uses only PyYAML's parser events, so it never
constructs arbitrary objects.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Final

import yaml
from msgspec import Struct
from yaml.events import (
    AliasEvent,
    DocumentStartEvent,
    MappingEndEvent,
    MappingStartEvent,
    ScalarEvent,
    SequenceEndEvent,
    SequenceStartEvent,
    StreamEndEvent,
)

from meshkit_chaos.errors import Problem
from meshkit_chaos.scenario.yaml_comments import Cuts, quoted
from meshkit_chaos.scenario.yaml_scalars import UnusableNumberError, core_value
from meshkit_chaos.scenario.yaml_syntax import Loader, space_in_key, syntax_problem
from meshkit_chaos.scenario.yaml_text import readable_text

DEEPEST: Final = 50
MOST_NODES: Final = 200_000
MOST_BY_ALIAS: Final = 10_000
MOST_PROBLEMS: Final = 100
_ZERO_BYTE: Final = "for a binary protocol, set `binary: true` in the `tcp` check, and write '\\x00' in single quotes"


class Node(Struct, frozen=True, gc=False):
    """A parsed YAML value with its line and column.

    Mappings and lists have ``children``, and mappings have the positions of their ``keys``. ``written`` is the user's spelling
    of a number or boolean, such as ``1.10``.
    """

    data: Any
    line: int
    column: int
    children: dict[str, Node] | list[Node] | None = None
    keys: dict[str, tuple[int, int]] | None = None
    size: int = 1
    height: int = 0
    written: str = ""

    def child(self, part: str | int) -> Node | None:
        """Return the node under a key or at a list index, or None if there is none."""
        if isinstance(self.children, dict):
            return self.children.get(part) if isinstance(part, str) else None
        if isinstance(self.children, list) and isinstance(part, int) and 0 <= part < len(self.children):
            return self.children[part]
        return None


class Composed(Struct, frozen=True):
    """The root node and problems of a YAML file. If ``root`` is None, there is at least one problem."""

    root: Node | None
    problems: tuple[Problem, ...]


def compose(data: bytes, *, path: str) -> Composed:
    """Parse one YAML file into nodes with positions, in linear time and with limits on depth, nodes and size."""
    return _composed(data, path)  # cached, because detecting a file's kind also parses it


@lru_cache(maxsize=2)
def _composed(data: bytes, path: str) -> Composed:
    """Decode and parse a YAML file, and turn syntax errors into problems."""
    text = readable_text(data, path=path)
    if isinstance(text, Problem):
        return Composed(None, (text,))
    composer = _Composer(path=path, cuts=Cuts(text))
    try:
        root = composer.document(Loader(text))
    except yaml.YAMLError as error:
        return Composed(None, (*composer.problems, syntax_problem(error, text=text, path=path)))
    except _GivenUpError:
        root = None
    return Composed(root, (*composer.problems, *composer.warnings))


class _GivenUpError(Exception):
    """Raised to stop parsing when continuing is pointless. The recorded problems give the reason."""


_NO_KEY: Final = ("", -1, -1)
"""A placeholder for a rejected key, whose value is then discarded."""


class _Open(Struct, gc=False):
    """A YAML mapping or list that is still being parsed. ``key`` is a mapping key that awaits its value."""

    mapping: bool
    line: int
    column: int
    anchor: str | None
    data: Any
    children: Any
    keys: dict[str, tuple[int, int]] | None
    key: tuple[str, int, int] | None = None
    size: int = 1
    height: int = 0


@dataclass(slots=True)
class _Composer:
    path: str
    cuts: Cuts = field(default_factory=lambda: Cuts(""))
    problems: list[Problem] = field(default_factory=list)
    warnings: list[Problem] = field(default_factory=list)
    stack: list[_Open] = field(default_factory=list)
    anchors: dict[str, Node | None] = field(default_factory=dict)
    root: Node | None = None
    nodes: int = 0
    by_alias: int = 0

    def document(self, loader: Any) -> Node | None:
        """Consume all events of a YAML loader, and return the root node, or None if the file is empty."""
        documents = 0
        following = loader.get_event
        while True:
            event: Any = following()
            kind = type(event)
            if kind is ScalarEvent:
                self.scalar(event)
            elif kind is MappingStartEvent or kind is SequenceStartEvent:
                self.open(event)
            elif kind is MappingEndEvent or kind is SequenceEndEvent:
                self.close()
            elif kind is AliasEvent:
                self.alias(event)
            elif kind is DocumentStartEvent:
                documents += 1
                if documents > 1:
                    self.give_up(event, "MC003", "a second YAML document starts here", "put each document in its own file")
            elif kind is StreamEndEvent:
                if self.root is None:
                    self.say(1, 1, "MC001", "the file is empty")
                return self.root

    def scalar(self, event: Any) -> None:
        """Handle a YAML scalar event, as either a mapping key or a value."""
        line, column = event.start_mark.line + 1, event.start_mark.column + 1
        if self.stack and self.stack[-1].mapping and self.stack[-1].key is None:
            self.stack[-1].key = self.key(event, line, column)
            return
        self.count(event)
        self.refuse_tag(event)
        data: Any = event.value
        if not event.style:
            try:
                data = core_value(data)
            except UnusableNumberError as error:
                hint = f'if you mean a string, quote it: "{data}"' if len(data) <= 100 else "if you mean a string, quote it"
                self.say(line, column, "MC006", str(error), hint)
            if data is None:
                line, column = self.without_value(line, column, cut=self.cuts.behind(event.end_mark.index))
            elif type(data) is str and (cut := self.cuts.behind(event.end_mark.index)):
                self.warn_of_cut(event, cut)
        elif "\0" in data:
            self.say(line, column, "MC005", "the string contains a NUL character", _ZERO_BYTE)
        node = Node(data, line, column, written="" if type(data) is str else event.value)
        if event.anchor:
            self.anchors[event.anchor] = node
        self.add(node)

    def key(self, event: Any, line: int, column: int) -> tuple[str, int, int]:
        """Register a mapping key and return it with its position. Merge keys and duplicates are reported instead."""
        self.refuse_tag(event)
        name: str = event.value
        keys = self.stack[-1].keys
        assert keys is not None
        if name == "<<" and not event.style:
            self.say(
                line, column, "MC003", "merge keys (<<) are not supported", "write the keys out, or put them under `defaults:`"
            )
            return _NO_KEY
        if not name.isascii() and not event.style and (space := space_in_key(name)):
            self.problems = [one for one in self.problems if one.rule != "MC007"]  # caused by the lost indentation
            self.give_up(event, "MC005", *space)
        if name in keys:
            first = f"{keys[name][0]}:{keys[name][1]}"
            self.say(line, column, "MC002", f"the key {name!r} appears twice; first at {first}", "use only one of them")
            return _NO_KEY
        keys[name] = (line, column)
        if event.anchor:
            self.anchors[event.anchor] = Node(name, line, column)
        return name, line, column

    def warn_of_cut(self, event: Any, cut: str) -> None:
        """Warn that a ``#`` cut off an unquoted string."""
        if len(self.warnings) >= MOST_PROBLEMS:
            return
        mark, whole = event.start_mark, self.cuts.quoted(event.start_mark.index, event.end_mark.index)
        message = f"the string ends before {cut}, because an unquoted # starts a comment"
        hint = f"write {whole or 'the string in quotes'}, or add a space after the #"
        found = Problem(
            path=self.path,
            line=mark.line + 1,
            column=mark.column + 1,
            rule="MC008",
            message=message,
            hint=hint,
            severity="warning",
        )
        self.warnings.append(found)

    def without_value(self, line: int, column: int, *, cut: str) -> tuple[int, int]:
        """Report a key or list item without a value, and return the position of the report.

        The problem points at the key, because the value is only white space or an accidental comment.
        """
        key = self.stack[-1].key if self.stack else None
        if key is _NO_KEY or not self.stack:
            return line, column
        if key is None:
            hint = f"write - {quoted(cut)}; without quotes it is a comment" if cut else "remove the item, or write its value"
            self.say(line, column, "MC007", "a list item without a value", hint)
            return line, column
        hint = f"write {key[0]}: {quoted(cut)}; without quotes it is a comment" if cut else "remove the key, or write its value"
        self.say(key[1], key[2], "MC007", f"{key[0]!r} has no value", hint)
        return key[1], key[2]

    def open(self, event: Any) -> None:
        """Handle the event that starts a YAML mapping or list."""
        self.count(event)
        self.refuse_tag(event)
        line, column = event.start_mark.line + 1, event.start_mark.column + 1
        if len(self.stack) >= DEEPEST:
            self.give_up(event, "MC004", f"nested more than {DEEPEST} levels deep")
        mapping = type(event) is MappingStartEvent
        data: Any = {} if mapping else []
        children: Any = {} if mapping else []
        frame = _Open(mapping, line, column, event.anchor, data, children, {} if mapping else None)
        if event.anchor:
            self.anchors[event.anchor] = None
        self.stack.append(frame)

    def close(self) -> None:
        """Finish the innermost open mapping or list, and add it to its parent."""
        frame = self.stack.pop()
        node = Node(frame.data, frame.line, frame.column, frame.children, frame.keys, frame.size, frame.height + 1)
        if frame.anchor:
            self.anchors[frame.anchor] = node
        self.add(node)

    def alias(self, event: Any) -> None:
        """Resolve a YAML alias to its anchor's node, and enforce the limits on alias expansion."""
        self.count(event)
        line, column, name = event.start_mark.line + 1, event.start_mark.column + 1, event.anchor
        target = self.anchors.get(name)
        if target is None:
            inside = name in self.anchors
            message = (
                f"*{name} is inside &{name} itself" if inside else f"the YAML alias *{name} has no anchor &{name} before it"
            )
            self.say(line, column, "MC003", message, "" if inside else f'if you mean a string, quote it: "*{name}"')
            target = Node(0, line, column)
        self.by_alias += target.size
        if self.by_alias > MOST_BY_ALIAS or len(self.stack) + target.height > DEEPEST:
            what = f"more than {MOST_BY_ALIAS:,} values" if self.by_alias > MOST_BY_ALIAS else f"more than {DEEPEST} levels"
            self.give_up(event, "MC004", f"aliases expand to {what} here")
        if self.stack and self.stack[-1].mapping and self.stack[-1].key is None:
            target = Node(0, line, column)  # report an alias used as a key here, not at its anchor
        self.add(target)

    def add(self, node: Node) -> None:
        """Add a node to the innermost open mapping or list, or make it the root."""
        if not self.stack:
            self.root = node
            return
        frame = self.stack[-1]
        frame.size += node.size
        frame.height = max(frame.height, node.height)
        if not frame.mapping:
            frame.data.append(node.data)
            frame.children.append(node)
        elif frame.key is None:
            self.say(node.line, node.column, "MC003", "a key must be a string, not a mapping, a list or an alias")
            frame.key = _NO_KEY
        else:
            if frame.key is not _NO_KEY:
                frame.data[frame.key[0]] = node.data
                frame.children[frame.key[0]] = node
            frame.key = None

    def refuse_tag(self, event: Any) -> None:
        """Report a problem if the event has a YAML tag."""
        if event.tag is not None:
            mark = event.start_mark
            hint = 'quote the string: "!= 1"' if str(event.tag).endswith(("!=", "!")) else "remove the tag"
            self.say(mark.line + 1, mark.column + 1, "MC003", f"YAML tags such as {event.tag!r} are not supported", hint)

    def count(self, event: Any) -> None:
        """Count one node, and abort parsing if the file has too many."""
        self.nodes += 1
        if self.nodes > MOST_NODES:
            self.give_up(event, "MC004", f"more than {MOST_NODES:,} values up to here", "split the file")

    def say(self, line: int, column: int, rule: str, message: str, hint: str = "") -> None:
        """Record a problem, and abort parsing if there are too many."""
        self.problems.append(Problem(path=self.path, line=line, column=column, rule=rule, message=message, hint=hint))
        if len(self.problems) >= MOST_PROBLEMS:
            raise _GivenUpError

    def give_up(self, event: Any, rule: str, message: str, hint: str = "") -> None:
        """Record a problem at the event's position, and abort parsing."""
        mark = event.start_mark
        self.say(mark.line + 1, mark.column + 1, rule, message, hint)
        raise _GivenUpError
