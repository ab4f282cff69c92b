"""Formats durations in ns, percentages and lists for people, with three significant digits and one unit."""

from __future__ import annotations

from collections.abc import Iterable
from decimal import ROUND_CEILING, ROUND_FLOOR, ROUND_HALF_EVEN, Context, Decimal
from typing import Final, Literal

Rounding = Literal["ROUND_CEILING", "ROUND_FLOOR", "ROUND_HALF_EVEN"]

_UNITS: Final = ((10**9, "s"), (10**6, "ms"), (10**3, "µs"), (1, "ns"))
_MINUTE: Final = 60 * 10**9
_NAMED: Final = 4


def say(ns: int, *, rounding: Rounding = ROUND_HALF_EVEN) -> str:
    """Format a duration to three significant digits, such as ``1.42 s``, ``500 ms`` or ``2 min 5 s``."""
    if abs(ns) >= 2 * _MINUTE:
        minutes, rest = divmod(int(_whole(Decimal(ns) / 10**9, rounding)), 60)
        return f"{minutes} min {rest} s" if rest else f"{minutes} min"
    size, unit = _unit(ns)
    return f"{_three_digits(Decimal(ns) / size, rounding)} {unit}"


def at_least(ns: int) -> str:
    """Format a duration rounded down, so that it stays a true lower bound."""
    return say(ns, rounding=ROUND_FLOOR)


def at_most(ns: int) -> str:
    """Format a duration rounded up, so that it stays a true upper bound."""
    return say(ns, rounding=ROUND_CEILING)


def say_between(lo: int, hi: int) -> str:
    """Format a range of durations in ns, rounded outwards and in the unit of its upper end: ``1.42–1.63 s``."""
    if lo == hi:
        return say(hi)
    if abs(hi) >= 2 * _MINUTE:
        return f"{at_least(lo)} – {at_most(hi)}"
    size, unit = _unit(hi)
    low, high = _three_digits(Decimal(lo) / size, ROUND_FLOOR), _three_digits(Decimal(hi) / size, ROUND_CEILING)
    return f"{low}–{high} {unit}"


def say_time(lo: int, hi: int | None) -> str:
    """Format a measured time as an interval, or as ``more than 3.2 s`` if it has no upper bound."""
    return f"more than {at_least(lo)}" if hi is None else say_between(lo, hi)


def say_moment(moment: int, spread: int) -> str:
    """Format an injection offset, such as ``6.2 s into a window of 10 s``. Empty if there is no offset or window."""
    if spread:
        return f"{say(moment)} into a window of {say(spread)}"
    return f"{say(moment)} after the baseline" if moment else ""


def say_share(share: float) -> str:
    """Format a fraction as a percentage, such as ``1.2 %``."""
    return f"{_three_digits(Decimal(share * 100))} %"


def listed(items: Iterable[str]) -> str:
    """Join the first few items and count the rest: ``a, b, c, d and 3 more``."""
    known = list(items)
    more = f" and {len(known) - _NAMED} more" if len(known) > _NAMED else ""
    return ", ".join(known[:_NAMED]) + more


def counted(count: int, noun: str) -> str:
    """Format a count with its noun in the singular or plural: ``1 run``, ``2 runs``."""
    return f"{count} {noun}" + ("" if count == 1 else "s")


def _unit(ns: int) -> tuple[int, str]:
    """Return the size in ns and the symbol of the largest time unit that fits a duration."""
    return next(((size, unit) for size, unit in _UNITS if abs(ns) >= size), (10**9, "s"))


def _three_digits(value: Decimal, rounding: Rounding = ROUND_HALF_EVEN) -> str:
    """Format a number to three significant digits, without trailing zeros. Integer digits are never dropped."""
    if value == 0:
        return "0"
    if abs(value) >= 100:
        return f"{_whole(value, rounding)}"
    text = f"{Context(prec=3, rounding=rounding).create_decimal(value):f}"
    return text.rstrip("0").rstrip(".") if "." in text else text


def _whole(value: Decimal, rounding: Rounding) -> Decimal:
    return value.quantize(Decimal(1), rounding=rounding)
