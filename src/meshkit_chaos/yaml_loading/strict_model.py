"""A lightweight replacement for pydantic's ``BaseModel``, which validates YAML mappings with pydantic-core.

Importing ``BaseModel`` and letting it inspect all models would take two fifths of the run time of ``lint``. Here, a model costs
nothing until a file needs it, and pydantic itself is imported only to generate JSON Schema.
"""

from __future__ import annotations

import sys
from abc import ABC
from collections.abc import Callable, Mapping
from functools import cache
from types import NoneType, UnionType
from typing import Annotated, Any, ClassVar, Final, Literal, Self, Union, get_args, get_origin

from msgspec import Struct, structs
from pydantic_core import CoreConfig, CoreSchema, SchemaValidator
from pydantic_core import core_schema as core

from meshkit_chaos.yaml_loading import field_validator_annotations

_CONFIG: Final = CoreConfig(strict=True, extra_fields_behavior="forbid")
_SCALAR_TYPES: Final = (str, int, float, bool)


class KeyInfo(Struct, frozen=True, kw_only=True):
    """The declaration of one YAML key, as returned by ``optional_key`` or ``required_key``.

    ``json_schema_extra`` holds additions to the key's JSON Schema, or a function that adds them.
    """

    required: bool
    description: str
    alias: str | None = None
    examples: list[Any] | None = None
    json_schema_extra: dict[str, Any] | Callable[[dict[str, Any]], None] | None = None


class StrictModel(ABC):  # only subclasses have keys
    """The base class of immutable models of YAML mappings. It converts no types and rejects unknown keys."""

    # pydantic-core sets these attributes.
    __slots__ = ("__dict__", "__pydantic_extra__", "__pydantic_fields_set__", "__pydantic_private__")
    __pydantic_fields_set__: set[str]
    model_fields: ClassVar[dict[str, KeyInfo]] = {}
    model_config: ClassVar[dict[str, Any]] = {"extra": "forbid"}  # read by the JSON Schema generator

    def __init_subclass__(cls) -> None:
        """Collect the subclass's key declarations in ``model_fields``."""
        cls.model_fields = {name: found for name, found in _class_attributes(cls).items() if isinstance(found, KeyInfo)}

    def __init__(self, **written: Any) -> None:
        """Validate the keyword arguments as the model's YAML keys, and store them. Raises ValidationError."""
        _validator_for(type(self)).validate_python(written, self_instance=self)

    def __setattr__(self, name: str, value: object) -> None:
        """Raise AttributeError, because a model is immutable."""
        raise AttributeError(f"{type(self).__name__} is frozen: {name} cannot be set")

    def __repr__(self) -> str:
        return f"{type(self).__name__}({vars(self)})"

    @classmethod
    def model_validate(cls, data: object) -> Self:
        """Validate plain data and return a model instance. Raises ValidationError with all problems."""
        text: Self = _validator_for(cls).validate_python(data)
        return text

    @property
    def model_fields_set(self) -> set[str]:
        """The keys that the file sets explicitly."""
        return self.__pydantic_fields_set__

    def model_copy(self, *, update: Mapping[str, Any]) -> Self:
        """Return a copy with some values replaced. The new values are not validated."""
        text = object.__new__(type(self))
        vars(text).update(vars(self), **update)
        object.__setattr__(text, "__pydantic_fields_set__", self.model_fields_set | update.keys())
        return text


def annotation_of(model: type[StrictModel], name: str) -> Any:
    """Return the resolved type of a model's key, including its ``Annotated`` metadata."""
    owner = next(base for base in model.__mro__ if name in vars(base))
    annotation = owner.__annotations__[name]
    return _resolve_annotation(annotation, owner.__module__) if isinstance(annotation, str) else annotation


def core_schema_of(annotation: Any) -> CoreSchema:
    """Build the pydantic-core schema of a type, which is used for validation and to generate JSON Schema."""
    schemas = _SchemaBuilder()
    return core.definitions_schema(schemas.build(annotation), list(schemas.models.values()))


@cache
def _resolve_annotation(annotation: str, module: str) -> Any:
    """Evaluate a string annotation in the namespace of a module."""
    # `typing.get_type_hints` does the same, but would compile and walk the same annotation again for each of a hundred keys.
    return eval(annotation, vars(sys.modules[module]))  # noqa: S307  # our own source, never user input


@cache
def _validator_for(model: type) -> SchemaValidator:
    """Return the cached pydantic-core validator of a model."""
    return SchemaValidator(core_schema_of(model), _CONFIG)


def _class_attributes(model: type) -> dict[str, Any]:
    """Return a class's own and inherited attributes, in order of first declaration."""
    return {name: found for base in reversed(model.__mro__[:-1]) for name, found in vars(base).items()}


