"""Convert pydantic's errors into problems with a position and a hint, using the model at each error's key path.

Hints suggest the closest valid name for a misspelt key or value.
"""

import re
import types
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Any, Final, Union, get_args, get_origin

from pydantic import Tag
from pydantic.fields import FieldInfo
from pydantic_core import ErrorDetails, ValidationError

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.scenario.yaml.field_types import TAG_PREFIX, describe_value, format_flow_yaml
from meshkit_chaos.scenario.yaml.parser import YamlNode
from meshkit_chaos.scenario.yaml.scalars import format_list_item
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.scenario.yaml.suggestions import close_names

KeyPath = tuple[str | int, ...]
"""The mapping keys and list indices that lead to a value in a YAML file."""


def model_at(model: type[StrictModel], place: KeyPath) -> type[StrictModel] | None:
    """Return the nested model at a key path, or None if the path does not lead to a model."""
    annotation: Any = model
    for part in place:
        annotation = _child_annotation(annotation, part)
        if annotation is None:
            return None
    return next((found for found in _union_variants(annotation) if _is_model(found)), None)


def fields_by_key(model: type[StrictModel]) -> dict[str, FieldInfo]:
    """Return the fields of a model, keyed by their names in YAML."""
    model.model_rebuild()  # resolves forward references if the model has not been built by itself yet
    return {field.alias or name: field for name, field in model.model_fields.items()}


def _child_annotation(annotation: Any, part: str | int) -> Any:
    """Return the type that one step of a pydantic error path (a key, list index or union tag) leads to, or None."""
    if isinstance(part, str) and part.startswith(TAG_PREFIX):
        return _variant_with_tag(annotation, part)
    for form in _union_variants(annotation):
        if _is_model(form):
            if field := fields_by_key(form).get(str(part)):
                return field.annotation
        elif get_origin(form) is list and isinstance(part, int):
            return get_args(form)[0]
        elif get_origin(form) is dict and isinstance(part, str):
            return get_args(form)[1]
    return None


def _union_variants(annotation: Any) -> Iterator[Any]:
    """Yield each type that an annotation allows, with unions flattened and ``Annotated`` removed."""
    origin = get_origin(annotation)
    if origin is Annotated:
        yield from _union_variants(get_args(annotation)[0])
    elif origin in {Union, types.UnionType}:
        for form in get_args(annotation):
            yield from _union_variants(form)
    else:
        yield annotation


def _variant_with_tag(annotation: Any, tag: str) -> Any:
    origin = get_origin(annotation)
    if origin is Annotated:
        if Tag(tag) in get_args(annotation):
            return annotation
        return _variant_with_tag(get_args(annotation)[0], tag)
    if origin in {Union, types.UnionType}:
        return next((found for form in get_args(annotation) if (found := _variant_with_tag(form, tag)) is not None), None)
    return None


def _is_model(annotation: Any) -> bool:
    return isinstance(annotation, type) and issubclass(annotation, StrictModel)


_MAX_REPORTED: Final = 200
"""More problems would not help the author, and finding suggestions for 100,000 of them takes seconds."""
_EXPECTED_TYPE_NAMES: Final = {
    "dict_type": "a mapping",
    "model_type": "a mapping",
    "model_attributes_type": "a mapping",
    "list_type": "a list",
    "string_type": "a string",
    "int_type": "an integer",
    "bool_type": "true or false",
}
_RULE_BY_ERROR_TYPE: Final = {
    "extra_forbidden": "MC011",
    "missing": "MC012",
    "missing_one": "MC012",
    "text": "MC013",
    "union": "MC013",
    "quantity": "MC015",
    "name": "MC016",
    "secret": "MC405",
}


def line_and_column(root: YamlNode, place: KeyPath, *, of_key: bool = False) -> tuple[int, int]:
    """Return the position of the value, or of the key, at a key path.

    If the path does not exist, return the position of the mapping or list that lacks it.
    """
    node, key_position = _find_node(root, place)
    return key_position if of_key or "[key]" in place else (node.line, node.column)


def _find_node(root: YamlNode, place: KeyPath) -> tuple[YamlNode, tuple[int, int]]:
    """Return the deepest YAML node that exists along a key path, and the line and column of its key."""
    node, key_position = root, (root.line, root.column)
    for part in place:
        if part == "[key]":
            break
        if isinstance(part, str) and part.startswith(TAG_PREFIX):
            continue
        key_position = (node.keys or {}).get(part, key_position) if isinstance(part, str) else key_position
        child = node.child(part)
        if child is not None:
            node = child
            key_position = key_position if isinstance(part, str) else (node.line, node.column)
    return node, key_position


def _restore_spelling(text: str, node: YamlNode) -> str:
    """Rewrite an error message to show a YAML value as the user spelt it: validators see 1.1 where the file has 1.10."""
    items = node.children if isinstance(node.children, list) else []
    scalar = next((one for one in (node, *items) if one.written), None)
    if scalar is None:
        return text
    parsed = str(scalar.data).lower()
    for form in ("the number {}", '"{}"', "[{}]"):
        text = text.replace(form.format(parsed), form.format(scalar.written), 1)
    return text


def validation_errors(error: ValidationError) -> list[ErrorDetails]:
    """Return the details of a validation error. Call this once: building the list is slower than validating."""
    return error.errors(include_url=False)


