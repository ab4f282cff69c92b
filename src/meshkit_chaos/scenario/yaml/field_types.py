"""Value types for YAML schemas (durations, shares, thresholds, names, strings), and functions that declare keys.

Each type parses a raw YAML value, or rejects it with the value, the expected form and a hint. Each also has a JSON Schema
(draft 7), whose title is the type's name in the reference.
"""

import json
import re
from collections.abc import Callable
from functools import lru_cache
from typing import Annotated, Any, Final, overload

from pydantic import Discriminator, Field, PlainValidator, WithJsonSchema
from pydantic_core import PydanticCustomError

from meshkit_chaos.faults import parse_size, size_text
from meshkit_chaos.scenario.yaml.bindings import FieldBinding, to_yaml_value
from meshkit_chaos.scenario.yaml.suggestions import close_names
from meshkit_chaos.slo import Band, Duration, Ratio

IDENTIFIER: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,63}")
VARIABLE: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}")
_MIN_DISK_BYTES: Final = 4 * 2**20
TAG_PREFIX: Final = "\0"
"""The prefix of every union tag. YAML files cannot contain NUL, so no key can be mistaken for a tag."""
TYPE_TITLE_KEY: Final = "x-kind"
"""The schema key for a value's type name, kept apart from generated titles, which only repeat key names."""


@overload
def optional_key[FieldType](
    description: str, fills: FieldType, *, default: object = ..., examples: list[Any] | None = ..., alias: str | None = ...
) -> FieldType | None: ...
@overload
def optional_key(
    description: str, *, default: object = ..., examples: list[Any] | None = ..., alias: str | None = ...
) -> Any: ...
def optional_key(
    description: str, fills: Any = None, *, default: object = None, examples: list[Any] | None = None, alias: str | None = None
) -> Any:
    """Declare an optional YAML key of a model.

    ``fills`` is the struct field that receives the key's value and supplies its default. ``default`` documents the default if
    no field supplies one.
    """
    shown: dict[str, Any] = {} if default is None else {"default": to_yaml_value(default)}
    extra = FieldBinding(fills, shown) if fills is not None else shown
    return Field(default=None, alias=alias, description=description, examples=examples, json_schema_extra=extra)


def required_key(description: str, *, examples: list[Any] | None = None, alias: str | None = None) -> Any:
    """Declare a required YAML key of a model."""
    return Field(alias=alias, description=description, examples=examples)


def json_schema_type(title: str, **schema: Any) -> WithJsonSchema:
    """Return the annotation that gives a custom value type its title and its JSON Schema keywords."""
    return WithJsonSchema({TYPE_TITLE_KEY: title, **schema})


def describe_value(value: object) -> str:
    """Describe a YAML value briefly for an error message, such as ``the number 5`` or ``a mapping``."""
    match value:
        case None:
            return "nothing"
        case bool():
            return f"the boolean {str(value).lower()}"
        case int() | float():
            return f"the number {value}"
        case str():
            return repr(value if len(value) <= 60 else value[:57] + "…")
        case dict():
            return "a mapping"
        case list():
            return "a list"
        case _:
            return type(value).__name__


def _validation_error(kind: str, message: str, hint: str = "") -> PydanticCustomError:
    # Pass the message as context, so that braces in it are not treated as placeholders.
    return PydanticCustomError(kind, "{said}", {"said": message, "hint": hint})


def validate_with(parse: Callable[[Any], object]) -> PlainValidator:
    """Return a validator that reports the message of a parser's ValueError."""

    def validate(value: Any) -> object:
        try:
            return parse(value)
        except ValueError as error:
            raise _validation_error("value", str(error)) from None

    return PlainValidator(validate)


def _quantity_validator[Parsed: (Band, Duration, Ratio, int)](
    parse: Callable[[str], Parsed], expected: str, example: Callable[[int | float], str]
) -> Callable[[Any], Parsed]:
    """Return a pydantic validator that parses a YAML quantity, such as a duration or a size, with ``parse``.

    ``expected`` describes valid values in errors, and ``example`` builds the hint for a number without a unit.
    """

    def validate(value: Any) -> Parsed:
        """Parse a YAML string as a quantity, or raise PydanticCustomError."""
        if isinstance(value, int | float) and not isinstance(value, bool):
            raise _validation_error("quantity", f"expected {expected}, got {describe_value(value)}", f"write {example(value)}")
        if not isinstance(value, str):
            raise _validation_error("quantity", f"expected {expected}, got {describe_value(value)}")
        try:
            return parse(value)
        except ValueError as error:
            raise _validation_error("quantity", str(error)) from None

    return validate


