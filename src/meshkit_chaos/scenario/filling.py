"""How a text of a document becomes a value. A default stands once, in the value, and a key of the grammar names its field.

``grace: Span | None = key("How late it may begin.", Nightly.grace)`` binds the two, and mypy checks that both are of one type.
``filled(Nightly, text, cron=text.cron)`` is then a Nightly whose ``grace`` is as the document says, else as usual.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, Any, Final, ParamSpec, TypeVar, cast

from msgspec import NODEFAULT, Struct, structs

from meshkit_chaos.slo import Duration, Ratio

if TYPE_CHECKING:  # a watchdog reads values, and no grammar
    from meshkit_chaos.scenario.grammar_model import Strict

Fields = ParamSpec("Fields")
Value = TypeVar("Value")
Item = TypeVar("Item")
_HOUR: Final = 3600 * 10**9
_NOTHING: Final[tuple[object, ...]] = (None, "", (), {}, Duration(0))


class Fills:
    """The field that a key fills. The schema shows the field's default, unless that is nothing or the key shows another one."""

    def __init__(self, field: Any, shown: dict[str, Any]) -> None:
        self.kind, self.name = field.__objclass__, field.__name__
        default = usual(field)
        self._shown = shown or ({} if default in _NOTHING else {"default": as_written(default)})

    def __call__(self, schema: dict[str, Any]) -> None:  # pydantic's hook
        schema.update(self._shown)


def filled(kind: Callable[Fields, Value], text: Strict, /, *args: Fields.args, **own: Fields.kwargs) -> Value:
    """A value of a kind: the fields that are given here, then what the text's keys fill; the rest is as usual."""
    said = {field: found for key, field in _keys(type(text), kind) if (found := getattr(text, key)) is not None}
    fields: dict[str, Any] = {name: tuple(found) if isinstance(found, list) else found for name, found in said.items()}
    return kind(*args, **fields | own)


@cache
def _keys(text: type[Strict], kind: object) -> tuple[tuple[str, str], ...]:
    """The keys of a text that fill a field of this kind, each with the field."""
    bound = ((key, info.json_schema_extra) for key, info in text.model_fields.items())
    return tuple((key, fills.name) for key, fills in bound if isinstance(fills, Fills) and fills.kind is kind)


def listed(field: tuple[Item, ...]) -> list[Item]:
    """The same field, for a key that is a list."""
    return cast(list[Item], field)


def usual(field: Value) -> Value:
    """The default of a value's field: ``usual(Nightly.grace)``."""
    place: Any = field  # of the type itself, not of a value: what Python has there knows its type and its name
    return cast(Value, _defaults(place.__objclass__)[place.__name__])


@cache
def _defaults(kind: type[Struct]) -> dict[str, Any]:
    optional = (one for one in structs.fields(kind) if not one.required)
    return {one.name: one.default_factory() if one.default is NODEFAULT else one.default for one in optional}


def as_written(default: object) -> object:
    """A default as a document would say it."""
    match default:
        case Duration(ns=ns) if ns % _HOUR == 0 and 24 <= ns // _HOUR < 48:
            return f"{ns // _HOUR}h"  # as people say it, not 1d12h
        case Duration() | Ratio():
            return str(default)
        case tuple():
            return list(default)
    return default