class _SchemaBuilder:
    """A builder of pydantic-core schemas. Models are defined once and referenced, because they can be recursive."""

    def __init__(self) -> None:
        """Start with no model schemas defined."""
        self.models: dict[str, Any] = {}

    def build(self, annotation: Any) -> Any:
        """Return the pydantic-core schema of a type annotation."""
        origin, parts = get_origin(annotation), get_args(annotation)
        if origin is Annotated:
            return self._annotated_schema(parts[0], parts[1:])
        if origin in {Union, UnionType}:
            variants = [self.build(part) for part in parts if part is not NoneType]
            union = variants[0] if len(variants) == 1 else core.union_schema(variants)
            return core.nullable_schema(union) if NoneType in parts else union
        if origin is Literal:
            return core.literal_schema(list(parts))
        if origin is list:
            return core.list_schema(self.build(parts[0]))
        if origin is dict:
            return core.dict_schema(self.build(parts[0]), self.build(parts[1]))
        return {"type": annotation.__name__} if annotation in _SCALAR_TYPES else self._model_reference(annotation)

    def _annotated_schema(self, kind: Any, metadata: tuple[object, ...]) -> Any:
        """Return the pydantic-core schema of ``Annotated[kind, *metadata]``. The last metadata item is applied outermost."""
        if not metadata:
            return self.build(kind)
        match metadata[-1]:
            case field_validator_annotations.PlainValidator(read):
                return core.no_info_plain_validator_function(read)
            case field_validator_annotations.Discriminator(choose, error, message):
                variants = {union_tag_of(form): self.build(form) for form in get_args(kind)}
                return core.tagged_union_schema(variants, choose, custom_error_type=error, custom_error_message=message)
            case field_validator_annotations.Tag():
                return self._annotated_schema(kind, metadata[:-1])
            case _:
                pass
        return self._apply_annotation(self._annotated_schema(kind, metadata[:-1]), metadata[-1])

    def _apply_annotation(self, inner: Any, mark: object) -> Any:
        """Wrap the pydantic-core schema ``inner`` in the validator, limits or JSON Schema of one ``Annotated`` item."""
        match mark:
            case field_validator_annotations.JsonSchemaType(schema=json_schema):
                return inner | {"metadata": {"pydantic_js_functions": [lambda *_: dict(json_schema)]}}
            case field_validator_annotations.Field():
                return _apply_limits(inner, {name: limit for name, limit in structs.asdict(mark).items() if limit is not None})
            case field_validator_annotations.BeforeValidator(read, wider):
                return core.no_info_before_validator_function(read, inner, json_schema_input_schema=wider and self.build(wider))
            case field_validator_annotations.AfterValidator(read):
                return core.no_info_after_validator_function(read, inner)
            case field_validator_annotations.SiblingValidator(compare):
                return core.with_info_after_validator_function(lambda value, info: compare(value, info.data), inner)
            case _:
                pass
        raise TypeError(f"{mark!r} is not a supported annotation; use one from {field_validator_annotations.__name__}")

    def _model_reference(self, model: Any) -> Any:
        """Define a model's schema on first use, and return a reference to it. Raises TypeError for other types."""
        if not (isinstance(model, type) and issubclass(model, StrictModel)):
            raise TypeError(f"a YAML file cannot hold a {model!r}; give the type a PlainValidator")
        name = f"{model.__module__}.{model.__qualname__}"
        if name not in self.models:
            self.models[name] = None  # placeholder, because a model can contain itself
            keys = {key: self._field_schema(annotation_of(model, key), info) for key, info in model.model_fields.items()}
            schema: Any = core.model_schema(model, core.model_fields_schema(keys, model_name=model.__name__), config=_CONFIG)
            for method in _class_attributes(model).values():
                if hasattr(method, "validates"):
                    schema = core.no_info_after_validator_function(method, schema)
            self.models[name] = schema | {"ref": name}
        return core.definition_reference_schema(name)

    def _field_schema(self, annotation: Any, info: KeyInfo) -> core.ModelField:
        """Return the pydantic-core field for one key of a model."""
        schema = self.build(annotation)
        shown = {"description": info.description} | ({"examples": info.examples} if info.examples else {})
        return core.model_field(
            schema if info.required else core.with_default_schema(schema, default=None),
            validation_alias=info.alias,
            metadata={"pydantic_js_updates": shown, "pydantic_js_extra": info.json_schema_extra},
        )


def union_tag_of(variant: Any) -> str | None:
    """Return the tag of a union variant, or None if it has none."""
    return next((mark.tag for mark in get_args(variant) if isinstance(mark, field_validator_annotations.Tag)), None)


def _apply_limits(schema: Any, limits: dict[str, Any]) -> Any:
    """Return a pydantic-core schema with range, length or pattern limits added."""
    if schema["type"] == "function-before":
        return schema | {"schema": _apply_limits(schema["schema"], limits)}
    if schema["type"] in {"str", "int", "float", "list", "dict"}:
        return schema | limits
    return core.chain_schema([schema, core.str_schema(**limits)])  # a string from a custom validator