def _parse_positive_duration(value: Any) -> Duration:
    """Parse a YAML duration such as ``5s``, and reject zero."""
    duration = _parse_duration(value)
    if duration.ns <= 0:
        raise _validation_error("quantity", f"{value!r} is zero; expected more than zero")
    return duration


def _parse_disk_size(value: Any) -> int:
    """Parse a disk size into bytes, and reject one that is too small for a file system."""
    size = _parse_size_string(value)
    if size < _MIN_DISK_BYTES:
        raise _validation_error(
            "quantity", f"{value!r} is too small for a file system; expected at least {size_text(_MIN_DISK_BYTES)}"
        )
    return size


def _parse_share(value: Any) -> Ratio:
    """Parse a share that is given as a percentage, or as a number between 0 and 1."""
    if isinstance(value, float) and 0 < value < 1:
        return Ratio(value)
    return _parse_share_string(value)


def _parse_count_or_share(value: Any) -> int | Ratio:
    """Parse a whole number as a count, and anything else as a share."""
    if type(value) is int and value < 0:
        raise _validation_error("quantity", f"{value} is negative; expected a number such as 3, or a share such as 1%")
    return value if type(value) is int else _parse_share(value)


def _parse_positive_share(value: Any) -> Ratio:
    """Parse a YAML share such as ``5%`` or ``0.05``, and reject zero."""
    share = _parse_share(value)
    if share.value <= 0:
        raise _validation_error("quantity", f"{value!r} is zero; expected more than 0%")
    return share


_parse_duration = _quantity_validator(
    lru_cache(1024)(Duration.parse), "a duration such as 200ms or 5s", lambda number: f"{number}s"
)
_parse_share_string = _quantity_validator(Ratio.parse, "a share such as 5%", lambda number: f"{number}%")
_parse_size_string = _quantity_validator(parse_size, "a size such as 256mb", lambda number: f"{number}mb")
_parse_threshold = _quantity_validator(Band.parse, "a threshold such as '== 1'", lambda number: f'"== {number}"')


def _parse_line(value: Any) -> str:
    """Validate a non-empty, single-line string, and strip trailing newlines."""
    if not isinstance(value, str):
        raise _validation_error("text", f"expected a string, got {describe_value(value)}", _quoting_hint(value))
    if not value.strip():
        raise _validation_error("text", "the string is empty")
    line = value.rstrip("\n")  # a block scalar ends with a newline
    if "\n" in line:
        raise _validation_error(
            "text", "expected one line, got several", "write >- after the key instead of |, to join the lines"
        )
    return line


def _parse_query_text(value: Any) -> str:
    """Validate a PromQL string, and join its lines into one unless that would change its meaning."""
    if not isinstance(value, str) or "\n" not in value.strip():
        return _parse_line(value).strip("\n")
    if "#" in value or "`" in value:  # comments and raw strings depend on line breaks
        return value.strip()
    return " ".join(line.strip() for line in value.strip().splitlines() if line.strip())


def _parse_string(value: Any) -> str:
    """Return a YAML value if it is a string. Raises PydanticCustomError otherwise."""
    if not isinstance(value, str):
        raise _validation_error("text", f"expected a string, got {describe_value(value)}", _quoting_hint(value))
    return value


def _quoting_hint(value: object) -> str:
    """Return a hint to quote a number or boolean, or an empty string for any other value."""
    if isinstance(value, bool):
        return f'quote it: "{str(value).lower()}"'
    return f'quote it: "{value}"' if isinstance(value, int | float) else ""


def _parse_scalar(value: Any) -> str | float | bool:
    """Validate a string, number or boolean. Integers become floats."""
    if isinstance(value, bool | str):
        return value
    if isinstance(value, int | float):
        return float(value)
    raise _validation_error("text", f"expected a string, a number or a boolean, got {describe_value(value)}")


def _parse_fault_parameter(value: Any) -> str | float | bool:
    """Validate a fault parameter. A list of names becomes one comma-separated string."""
    if isinstance(value, list) and value and all(isinstance(name, str) for name in value):
        return ", ".join(value)
    return _parse_scalar(value)


def _parse_version(value: Any) -> int:
    """Validate the file format version, which must be 1."""
    if value is True or value != 1 or not isinstance(value, int):
        raise _validation_error("value", f"expected 1, the only supported version, got {describe_value(value)}")
    return 1


def _name_validator(pattern: re.Pattern[str], expected: str) -> Callable[[Any], str]:

    def validate(value: Any) -> str:
        """Return the name if it is valid, or raise PydanticCustomError with a suggested spelling."""
        text = _parse_line(value)
        if pattern.fullmatch(text):
            return text
        proposal = re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")[:64]
        fits = pattern.fullmatch(proposal)
        raise _validation_error(
            "name", f"{describe_value(text)} is not a valid name; expected {expected}", f"write {proposal}" if fits else ""
        )

    return validate


