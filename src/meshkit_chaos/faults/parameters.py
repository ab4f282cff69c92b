"""The types and validation of fault parameters, with suggestions for misspelt values.

A value as written in YAML (``100ms``, ``5%``, ``10mbit``, a number or a word) is converted to a number in the parameter's unit.
An invalid value raises ValueError with the expected form. Lint, the faults and ramps all use this module.
"""

import difflib
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final, Literal, assert_never

from meshkit_chaos.slo import Duration, Ratio

ParameterValue = str | float | bool
ParameterType = Literal[
    "duration",
    "ratio",
    "integer",
    "number",
    "rate",
    "size",
    "choice",
    "flag",
    "port",
    "names",
    "lever",
    "program",
    "pattern",
    "glob",
    "status",
    "headers",
    "text",
]

_RATE: Final = re.compile(r"\s*(\d+(?:\.\d+)?)\s*(bit|kbit|mbit|gbit)\s*")
_RATE_UNITS: Final = {"bit": 1, "kbit": 10**3, "mbit": 10**6, "gbit": 10**9}
_SIZE: Final = re.compile(r"\s*(\d+(?:\.\d+)?)\s*(b|kb|mb|gb)\s*")
_SIZE_UNITS: Final = {"b": 1, "kb": 2**10, "mb": 2**20, "gb": 2**30}
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,63}")
_HEADER_LINE: Final = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+:[\t -~]*")
_TYPE_DESCRIPTIONS: Final = {
    "duration": "a duration such as 5s",
    "ratio": "a share such as 5%",
    "rate": "a rate such as 10mbit (bits per second)",
    "size": "a size such as 64mb (1mb is 1024kb)",
    "integer": "an integer",
    "number": "a number",
    "flag": "true or false",
    "status": "an HTTP error status from 400 to 599",
    "headers": "HTTP header lines, such as 'Retry-After: 2'",
    "text": "text",
    "port": "the name of a port, such as client",
    "names": "comma-separated names, such as node-2, node-3",
    "lever": "the name of a custom action, such as drain",
    "program": "the name of a program, such as postgres",
    "pattern": "a regular expression, such as --port=[0-9]+",
    "glob": "a path or glob relative to the member's directory, without `..` or variables, such as data/*.wal",
}


def parse_rate(text: str) -> int:
    """Parse a rate such as ``512kbit``, ``10mbit`` or ``1gbit`` to bits per second. Raises ValueError."""
    found = _RATE.fullmatch(text)
    if found is None:
        raise ValueError(f"{text!r} is not a rate; expected bits per second, such as 512kbit, 10mbit or 1gbit")
    return round(float(found[1]) * _RATE_UNITS[found[2]])


def rate_text(bits: float) -> str:
    """Format bits per second in the largest unit that needs no fraction."""
    whole = round(bits)
    for unit, size in reversed(_RATE_UNITS.items()):
        if whole >= size and whole % size == 0:
            return f"{whole // size}{unit}"
    return f"{whole}bit"


def parse_size(text: str) -> int:
    """Parse a size such as ``512kb``, ``64mb`` or ``1gb`` to bytes, in multiples of 1024. Raises ValueError."""
    found = _SIZE.fullmatch(text)
    if found is None:
        raise ValueError(f"{text!r} is not a size; expected bytes such as 512kb, 64mb or 1gb")
    return round(float(found[1]) * _SIZE_UNITS[found[2]])


def size_text(size: float) -> str:
    """Format a number of bytes in the largest unit that needs no fraction."""
    whole = round(size)
    for unit, factor in reversed(_SIZE_UNITS.items()):
        if whole >= factor and whole % factor == 0:
            return f"{whole // factor}{unit}"
    return f"{whole}b"


def names_in(text: str) -> tuple[str, ...]:
    """Split a comma-separated list such as ``node-2, node-3`` into unique names."""
    return tuple(dict.fromkeys(name.strip() for name in text.split(",")))


def headers_in(text: str) -> tuple[tuple[str, str], ...]:
    """Split lines such as ``Retry-After: 2`` into names and values."""
    return tuple((name, value.strip()) for name, _, value in (line.partition(":") for line in text.splitlines()))


_PARSERS: Final[dict[str, Callable[[str], float]]] = {
    "duration": lambda text: Duration.parse(text).seconds,
    "ratio": lambda text: Ratio.parse(text).value,
    "rate": parse_rate,
    "size": parse_size,
}
"""The parser for each parameter type that has a unit."""


def _is_valid_regex(text: str) -> bool:
    try:
        return bool(re.compile(text).pattern)
    except re.error:
        return False


def _is_relative_glob(text: str) -> bool:
    return text.isprintable() and "${" not in text and not {"", ".."} & set(text.split("/"))