def to_problems(all_errors: Sequence[ErrorDetails], *, model: type[StrictModel], root: YamlNode, path: str) -> list[Problem]:
    """Convert each validation error into a problem. A misspelt key is not also reported as missing."""
    errors = all_errors[:_MAX_REPORTED]
    nearest = {error["loc"]: _nearest_key(model, error["loc"], root) for error in errors if error["type"] == "extra_forbidden"}
    misspelt = {(*place[:-1], near) for place, near in nearest.items() if near is not None}
    problems: list[Problem] = []
    for error in errors:
        kind, place = error["type"], error["loc"]
        if kind == "missing" and place in misspelt:
            continue
        line, column = line_and_column(root, place, of_key=kind == "extra_forbidden")
        message, hint = (
            _restore_spelling(text, _find_node(root, place)[0])
            for text in _describe_error(error, model=model, suggestion=nearest.get(place))
        )
        if (near := nearest.get(place)) is not None and near in _mapping_at(root.data, place[:-1]):
            hint = f"remove it; {near!r} is already set"
        rule = _RULE_BY_ERROR_TYPE.get(kind) or ("MC013" if kind in _EXPECTED_TYPE_NAMES else "MC014")
        problems.append(Problem(path=path, line=line, column=column, rule=rule, message=message, hint=hint))
    if len(all_errors) > len(errors):
        more = f"{len(all_errors) - len(errors)} more problems are not shown"
        problems.append(Problem(path=path, line=root.line, column=root.column, rule="MC004", message=more))
    return problems


def _nearest_key(model: type[StrictModel], place: KeyPath, root: YamlNode) -> str | None:
    """Return the valid YAML key that is most similar to the unknown key at ``place``, preferring keys that are not set."""
    parent = model_at(model, place[:-1])
    siblings = _mapping_at(root.data, place[:-1])
    keys = list(fields_by_key(parent)) if parent is not None else []
    unused = [name for name in keys if name not in siblings]
    found = close_names(str(place[-1]), unused) or close_names(str(place[-1]), keys)
    return found[0] if found else None


def _mapping_at(data: Any, place: KeyPath) -> Mapping[str, Any]:
    """Return the mapping at a key path of parsed YAML, or an empty mapping if there is none."""
    for part in place:
        if isinstance(part, str) and part.startswith(TAG_PREFIX):
            continue  # a union tag, not a key in the file
        if isinstance(part, int) and isinstance(data, dict):
            continue  # a single mapping in place of a list
        try:
            data = data[part]
        except KeyError, IndexError, TypeError:
            return {}
    return data if isinstance(data, dict) else {}


def _describe_error(error: Mapping[str, Any], *, model: type[StrictModel], suggestion: str | None) -> tuple[str, str]:
    kind, place, context, value = error["type"], error["loc"], error.get("ctx", {}), error.get("input")
    match kind:
        case "extra_forbidden":
            parent = model_at(model, place[:-1])
            keys = ", ".join(fields_by_key(parent)) if parent is not None else ""
            return (
                f"unknown key {describe_value(place[-1])}",
                f"did you mean {suggestion!r}?" if suggestion else f"valid here: {keys}",
            )
        case "missing":
            return f"the key {_last_key(place)!r} is missing", _missing_key_hint(model, place)
        case "literal_error":
            choices = re.findall(r"'([^']*)'|\b(True|False|\d+)\b", str(context.get("expected", "")))
            return _describe_invalid_choice(value, (text or other.lower() for text, other in choices))
        case "union":
            keys = (
                f" with {', '.join(describe_value(name) for name in list(value)[:5])}"
                if isinstance(value, dict) and value
                else ""
            )
            return f"{error['msg']}; got {describe_value(value)}{keys}", ""
        case _:
            pass
    if kind in _EXPECTED_TYPE_NAMES:
        return f"expected {_EXPECTED_TYPE_NAMES[kind]}, got {describe_value(value)}", _wrong_type_hint(kind, value)
    if "said" in context:
        return str(context["said"]), str(context.get("hint", ""))
    return _describe_limit_error(kind, _last_key(place), context, value) or (str(error["msg"]), "")


def _describe_limit_error(kind: str, name: str, context: Mapping[str, Any], value: object) -> tuple[str, str] | None:
    """Return the message and hint for a violated length or range limit, or None for any other error."""
    match kind:
        case "too_short":
            return f"{name!r} is empty", "add at least one item"
        case "too_long":
            return f"{name!r} has more than {context.get('max_length')} items", ""
        case "greater_than_equal":
            return f"{name!r} is {value}; expected at least {context.get('ge')}", ""
        case "less_than_equal":
            return f"{name!r} is {value}; expected at most {context.get('le')}", ""
        case _:
            pass
    return None


def _wrong_type_hint(kind: str, value: object) -> str:
    """Return a hint to put a YAML value of the wrong type in a list or in quotes, or an empty string if neither helps.

    ``kind`` is the type of the pydantic error.
    """
    if kind == "list_type" and isinstance(value, str | int | float):
        return f"write [{format_list_item(value) if isinstance(value, str) else str(value).lower()}]"
    return f'quote it: "{value}"' if kind == "string_type" and isinstance(value, int | float) else ""


def _describe_invalid_choice(value: object, expected: Iterable[str]) -> tuple[str, str]:
    names = list(expected)
    near = close_names(value, names) if isinstance(value, str) else []
    hint = f"did you mean {near[0]!r}?" if near else ""
    return f"{describe_value(value)} is not one of {', '.join(names)}", hint


def _last_key(place: KeyPath) -> str:
    """Return the last mapping key of a key path, ignoring list indices and union tags."""
    return next((part for part in reversed(place) if isinstance(part, str) and not part.startswith(TAG_PREFIX)), "document")


def _missing_key_hint(model: type[StrictModel], place: KeyPath) -> str:
    parent = model_at(model, place[:-1])
    field = fields_by_key(parent).get(str(place[-1])) if parent is not None else None
    if field is None:
        return ""
    if field.examples:
        return f"write {place[-1]}: {format_flow_yaml(field.examples[0])}"
    return (field.description or "").replace("`", "")