_DURATION_PATTERN = r"^([0-9]+(\.[0-9]+)?(ns|us|ms|s|m|h|d))+$"
_SHARE_SCHEMA = {
    "anyOf": [{"type": "string", "pattern": r"^[0-9]+(\.[0-9]+)?%?$"}, {"type": "number", "minimum": 0, "maximum": 1}]
}
_THRESHOLD_PATTERN = r"^\s*((==|!=|<=|>=|<|>)\s*[-+]?[0-9.]+([eE][-+]?[0-9]+)?|between\s+\S+\s+and\s+\S+)\s*$"

PositiveDuration = Annotated[
    Duration, PlainValidator(_parse_positive_duration), json_schema_type("duration", type="string", pattern=_DURATION_PATTERN)
]
DurationOrZero = Annotated[
    Duration, PlainValidator(_parse_duration), json_schema_type("duration", type="string", pattern=_DURATION_PATTERN)
]
Share = Annotated[Ratio, PlainValidator(_parse_share), json_schema_type("share", **_SHARE_SCHEMA)]
CountOrShare = Annotated[
    int | Ratio,
    PlainValidator(_parse_count_or_share),
    json_schema_type("count or share", anyOf=[{"type": "integer", "minimum": 0}, _SHARE_SCHEMA]),
]
PositiveShare = Annotated[Ratio, PlainValidator(_parse_positive_share), json_schema_type("share", **_SHARE_SCHEMA)]
DiskSize = Annotated[
    int, PlainValidator(_parse_disk_size), json_schema_type("size", type="string", pattern=r"^[0-9]+(\.[0-9]+)?(b|kb|mb|gb)$")
]
BandText = Annotated[
    Band, PlainValidator(_parse_threshold), json_schema_type("band", type="string", pattern=_THRESHOLD_PATTERN)
]
Identifier = Annotated[
    str,
    PlainValidator(_name_validator(IDENTIFIER, "at most 64 lower-case letters, digits and '-'")),
    json_schema_type("name", type="string", pattern=f"^{IDENTIFIER.pattern}$"),
]
VariableName = Annotated[
    str,
    PlainValidator(_name_validator(VARIABLE, "letters, digits and '_', not starting with a digit")),
    json_schema_type("variable", type="string", pattern=f"^{VARIABLE.pattern}$"),
]
Line = Annotated[
    str, PlainValidator(_parse_line), json_schema_type("line", type="string", minLength=1, pattern=r"^[^\n]*\S[^\n]*\n*$")
]
QueryText = Annotated[
    str, PlainValidator(_parse_query_text), json_schema_type("query", type="string", minLength=1, pattern=r"\S")
]
Text = Annotated[str, PlainValidator(_parse_string), json_schema_type("text", type="string")]
Scalar = Annotated[
    str | float | bool, PlainValidator(_parse_scalar), json_schema_type("scalar", type=["string", "number", "boolean"])
]
ParameterText = Annotated[
    str | float | bool,
    PlainValidator(_parse_fault_parameter),
    json_schema_type(
        "scalar or list of names",
        anyOf=[{"type": ["string", "number", "boolean"]}, {"type": "array", "items": {"type": "string"}, "minItems": 1}],
    ),
]
Version = Annotated[int, PlainValidator(_parse_version), json_schema_type("integer", const=1)]


def discriminate_by_key(*keys: str, what: str) -> Discriminator:
    """Return a discriminator that picks a union variant by which of ``keys`` a mapping has.

    A misspelt key counts as the closest one. ``what`` names the union in the error message.
    """

    def choose(value: Any) -> str | None:
        """Return the pydantic union tag for a YAML mapping, from the first key that identifies a variant, or None."""
        if not isinstance(value, dict):
            return None
        exact = next((name for name in keys if name in value), None)
        if exact is not None:
            return TAG_PREFIX + exact
        close = (name for written in value for name in close_names(str(written), keys))
        found = next(close, None)
        return None if found is None else TAG_PREFIX + found

    expected = f"{what} is a mapping with one of the keys {', '.join(keys)}"
    return Discriminator(choose, custom_error_type="union", custom_error_message=expected)


def format_flow_yaml(value: object) -> str:
    """Format a value as one line of flow-style YAML for display, omitting quotes where possible."""
    match value:
        case str():
            return value if value.isprintable() else json.dumps(value, ensure_ascii=False)
        case dict():
            return "{" + ", ".join(f"{key}: {format_flow_yaml(item)}" for key, item in value.items()) + "}"
        case list():
            return "[" + ", ".join(format_flow_yaml(item) for item in value) + "]"
        case bool():
            return str(value).lower()
        case _:
            pass
    return str(value)