_TEXT_VALIDATORS: Final[dict[str, Callable[[str], object]]] = {
    "port": _NAME.fullmatch,
    "lever": _NAME.fullmatch,
    "names": lambda text: all(map(_NAME.fullmatch, names_in(text))),
    "program": re.compile(r"[^\s/]+").fullmatch,
    "pattern": _is_valid_regex,
    "glob": _is_relative_glob,
    "headers": lambda text: all(map(_HEADER_LINE.fullmatch, text.splitlines())),
    "text": lambda _: True,
}
"""The validator for each parameter type whose values are text and not numbers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Parameter:
    """The definition of one parameter of a fault.

    The type determines how values are written: ``duration`` (``5s``), ``ratio`` (``5%``), ``rate`` (``10mbit``, in bits per
    second), ``size`` (``64mb``), ``integer``, ``number``, ``choice`` (one of ``choices``), ``flag`` (``true`` or ``false``),
    ``port`` and ``lever`` (names from the environment file), ``names`` (comma-separated members, clients and roles),
    ``program`` (a program name), ``pattern`` (a regular expression), ``glob`` (files in a member's directory),
    ``status`` (an HTTP error status), ``headers`` (HTTP header lines) or ``text``.

    Limits are inclusive, and are in seconds, a share from 0 to 1, bits per second, or bytes. A parameter without a default is
    required, unless it is ``optional``. ``gentler`` states whether a smaller or a larger value does less harm.
    """

    name: str
    type: ParameterType
    doc: str
    default: ParameterValue | None = None
    minimum: float | None = None
    maximum: float | None = None
    choices: tuple[str, ...] = ()
    gentler: Literal["less", "more"] = "less"
    optional: bool = False

    @property
    def has_degrees(self) -> bool:
        """Whether the fault parameter is numeric, so that its values can be ordered and interpolated."""
        return self.type not in {"choice", "flag", "status", *_TEXT_VALIDATORS}

    def number(self, value: ParameterValue) -> float:
        """Convert a value to a number in the parameter's unit: seconds, a share, bits per second or bytes.

        A choice becomes its index. Raises ValueError for an invalid value.
        """
        if self.type in _TEXT_VALIDATORS:
            if not isinstance(value, str) or not _TEXT_VALIDATORS[self.type](value):
                raise ValueError(f"expected {_TYPE_DESCRIPTIONS[self.type]}, got {_describe_value(value)}")
            return 0.0
        if self.type == "flag" and isinstance(value, bool):
            return float(value)
        if self.type == "choice":
            if value not in self.choices:
                raise ValueError(f"expected one of {', '.join(self.choices)}, got {_describe_value(value)}")
            return float(self.choices.index(str(value)))
        if isinstance(value, str) and self.type in _PARSERS:
            return _PARSERS[self.type](value)
        if isinstance(value, str | bool) or self.type in {*_PARSERS, "flag"}:
            raise ValueError(f"expected {_TYPE_DESCRIPTIONS[self.type]}, got {_describe_value(value)}")
        if (self.type == "integer" and value != int(value)) or (self.type == "status" and value not in range(400, 600)):
            raise ValueError(f"expected {_TYPE_DESCRIPTIONS[self.type]}, got {_describe_value(value)}")
        return value

    def reason_against(self, value: ParameterValue) -> str | None:
        """Return the reason why a value is invalid for this parameter, or None if it is valid."""
        try:
            number = self.number(value)
        except ValueError as error:
            return str(error)
        if self.minimum is not None and number < self.minimum:
            return f"{_format_value(value)} is below the minimum of {self.written(self.minimum)}"
        if self.maximum is not None and number > self.maximum:
            return f"{_format_value(value)} is above the maximum of {self.written(self.maximum)}"
        return None

    def written(self, number: float) -> str:
        """Format a number in the parameter's unit as it would be written in YAML."""
        match self.type:
            case "duration":
                return str(Duration.of_seconds(number))
            case "ratio":
                return str(Ratio(number))
            case "rate":
                return rate_text(number)
            case "size":
                return size_text(number)
            case "choice":
                return self.choices[int(number)]
            case "flag":
                return "true" if number else "false"
            case (
                "integer"
                | "number"
                | "port"
                | "names"
                | "lever"
                | "program"
                | "pattern"
                | "glob"
                | "status"
                | "headers"
                | "text"
            ):
                return f"{number:g}"
            case _:
                assert_never(self.type)

    def between(self, first: ParameterValue, last: ParameterValue, share: float) -> ParameterValue:
        """Interpolate linearly between two values, with ``share`` from 0 to 1, and return the result as written in YAML."""
        number = self.number(first) + (self.number(last) - self.number(first)) * share
        if self.type == "integer":
            return float(round(number))
        if self.type == "duration":
            number = round(number, 6)  # microseconds are readable and precise enough for a network
        return number if self.type == "number" else self.written(number)

    @property
    def limits(self) -> str:
        """A human-readable description of the allowed values. Empty if there are no limits."""
        if self.choices:
            return ", ".join(self.choices)
        low = self.written(self.minimum) if self.minimum is not None else ""
        high = self.written(self.maximum) if self.maximum is not None else ""
        if low and high:
            return f"{low} to {high}"
        return f"{low} or more" if low else f"at most {high}" if high else ""


def _format_value(value: ParameterValue) -> str:
    """Format a fault parameter's value for an error message, without trailing zeros."""
    return f"{value:g}" if isinstance(value, float) else str(value)


def _describe_value(value: ParameterValue) -> str:
    """Describe a value with its type for an error message, such as "the number 3"."""
    if isinstance(value, bool):
        return f"the boolean {str(value).lower()}"
    return repr(value) if isinstance(value, str) else f"the number {value:g}"


# Suggests the correct spelling for a parameter value such as ``4MB``, ``1 hour`` or ``0.5``.
#
# Only values that the parameter accepts are suggested.

_AMOUNT: Final = re.compile(r"\s*(\d+(?:[.,]\d+)?)\s*([a-zµ%]*)(?:/s| a second)?\s*", re.IGNORECASE)
_MULTIPLES: Final = {"": "", "k": "k", "m": "m", "g": "g", "ki": "k", "mi": "m", "gi": "g"}
_TIME_UNITS: Final = {
    "ms": ("ms", "msec", "millis"),
    "s": ("s", "sec"),
    "m": ("m", "min"),
    "h": ("h", "hr", "hour"),
    "d": ("d", "day"),
}
_FLAGS: Final = {"true": ("yes", "on", "1"), "false": ("no", "off", "0")}
_DEFAULT_UNITS: Final = {"duration": "s", "ratio": "%", "size": "mb", "rate": "mbit"}
"""The unit to assume for a number without one."""


def meant(parameter: Parameter, value: ParameterValue) -> str:
    """Suggest the valid spelling of a fault parameter's value, such as ``4mb`` for ``4MB``; "" if that is unclear."""

    def is_valid(proposal: str) -> bool:
        """Return whether the fault parameter accepts a suggested spelling of its value."""
        return parameter.reason_against(proposal == "true" if parameter.type == "flag" else proposal) is None

    return next(filter(is_valid, _candidate_spellings(parameter, value)), "")


def _candidate_spellings(parameter: Parameter, value: ParameterValue) -> Iterator[str]:
    """Yield possible corrections of a parameter value, without checking that they are valid."""
    if parameter.type == "choice":
        choices = {choice.lower(): choice for choice in parameter.choices}
        yield from map(choices.__getitem__, difflib.get_close_matches(str(value).lower(), choices, n=1))
    if parameter.type == "flag":
        yield from (flag for flag, words in _FLAGS.items() if str(value).lower().removesuffix(".0") in words)
    if isinstance(value, bool) or parameter.type not in _DEFAULT_UNITS:
        return
    if isinstance(value, int | float):
        if not value and parameter.type in {"size", "rate"}:
            yield "0b" if parameter.type == "size" else "0bit"
        yield f"{value * 100:g}%" if parameter.type == "ratio" and value < 1 else f"{value:g}{_DEFAULT_UNITS[parameter.type]}"
    elif (parts := re.fullmatch(r"(\d+(?:\.\d+)?)\s*ppm", value)) and parameter.type == "ratio":
        yield f"{float(parts[1]) / 10**4:g}%"
    elif (found := _AMOUNT.fullmatch(value)) is not None:
        unit = _UNIT_NORMALISERS[parameter.type](found[2].lower())
        if unit:
            yield f"{found[1].replace(',', '.')}{unit}"


def _normalise_time_unit(unit: str) -> str:
    """Return the standard spelling of a time unit, such as ``m`` for ``mins``, or "" if it is unknown."""
    return next((short for short, names in _TIME_UNITS.items() if unit.removesuffix("s") in names or unit in names), "")


def _normalise_size_unit(unit: str) -> str:
    """Return the standard spelling of a size unit, such as ``mb`` for ``mib``, or "" if it is unknown."""
    multiple = _MULTIPLES.get(unit.removesuffix("bytes").removesuffix("byte").removesuffix("b"))
    return "" if multiple is None else f"{multiple}b"


def _normalise_rate_unit(unit: str) -> str:
    """Return the standard spelling of a rate unit, or "" if it is unknown or, like ``mb``, could mean bytes."""
    found = re.fullmatch(r"([kmg]?)(?:bits?|bps)?", unit)
    return "" if found is None else f"{found[1]}bit"


_UNIT_NORMALISERS: Final[dict[str, Callable[[str], str]]] = {
    "duration": _normalise_time_unit,
    "ratio": lambda unit: "%" if unit in {"", "%", "percent"} else "",
    "size": _normalise_size_unit,
    "rate": _normalise_rate_unit,
}
