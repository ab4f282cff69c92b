"""GitLab's YAML dialect: merge keys, ``!reference``, ``extends`` and the ``spec`` header. Included files are not read."""

from collections.abc import Iterator
from typing import Any, Final

from msgspec import structs
from yaml.events import DocumentStartEvent

from meshkit_chaos.ci.pipelines.platforms.model import list_items, scalar_or_list
from meshkit_chaos.scenario.yaml.parser import TreeBuilder, YamlNode

_REFERENCE: Final = "!reference"
_MERGE: Final = "<<"


class GitLabTreeBuilder(TreeBuilder):
    """A YAML tree builder that applies merge keys, and marks a list with the tag ``!reference`` in its ``written`` field."""

    def __init__(self, **fields: Any) -> None:
        super().__init__(**fields)
        self._references: set[tuple[int, int]] = set()

    def reject_tag(self, event: Any) -> None:
        """Accept every tag, and remember where the references are."""
        if event.tag == _REFERENCE:
            self._references.add((event.start_mark.line + 1, event.start_mark.column + 1))

    def key(self, event: Any, line: int, column: int) -> tuple[str, int, int]:
        """Accept merge keys and repeated keys. The last value of a repeated key applies."""
        if event.value == _MERGE:
            return _MERGE, line, column
        (self.stack[-1].keys or {}).pop(event.value, None)
        return super().key(event, line, column)

    def add_node(self, node: YamlNode) -> None:
        """Add a node to the open collection, or merge its keys into that collection."""
        frame = self.stack[-1] if self.stack else None
        if frame is None or frame.key is None or frame.key[0] != _MERGE:
            is_reference = (node.line, node.column) in self._references
            super().add_node(structs.replace(node, written=_REFERENCE) if is_reference else node)
            return
        frame.key = None
        for source in reversed(list_items(node) or (node,)):
            for name, value in entries(source).items():
                frame.key = (name, value.line, value.column)
                super().add_node(value)

    def abort(self, event: Any, rule: str, message: str, hint: str = "") -> None:
        """Stop parsing, unless the reason is that a second document follows the ``spec`` header."""
        if not (isinstance(event, DocumentStartEvent) and "spec" in entries(self.root)):
            super().abort(event, rule, message, hint)


def entries(node: YamlNode | None) -> dict[str, YamlNode]:
    """Return the children of a YAML mapping, or nothing for any other node."""
    return node.children if node is not None and isinstance(node.children, dict) else {}


def ancestors(root: YamlNode, name: str) -> list[str]:
    """Return a job and all the jobs that it extends, in order of precedence."""
    found: dict[str, None] = {}
    waiting = [name]
    while waiting:
        if (one := waiting.pop()) not in found:
            found[one] = None
            waiting += scalar_or_list(entries(root.child(one)).get("extends"))
    return list(found)


def inherited_keys(root: YamlNode, name: str) -> dict[str, YamlNode]:
    """Return a job's keys with those that it gets through ``extends``. Nested mappings are replaced, not merged."""
    return {key: value for one in reversed(ancestors(root, name)) for key, value in entries(root.child(one)).items()}


def flatten(root: YamlNode, node: YamlNode | None) -> Iterator[YamlNode]:
    """Yield each item of nested lists once, following references. A reference into another file yields nothing."""
    waiting, seen = [node], set[int]()
    while waiting:
        one = waiting.pop()
        if one is None or id(one) in seen:
            continue
        seen.add(id(one))
        if one.written == _REFERENCE:
            name, *path = scalar_or_list(one) or ("",)
            target, keys = root.child(name), inherited_keys(root, name)
            for key in path:
                target = keys.get(key)
                keys = entries(target)
            waiting.append(target)
        elif isinstance(one.children, list):
            waiting += reversed(one.children)
        else:
            yield one
