"""Bindings between YAML keys and the fields of frozen values, so that each default is defined only once.

``grace: PositiveDuration | None = optional_key("…", Nightly.grace)`` binds a key to a field, and mypy checks that their types
match. ``build_value(Nightly, text, cron=text.cron)`` then returns a ``Nightly`` whose ``grace`` comes from the file, or else
from the field's default.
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
    """A binding from a YAML key to the struct field that receives its value.

    The JSON Schema shows the field's default, unless that is empty or the key specifies another.
    """

    def __init__(self, field: Any, shown: dict[str, Any]) -> None:
        self.kind, self.name = field.__objclass__, field.__name__
        default = usual(field)
        self._shown = shown or ({} if default in _NOTHING else {"default": as_written(default)})

    def __call__(self, schema: dict[str, Any]) -> None:  # called by pydantic
        """Add the default to the key's JSON Schema."""
        schema.update(self._shown)


def filled(kind: Callable[Fields, Value], text: Strict, /, *args: Fields.args, **own: Fields.kwargs) -> Value:
    """Build a ``kind`` value from the explicit arguments, then the bound keys of ``text``, then its defaults."""
    said = {field: found for key, field in _keys(type(text), kind) if (found := getattr(text, key)) is not None}
    fields: dict[str, Any] = {name: tuple(found) if isinstance(found, list) else found for name, found in said.items()}
    return kind(*args, **fields | own)


@cache
def _keys(text: type[Strict], kind: object) -> tuple[tuple[str, str], ...]:
    """Return a (key, field name) pair for each key of the model that is bound to a field of ``kind``."""
    bound = ((key, info.json_schema_extra) for key, info in text.model_fields.items())
    return tuple((key, fills.name) for key, fills in bound if isinstance(fills, Fills) and fills.kind is kind)


def listed(field: tuple[Item, ...]) -> list[Item]:
    """Cast a tuple field to a list type, so that it can be bound to a YAML key that holds a list."""
    return cast(list[Item], field)


def usual(field: Value) -> Value:
    """Return the default of a struct field, as in ``field_default(Nightly.grace)``."""
    place: Any = field  # accessed on the class, a field is a descriptor that knows its owner and name
    return cast(Value, _defaults(place.__objclass__)[place.__name__])


@cache
def _defaults(kind: type[Struct]) -> dict[str, Any]:
    """Return the default of each optional field of a struct type."""
    optional = (one for one in structs.fields(kind) if not one.required)
    return {one.name: one.default_factory() if one.default is NODEFAULT else one.default for one in optional}


def as_written(default: object) -> object:
    """Convert a default to the plain value that a user would write in YAML."""
    match default:
        case Duration(ns=ns) if ns % _HOUR == 0 and 24 <= ns // _HOUR < 48:
            return f"{ns // _HOUR}h"  # 36h is more natural than 1d12h
        case Duration() | Ratio():
            return str(default)
        case tuple():
            return list(default)
    return default
