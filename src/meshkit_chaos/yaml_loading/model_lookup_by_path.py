"""Lookup of the model, and therefore the valid keys, at the key path of a validation error."""

from __future__ import annotations

import types
from collections.abc import Iterator
from typing import Annotated, Any, Union, get_args, get_origin

from pydantic import Tag
from pydantic.fields import FieldInfo

from meshkit_chaos.yaml_loading.field_types import TAG_PREFIX
from meshkit_chaos.yaml_loading.strict_model import StrictModel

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
