"""Selection of the schema for an environment file, based on its ``kind`` key."""

from __future__ import annotations

from typing import Any, Literal

from meshkit_chaos.errors import PluginError
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_environment import EnvironmentText
from meshkit_chaos.scenario.grammar_shape import fields_by_key
from meshkit_chaos.scenario.grammar_values import needed
from meshkit_chaos.scenario.kinds.table import KINDS, document_of, home_of, is_known_kind


def grammar_for(data: Any, at: At) -> tuple[type[EnvironmentText], Any] | None:
    """The grammar, and the data to read with it. Keys of other kinds are told and left out, so the rest is still linted.

    Returns None, after reporting the error, if the kind is a plug-in that cannot be loaded.
    """
    written = data if isinstance(data, dict) else {}
    name = written.get("kind")
    if not isinstance(name, str) or not is_known_kind(name):
        return _likeliest(written), data
    try:
        home_of(name)
    except PluginError as error:
        at.below("kind").say("MC143", error.message, hint=error.hint)
        return None
    foreign = written.keys() - _keys(name)
    others = {other: _keys(other) & foreign for other in KINDS} if foreign else {}
    misplaced = set[str]().union(*others.values())
    for key in misplaced:
        owners = " or ".join(other for other, keys in others.items() if key in keys)
        said = f"the key {key!r} is not supported by kind: {name}, only by kind: {owners}"
        at.below(key).say("MC122", said, hint="remove it", of_key=True)
    return document_of(name).grammar, {key: value for key, value in written.items() if key not in misplaced}


def kinds_explained() -> str:
    """Return a description of every environment kind, for error messages and the reference."""
    return " ".join(f"`{name}`: {document_of(name).summary}." for name in KINDS)


def _keys(name: str) -> set[str]:
    """Return the top-level YAML keys that an environment kind accepts."""
    return set(fields_by_key(document_of(name).grammar))


def _likeliest(written: dict[str, Any]) -> type[EnvironmentText]:
    """Return a model for a file with a missing or unknown ``kind``.

    It extends the model that knows most of the file's keys, and rejects the invalid ``kind``.
    """
    grammar: type[EnvironmentText] = document_of(max(KINDS, key=lambda name: len(written.keys() & _keys(name)))).grammar
    names: Any = Literal[tuple(KINDS)]
    return type("AnyKindText", (grammar,), {"__annotations__": {"kind": names}, "kind": needed(kinds_explained())})
