"""A strict YAML parser that records the line and column (from 1) of every key and value.

It rejects features that make a file mean something other than it appears to: duplicate keys, tags, merge keys, non-string keys,
keys without a value, multiple documents, and unbounded alias expansion. It uses only PyYAML's parser events, so it never
constructs arbitrary objects.
"""

from collections.abc import Callable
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

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.scenario.yaml.scalars import AccidentalComments, UnusableNumberError, double_quote, resolve_scalar
from meshkit_chaos.scenario.yaml.syntax_errors import Loader, decode_yaml_text, diagnose_space_in_key, syntax_problem

MAX_DEPTH: Final = 50
MAX_NODES: Final = 200_000
MAX_ALIASED_NODES: Final = 10_000
MAX_PROBLEMS: Final = 100
_NUL_HINT: Final = "for a binary protocol, set `binary: true` in the `tcp` check, and write '\\x00' in single quotes"


class YamlNode(Struct, frozen=True, gc=False):
    """A parsed YAML value with its line and column.

    Mappings and lists have ``children``, and mappings have the positions of their ``keys``. ``written`` is the user's spelling
    of a number or boolean, such as ``1.10``.
    """

    data: Any
    line: int
    column: int
    children: dict[str, YamlNode] | list[YamlNode] | None = None
    keys: dict[str, tuple[int, int]] | None = None
    size: int = 1
    height: int = 0
    written: str = ""

    def child(self, part: str | int) -> YamlNode | None:
        """Return the node under a key or at a list index, or None if there is none."""
        if isinstance(self.children, dict):
            return self.children.get(part) if isinstance(part, str) else None
        if isinstance(self.children, list) and isinstance(part, int) and 0 <= part < len(self.children):
            return self.children[part]
        return None


class ParsedYaml(Struct, frozen=True):
    """The root node and problems of a YAML file. If ``root`` is None, there is at least one problem."""

    root: YamlNode | None
    problems: tuple[Problem, ...]


def parse_yaml(data: bytes, *, path: str, dialect: Callable[..., TreeBuilder] | None = None) -> ParsedYaml:
    """Parse one YAML file into nodes with positions, in linear time and with limits on depth, nodes and size."""
    return _parse_yaml_cached(data, path, dialect)  # cached, because detecting a file's kind also parses it


@lru_cache(maxsize=2)
def _parse_yaml_cached(data: bytes, path: str, dialect: Callable[..., TreeBuilder] | None) -> ParsedYaml:
    """Decode and parse a YAML file, and turn syntax errors into problems."""
    text = decode_yaml_text(data, path=path)
    if isinstance(text, Problem):
        return ParsedYaml(None, (text,))
    builder = (dialect or TreeBuilder)(path=path, comments=AccidentalComments(text))
    try:
        root = builder.build_tree(Loader(text))
    except yaml.YAMLError as error:
        return ParsedYaml(None, (*builder.problems, syntax_problem(error, text=text, path=path)))
    except _ParseAbortedError:
        root = None
    return ParsedYaml(root, (*builder.problems, *builder.warnings))


class _ParseAbortedError(Exception):
    """Raised to stop parsing when continuing is pointless. The recorded problems give the reason."""


_REJECTED_KEY: Final = ("", -1, -1)
"""A placeholder for a rejected key, whose value is then discarded."""


