"""What the type of a key may be annotated with: limits, functions that read a value, and the tags of a union.

The names and their meanings are pydantic's. Each mark changes the schema that pydantic-core validates by (``grammar_model``).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Literal, TypeVar

from msgspec import Struct

Method = TypeVar("Method", bound=Callable[..., Any])


class Field(Struct, frozen=True, kw_only=True):
    """Limits: of a number, of the items of a list or mapping, of a text."""

    ge: int | None = None
    le: int | None = None
    min_length: int | None = None
    max_length: int | None = None
    pattern: str | None = None


class PlainValidator(Struct, frozen=True):
    """Reads what YAML gave, in place of the type's own check."""

    read: Callable[[Any], Any]


class BeforeValidator(Struct, frozen=True):
    """Changes or refuses what YAML gave before the type is checked. Editors are told the wider type, where there is one."""

    read: Callable[[Any], Any]
    json_schema_input_type: Any = None


class AfterValidator(Struct, frozen=True):
    """Changes or refuses a value of the right type."""

    read: Callable[[Any], Any]


class BesideValidator(Struct, frozen=True):
    """The same, knowing the keys that are declared before it and were admitted."""

    read: Callable[[Any, dict[str, Any]], Any]


class Tag(Struct, frozen=True):
    """Names one form of a union."""

    tag: str


class Discriminator(Struct, frozen=True):
    """Chooses the form of a union by its tag; where it gives None, the value is refused with the message."""

    choose: Callable[[Any], str | None]
    custom_error_type: str
    custom_error_message: str


KIND = "x-kind"
"""Where a schema says what kind of value it is, among titles that only repeat the names of keys."""


class Looks:
    """What a kind of value looks like as JSON Schema."""

    def __init__(self, title: str, **schema: Any) -> None:
        self.schema = {KIND: title, **schema}


def model_validator(*, mode: Literal["after"]) -> Callable[[Method], Method]:
    """Marks a method that checks a mapping as a whole, once all its keys were admitted. It returns ``self``."""

    def marked(method: Method) -> Method:
        vars(method)["validates"] = mode
        return method

    return marked
