"""Selection of the schema for an environment file, based on its ``kind`` key."""

from typing import Any, Literal

from meshkit_chaos.base.errors import PluginError
from meshkit_chaos.scenario.environment_kinds.registry import KINDS, file_format_of, is_known_kind, packages_of_kind
from meshkit_chaos.scenario.schema.environment import EnvironmentText
from meshkit_chaos.scenario.yaml.field_types import required_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.scenario.yaml.validation_errors import fields_by_key


def select_grammar(data: Any, at: Location) -> tuple[type[EnvironmentText], Any] | None:
    """Return the model that validates an environment file, chosen by its ``kind`` key, and the data to validate.

    Keys that belong to other kinds are reported and left out of the data, so that the rest is still linted. Returns None, after
    reporting the error, if the kind is a plug-in that cannot be loaded.
    """
    written = data if isinstance(data, dict) else {}
    name = written.get("kind")
    if not isinstance(name, str) or not is_known_kind(name):
        return _guess_grammar(written), data
    try:
        packages_of_kind(name)
    except PluginError as error:
        at.child("kind").report("MC143", error.message, hint=error.hint)
        return None
    foreign = written.keys() - _keys_of_kind(name)
    others = {other: _keys_of_kind(other) & foreign for other in KINDS} if foreign else {}
    misplaced = set[str]().union(*others.values())
    for key in misplaced:
        owners = " or ".join(other for other, keys in others.items() if key in keys)
        message = f"the key {key!r} is not supported by kind: {name}, only by kind: {owners}"
        hint = f"remove it, or add `remove: [{key}]` to {at.findings.path} if it is inherited"
        at.child(key).report("MC122", message, hint=hint if "extends" in written else "remove it", of_key=True)
    return file_format_of(name).grammar, {key: value for key, value in written.items() if key not in misplaced}


def describe_kinds() -> str:
    return " ".join(f"`{name}`: {file_format_of(name).summary}." for name in KINDS)


def _keys_of_kind(name: str) -> set[str]:
    return set(fields_by_key(file_format_of(name).grammar))


def _guess_grammar(data: dict[str, Any]) -> type[EnvironmentText]:
    """Return a validation model for an environment file whose ``kind`` key is missing or unknown.

    It extends the model that knows most of the file's keys, and rejects the invalid ``kind``.
    """
    grammar: type[EnvironmentText] = file_format_of(max(KINDS, key=lambda name: len(data.keys() & _keys_of_kind(name)))).grammar
    names: Any = Literal[tuple(KINDS)]
    return type("AnyKindText", (grammar,), {"__annotations__": {"kind": names}, "kind": required_key(describe_kinds())})