class _OpenCollection(Struct, gc=False):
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
class TreeBuilder:
    """A builder that turns YAML parser events into a tree of nodes with positions, and collects problems on the way."""

    path: str
    comments: AccidentalComments = field(default_factory=lambda: AccidentalComments(""))
    problems: list[Problem] = field(default_factory=list)
    warnings: list[Problem] = field(default_factory=list)
    stack: list[_OpenCollection] = field(default_factory=list)
    anchors: dict[str, YamlNode | None] = field(default_factory=dict)
    root: YamlNode | None = None
    node_count: int = 0
    aliased_count: int = 0

    def build_tree(self, loader: Any) -> YamlNode | None:
        """Consume all events of a YAML loader, and return the root node, or None if the file is empty."""
        documents = 0
        next_event = loader.get_event
        while True:
            event: Any = next_event()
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
                    self.abort(event, "MC003", "a second YAML document starts here", "put each document in its own file")
            elif kind is StreamEndEvent:
                if self.root is None:
                    self.report(1, 1, "MC001", "the file is empty")
                return self.root

    def scalar(self, event: Any) -> None:
        """Handle a YAML scalar event, as either a mapping key or a value."""
        line, column = event.start_mark.line + 1, event.start_mark.column + 1
        if self.stack and self.stack[-1].mapping and self.stack[-1].key is None:
            self.stack[-1].key = self.key(event, line, column)
            return
        self.count_node(event)
        self.reject_tag(event)
        data: Any = event.value
        if not event.style:
            try:
                data = resolve_scalar(data)
            except UnusableNumberError as error:
                hint = f'if you mean a string, quote it: "{data}"' if len(data) <= 100 else "if you mean a string, quote it"
                self.report(line, column, "MC006", str(error), hint)
            if data is None:
                line, column = self.report_missing_value(line, column, comment=self.comments.behind(event.end_mark.index))
            elif type(data) is str and (cut := self.comments.behind(event.end_mark.index)):
                self.warn_of_accidental_comment(event, cut)
        elif "\0" in data:
            self.report(line, column, "MC005", "the string contains a NUL character", _NUL_HINT)
        node = YamlNode(data, line, column, written="" if type(data) is str else event.value)
        if event.anchor:
            self.anchors[event.anchor] = node
        self.add_node(node)

    def key(self, event: Any, line: int, column: int) -> tuple[str, int, int]:
        """Register a mapping key and return it with its position. Merge keys and duplicates are reported instead."""
        self.reject_tag(event)
        name: str = event.value
        keys = self.stack[-1].keys
        assert keys is not None
        if name == "<<" and not event.style:
            self.report(
                line, column, "MC003", "merge keys (<<) are not supported", "write the keys out, or put them under `defaults:`"
            )
            return _REJECTED_KEY
        if not name.isascii() and not event.style and (space := diagnose_space_in_key(name)):
            self.problems = [problem for problem in self.problems if problem.rule != "MC007"]  # caused by the lost indentation
            self.abort(event, "MC005", *space)
        if name in keys:
            first = f"{keys[name][0]}:{keys[name][1]}"
            self.report(line, column, "MC002", f"the key {name!r} appears twice; first at {first}", "use only one of them")
            return _REJECTED_KEY
        keys[name] = (line, column)
        if event.anchor:
            self.anchors[event.anchor] = YamlNode(name, line, column)
        return name, line, column

    def warn_of_accidental_comment(self, event: Any, comment: str) -> None:
        """Warn that a ``#`` cut off an unquoted YAML string, because it started the ``comment``."""
        if len(self.warnings) >= MAX_PROBLEMS:
            return
        mark, whole = event.start_mark, self.comments.quoted_with_comment(event.start_mark.index, event.end_mark.index)
        message = f"the string ends before {comment}, because an unquoted # starts a comment"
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

    def report_missing_value(self, line: int, column: int, *, comment: str) -> tuple[int, int]:
        """Report a key or list item without a value, and return the position of the report.

        The problem points at the key, because the value is only white space or an accidental comment.
        """
        key = self.stack[-1].key if self.stack else None
        if key is _REJECTED_KEY or not self.stack:
            return line, column
        if key is None:
            hint = (
                f"write - {double_quote(comment)}; without quotes it is a comment"
                if comment
                else "remove the item, or write its value"
            )
            self.report(line, column, "MC007", "a list item without a value", hint)
            return line, column
        hint = (
            f"write {key[0]}: {double_quote(comment)}; without quotes it is a comment"
            if comment
            else "remove the key, or write its value"
        )
        self.report(key[1], key[2], "MC007", f"{key[0]!r} has no value", hint)
        return key[1], key[2]

    def open(self, event: Any) -> None:
        """Handle the event that starts a YAML mapping or list."""
        self.count_node(event)
        self.reject_tag(event)
        line, column = event.start_mark.line + 1, event.start_mark.column + 1
        if len(self.stack) >= MAX_DEPTH:
            self.abort(event, "MC004", f"nested more than {MAX_DEPTH} levels deep")
        mapping = type(event) is MappingStartEvent
        data: Any = {} if mapping else []
        children: Any = {} if mapping else []
        frame = _OpenCollection(mapping, line, column, event.anchor, data, children, {} if mapping else None)
        if event.anchor:
            self.anchors[event.anchor] = None
        self.stack.append(frame)

    def close(self) -> None:
        """Finish the innermost open mapping or list, and add it to its parent."""
        frame = self.stack.pop()
        node = YamlNode(frame.data, frame.line, frame.column, frame.children, frame.keys, frame.size, frame.height + 1)
        if frame.anchor:
            self.anchors[frame.anchor] = node
        self.add_node(node)

    def alias(self, event: Any) -> None:
        """Resolve a YAML alias to its anchor's node, and enforce the limits on alias expansion."""
        self.count_node(event)
        line, column, name = event.start_mark.line + 1, event.start_mark.column + 1, event.anchor
        target = self.anchors.get(name)
        if target is None:
            inside = name in self.anchors
            message = (
                f"*{name} is inside &{name} itself" if inside else f"the YAML alias *{name} has no anchor &{name} before it"
            )
            self.report(line, column, "MC003", message, "" if inside else f'if you mean a string, quote it: "*{name}"')
            target = YamlNode(0, line, column)
        self.aliased_count += target.size
        if self.aliased_count > MAX_ALIASED_NODES or len(self.stack) + target.height > MAX_DEPTH:
            what = (
                f"more than {MAX_ALIASED_NODES:,} values"
                if self.aliased_count > MAX_ALIASED_NODES
                else f"more than {MAX_DEPTH} levels"
            )
            self.abort(event, "MC004", f"aliases expand to {what} here")
        if self.stack and self.stack[-1].mapping and self.stack[-1].key is None:
            target = YamlNode(0, line, column)  # report an alias used as a key here, not at its anchor
        self.add_node(target)

    def add_node(self, node: YamlNode) -> None:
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
            self.report(node.line, node.column, "MC003", "a key must be a string, not a mapping, a list or an alias")
            frame.key = _REJECTED_KEY
        else:
            if frame.key is not _REJECTED_KEY:
                frame.data[frame.key[0]] = node.data
                frame.children[frame.key[0]] = node
            frame.key = None

    def reject_tag(self, event: Any) -> None:
        """Report a problem if a YAML parser event has a tag such as ``!!str``, because tags are not supported."""
        if event.tag is not None:
            mark = event.start_mark
            hint = 'quote the string: "!= 1"' if str(event.tag).endswith(("!=", "!")) else "remove the tag"
            self.report(mark.line + 1, mark.column + 1, "MC003", f"YAML tags such as {event.tag!r} are not supported", hint)

    def count_node(self, event: Any) -> None:
        """Count one node, and abort parsing if the file has too many."""
        self.node_count += 1
        if self.node_count > MAX_NODES:
            self.abort(event, "MC004", f"more than {MAX_NODES:,} values up to here", "split the file")

    def report(self, line: int, column: int, rule: str, message: str, hint: str = "") -> None:
        """Record a problem at a position in the YAML file, and abort parsing if there are too many."""
        self.problems.append(Problem(path=self.path, line=line, column=column, rule=rule, message=message, hint=hint))
        if len(self.problems) >= MAX_PROBLEMS:
            raise _ParseAbortedError

    def abort(self, event: Any, rule: str, message: str, hint: str = "") -> None:
        """Record a problem at the event's position, and abort parsing."""
        mark = event.start_mark
        self.report(mark.line + 1, mark.column + 1, rule, message, hint)
        raise _ParseAbortedError
