"""Suggests the correct spelling for a parameter value such as ``4MB``, ``1 hour`` or ``0.5``.

Only values that the parameter accepts are suggested.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterator
from typing import Final

from meshkit_chaos.faults.parameters import Parameter, ParameterValue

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
        yield from difflib.get_close_matches(str(value), parameter.choices, n=1)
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
