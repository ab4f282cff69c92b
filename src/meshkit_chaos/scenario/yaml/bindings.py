"""Bindings between YAML keys and the fields of frozen values, so that each default is defined only once.

``grace: PositiveDuration | None = optional_key("…", Nightly.grace)`` binds a key to a field, and mypy checks that their types
match. ``build_value(Nightly, text, cron=text.cron)`` then returns a ``Nightly`` whose ``grace`` comes from the file, or else
from the field's default.
"""

from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, Any, Final, cast

from msgspec import NODEFAULT, UNSET, Struct, structs

from meshkit_chaos.slo import Duration, Ratio

if TYPE_CHECKING:  # a watchdog reads values, and no grammar
    from meshkit_chaos.scenario.yaml.strict_model import StrictModel

_HOUR_NS: Final = 3600 * 10**9
_EMPTY_DEFAULTS: Final[tuple[object, ...]] = (None, UNSET, "", (), {}, Duration(0))


class FieldBinding:
    """A binding from a YAML key to the struct field that receives its value.

    The JSON Schema shows the field's default, unless that is empty or the key specifies another.
    """

    def __init__(self, field: Any, shown: dict[str, Any]) -> None:
        """Bind a YAML key to a struct ``field``. ``shown`` overrides the default that the key's JSON Schema documents."""
        self.kind, self.name = field.__objclass__, field.__name__
        default = field_default(field)
        self._shown = shown or ({} if default in _EMPTY_DEFAULTS else {"default": to_yaml_value(default)})

    def __call__(self, schema: dict[str, Any]) -> None:  # called by pydantic
        """Add the default to the key's JSON Schema."""
        schema.update(self._shown)


def build_value[**Fields, Value](
    kind: Callable[Fields, Value], text: StrictModel, /, *args: Fields.args, **explicit: Fields.kwargs
) -> Value:
    """Build a struct of the type ``kind`` from ``text``, a validated YAML mapping.

    Each field comes from an explicit argument, or else from the YAML key that is bound to it, or else from its default.
    """
    bound = {field: found for key, field in _bound_keys(type(text), kind) if (found := getattr(text, key)) is not None}
    fields: dict[str, Any] = {name: tuple(found) if isinstance(found, list) else found for name, found in bound.items()}
    fields.update(explicit)
    return kind(*args, **fields)


@cache
def _bound_keys(model: type[StrictModel], kind: object) -> tuple[tuple[str, str], ...]:
    """Return a (key, field name) pair for each YAML key of a model that fills a field of the struct type ``kind``."""
    bound = ((key, info.json_schema_extra) for key, info in model.model_fields.items())
    return tuple((key, binding.name) for key, binding in bound if isinstance(binding, FieldBinding) and binding.kind is kind)


def as_list_field[Item](field: tuple[Item, ...]) -> list[Item]:
    """Cast a struct's tuple field to a list for the type checker, so that a YAML key that holds a list can fill it."""
    return cast(list[Item], field)


def field_default[Value](field: Value) -> Value:
    """Return the default of a struct field, as in ``field_default(Nightly.grace)``."""
    descriptor: Any = field  # accessed on the class, a field is a descriptor that knows its owner and name
    return cast(Value, _struct_defaults(descriptor.__objclass__)[descriptor.__name__])


@cache
def _struct_defaults(kind: type[Struct]) -> dict[str, Any]:
    optional = (field for field in structs.fields(kind) if not field.required)
    return {field.name: field.default_factory() if field.default is NODEFAULT else field.default for field in optional}


def to_yaml_value(default: object) -> object:
    """Convert a default to the plain value that a user would write in YAML."""
    match default:
        case Duration(ns=ns) if ns % _HOUR_NS == 0 and 24 <= ns // _HOUR_NS < 48:
            return f"{ns // _HOUR_NS}h"  # 36h is more natural than 1d12h
        case Duration() | Ratio():
            return str(default)
        case tuple():
            return list(default)
        case _:
            pass
    return default
