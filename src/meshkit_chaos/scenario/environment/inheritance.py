"""Resolution of ``extends``: an environment file and its base files are merged into one YAML tree.

Lines in the merged tree are numbered as if the files followed each other at fixed distances. Validation and lint rules
therefore see one ordinary file, and ``MergedEnvironment.locate`` maps their problems back.
"""

import hashlib
import posixpath
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Final

from msgspec import structs

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.scenario.yaml.field_types import describe_value
from meshkit_chaos.scenario.yaml.parser import ParsedYaml, YamlNode, parse_yaml
from meshkit_chaos.scenario.yaml.problems import Location, ProblemCollector

BaseReader = Callable[[str], bytes | None]
"""A function that returns the content of the file at a path, or None if the file cannot be read."""
MAX_BASES: Final = 8
_LINES_PER_FILE: Final = 10**7  # more than a file within the size limit can have
_NOT_INHERITED: Final = ("version", "name", "class", "abstract", "extends", "remove")
"""With an inherited name or class, the results of two different systems would count for each other."""
_NAMED_LISTS: Final = ("clients", "dependencies")
_CHECK_TYPES: Final = frozenset({"http", "tcp", "command"})
_EXCLUDED_BY: Final[dict[tuple[str, str], Iterable[str]]] = {
    **{(section, check): _CHECK_TYPES for section in ("ready", "drain") for check in _CHECK_TYPES},
    ("compose", "project"): ("files", "profiles", "env_files", "variables", "shared", "host_ports"),
    ("compose", "files"): ("project",),
}
"""For a section and one of its keys, the inherited keys that cannot be combined with that key."""


