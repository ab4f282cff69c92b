"""Annotations for the types of YAML keys: limits, validators and union tags.

Most of them mirror pydantic's classes of the same name. Each one changes the schema that pydantic-core validates with.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Literal, TypeVar

from msgspec import Struct

Method = TypeVar("Method", bound=Callable[..., Any])


class Field(Struct, frozen=True, kw_only=True):
    """An annotation that limits a number's range, a collection's length, or a string's length and pattern."""

    ge: int | None = None
    le: int | None = None
    min_length: int | None = None
    max_length: int | None = None
    pattern: str | None = None


class PlainValidator(Struct, frozen=True):
    """An annotation whose function parses the raw YAML value, instead of the type's own validation."""

    read: Callable[[Any], Any]


class BeforeValidator(Struct, frozen=True):
    """An annotation whose function converts or rejects the raw YAML value before its type is validated.

    ``json_schema_input_type`` is the wider type that editors should accept, if there is one.
    """

    read: Callable[[Any], Any]
    json_schema_input_type: Any = None


class AfterValidator(Struct, frozen=True):
    """An annotation whose function converts or rejects a value after its type was validated."""

    read: Callable[[Any], Any]


class SiblingValidator(Struct, frozen=True):
    """An annotation whose function validates a YAML value against the other keys of the same mapping.

    It runs after the value's type was validated, and also receives the valid keys that are declared earlier.
    """

    read: Callable[[Any, dict[str, Any]], Any]


class Tag(Struct, frozen=True):
    """An annotation that names one variant of a tagged union."""

    tag: str


class Discriminator(Struct, frozen=True):
    """An annotation whose function picks a union variant by tag. If it returns None, the value is rejected."""

    choose: Callable[[Any], str | None]
    custom_error_type: str
    custom_error_message: str


TYPE_TITLE_KEY = "x-kind"
"""The schema key for a value's type name, kept apart from generated titles, which only repeat key names."""


class JsonSchemaType:
    """An annotation that gives a custom value type its title and JSON Schema."""

    def __init__(self, title: str, **schema: Any) -> None:
        """Store the title and the JSON Schema keywords of a custom YAML value type."""
        self.schema = {TYPE_TITLE_KEY: title, **schema}


def model_validator(*, mode: Literal["after"]) -> Callable[[Method], Method]:
    """Mark a method that validates a whole mapping after all its keys are valid. The method returns ``self``."""

    def mark(method: Method) -> Method:
        """Flag the method as a model validator."""
        vars(method)["validates"] = mode
        return method

    return mark