@dataclass(frozen=True, slots=True)
class MergedEnvironment:
    """The merged YAML tree, and the content of the environment file and of each base file, by path and in that order."""

    parsed: ParsedYaml
    sources: dict[str, bytes]

    @property
    def digest(self) -> str:
        """The SHA-256 of all the files. Without a base file, this is the digest of the file itself."""
        return hashlib.sha256(b"\0".join(self.sources.values())).hexdigest()

    def locate(self, problems: Iterable[Problem]) -> list[Problem]:
        """Return problems of the merged tree with the path and line of the file that each one is in."""
        paths = list(self.sources)
        return [
            replace(problem, path=paths[problem.line // _LINES_PER_FILE], line=problem.line % _LINES_PER_FILE)
            for problem in problems
        ]


def merge_with_bases(data: bytes, *, path: str, read_base: BaseReader) -> MergedEnvironment:
    """Parse an environment file, and merge it over the files that it extends. There is no tree if one of them is unusable."""
    sources = {path: data}
    return MergedEnvironment(_resolve(path, sources, read_base), sources)


def _resolve(path: str, sources: dict[str, bytes], read_base: BaseReader) -> ParsedYaml:
    """Return the merged tree of ``path``, which is the last of ``sources``. Its base files are added to ``sources``."""
    parsed, offset = parse_yaml(sources[path], path=path), (len(sources) - 1) * _LINES_PER_FILE
    problems = [replace(problem, line=problem.line + offset) for problem in parsed.problems]
    if parsed.root is None:
        return ParsedYaml(None, tuple(problems))
    root = _shift_lines(parsed.root, offset) if offset else parsed.root
    at = Location(ProblemCollector(path, root, problems), ())
    if (extends := root.child("extends")) is None:
        if root.child("remove") is not None:
            at.child("remove").report("MC145", "'remove' needs 'extends'", hint="add `extends: FILE`", of_key=True)
        return ParsedYaml(root, tuple(problems))
    base_path = _add_base(extends.data, sources, read_base, at=at.child("extends"))
    base = _resolve(base_path, sources, read_base) if base_path else ParsedYaml(None, ())
    merged = None
    if base.root is not None and _is_environment(base.root):
        inherited = _apply_removals(_without(base.root, _NOT_INHERITED), root.data.get("remove", []), at=at.child("remove"))
        merged = _merge(inherited, root)
    elif base.root is not None:
        message = f"{base_path} is not an environment file of version 1"
        at.child("extends").report("MC145", message, hint="a base file has `version: 1` and the keys of an environment file")
    return ParsedYaml(merged, (*problems, *base.problems))


def _is_environment(root: YamlNode) -> bool:
    return isinstance(root.data, dict) and root.data.get("version") == 1 and "scenarios" not in root.data


def _add_base(written: object, sources: dict[str, bytes], read_base: BaseReader, *, at: Location) -> str:
    """Read the file that ``extends`` names into ``sources`` and return its path, or report why not and return ""."""
    if not isinstance(written, str) or not written or not written.isprintable() or posixpath.isabs(written):
        message = f"expected the path of one file, relative to this file, got {describe_value(written)}"
        at.report("MC145", message, hint="for example, extends: base.yaml")
        return ""
    path = posixpath.normpath(posixpath.join(posixpath.dirname(at.findings.path), written))
    chain = " -> ".join((*sources, path))
    if path in map(posixpath.normpath, sources):
        at.report("MC145", f"the files extend each other in a cycle: {chain}", hint="remove `extends` from one of them")
    elif len(sources) > MAX_BASES:
        at.report("MC145", f"there are more than {MAX_BASES} base files: {chain}", hint="combine some of them")
    elif (data := read_base(path)) is None:
        at.report("MC145", f"the base file {path} cannot be read", hint="check the path, which is relative to this file")
    else:
        sources[path] = data
        return path
    return ""


def _apply_removals(base: YamlNode, removals: object, *, at: Location) -> YamlNode:
    """Return the inherited keys without those that ``remove`` lists as ``KEY`` or ``KEY.ENTRY``."""
    if not isinstance(removals, list):
        at.report("MC145", f"expected a list of keys, got {describe_value(removals)}", hint="for example, remove: [metrics]")
        return base
    keys = _entries(base)
    known = [*keys, *(f"{key}.{entry}" for key, node in keys.items() for entry in _entries(node))]
    known += (f"{key}.{_name_of(item)}" for key in _NAMED_LISTS for item in _items(base.child(key)))
    for number, name in enumerate(removals):
        key, _, entry = str(name).partition(".")
        if name not in known:
            hint = at.suggest(str(name), known) or f"write KEY or KEY.ENTRY; inherited keys: {', '.join(keys) or 'none'}"
            at.child(number).report("MC145", f"{describe_value(name)} is not inherited, so it cannot be removed", hint=hint)
        elif not entry:
            base = _without(base, [key])
        elif (section := base.child(key)) is not None:
            items = [item for item in _items(section) if _name_of(item) != entry]
            rest = _with_items(section, items) if section.keys is None else _without(section, [entry])
            base = _with_entries(base, _entries(base) | {key: rest})
    return base


def _merge(base: YamlNode, own: YamlNode) -> YamlNode:
    """Merge a file over its base. Top-level mappings and named lists are merged by entry, and everything else is replaced."""
    sections = _entries(own)
    for key, section in _entries(own).items():
        inherited = base.child(key)
        # The forms of `members` exclude each other.
        if key != "members" and inherited is not None and inherited.keys is not None and section.keys is not None:
            replaced = [name for own_key in section.keys for name in _EXCLUDED_BY.get((key, own_key), ())]
            sections[key] = _overlay(_without(inherited, replaced), section)
        elif key in _NAMED_LISTS and isinstance(section.children, list):
            items = _items(section)
            names = set(map(_name_of, items))
            sections[key] = _with_items(section, [one for one in _items(inherited) if _name_of(one) not in names] + items)
    return _overlay(base, _with_entries(own, sections))


def _overlay(base: YamlNode, own: YamlNode) -> YamlNode:
    return _with_entries(structs.replace(own, keys=(base.keys or {}) | (own.keys or {})), _entries(base) | _entries(own))


def _without(node: YamlNode, names: Iterable[str]) -> YamlNode:
    dropped = set(names)
    return _with_entries(node, {name: child for name, child in _entries(node).items() if name not in dropped})


def _entries(node: YamlNode) -> dict[str, YamlNode]:
    return dict(node.children) if isinstance(node.children, dict) else {}


def _with_entries(node: YamlNode, entries: dict[str, YamlNode]) -> YamlNode:
    keys = {name: position for name, position in (node.keys or {}).items() if name in entries}
    return structs.replace(node, data={name: child.data for name, child in entries.items()}, children=entries, keys=keys)


def _items(node: YamlNode | None) -> list[YamlNode]:
    return node.children if node is not None and isinstance(node.children, list) else []


def _with_items(node: YamlNode, items: list[YamlNode]) -> YamlNode:
    return structs.replace(node, data=[item.data for item in items], children=items)


def _name_of(item: YamlNode) -> str:
    return str(item.data.get("name", "")) if isinstance(item.data, dict) else ""


def _shift_lines(node: YamlNode, offset: int) -> YamlNode:
    children = node.children
    if isinstance(children, dict):
        children = {name: _shift_lines(child, offset) for name, child in children.items()}
    elif children is not None:
        children = [_shift_lines(child, offset) for child in children]
    keys = node.keys and {name: (line + offset, column) for name, (line, column) in node.keys.items()}
    return structs.replace(node, line=node.line + offset, children=children, keys=keys)
