"""Formatting of durations in ns, percentages, lists and tables for display. Numbers have three significant digits."""

from collections.abc import Iterable, Sequence
from decimal import ROUND_CEILING, ROUND_FLOOR, ROUND_HALF_EVEN, Context, Decimal
from typing import Final, Literal

from rich.cells import cell_len, set_cell_size

Rounding = Literal["ROUND_CEILING", "ROUND_FLOOR", "ROUND_HALF_EVEN"]

PLACEHOLDER: Final = "…"
"""Stands in a suggested command for a value that the user must fill in."""
_UNITS: Final = ((10**9, "s"), (10**6, "ms"), (10**3, "µs"), (1, "ns"))
_MINUTE: Final = 60 * 10**9
_MAX_LISTED: Final = 4


def format_duration(ns: int, *, rounding: Rounding = ROUND_HALF_EVEN) -> str:
    """Format a duration to three significant digits, such as ``1.42 s``, ``500 ms`` or ``2 min 5 s``."""
    if abs(ns) >= 2 * _MINUTE:
        minutes, rest = divmod(int(_round_to_integer(Decimal(ns) / 10**9, rounding)), 60)
        return f"{minutes} min {rest} s" if rest else f"{minutes} min"
    size, unit = _choose_unit(ns)
    return f"{_format_three_digits(Decimal(ns) / size, rounding)} {unit}"


def format_lower_bound(ns: int) -> str:
    """Format a duration rounded down, so that it stays a true lower bound."""
    return format_duration(ns, rounding=ROUND_FLOOR)


def format_upper_bound(ns: int) -> str:
    """Format a duration rounded up, so that it stays a true upper bound."""
    return format_duration(ns, rounding=ROUND_CEILING)


def format_interval(lo: int, hi: int) -> str:
    """Format a range of durations in ns, rounded outwards and in the unit of its upper end: ``1.42–1.63 s``."""
    if lo == hi:
        return format_duration(hi)
    if abs(hi) >= 2 * _MINUTE:
        return f"{format_lower_bound(lo)} – {format_upper_bound(hi)}"
    size, unit = _choose_unit(hi)
    low, high = _format_three_digits(Decimal(lo) / size, ROUND_FLOOR), _format_three_digits(Decimal(hi) / size, ROUND_CEILING)
    return f"{low}–{high} {unit}"


def format_measured_time(lo: int, hi: int | None) -> str:
    """Format a measured time as an interval, or as ``more than 3.2 s`` if it has no upper bound."""
    return f"more than {format_lower_bound(lo)}" if hi is None else format_interval(lo, hi)


def format_injection_offset(offset: int, spread: int) -> str:
    """Describe when a fault is injected, such as ``6.2 s into a window of 10 s``.

    ``offset`` is the delay after the baseline phase, and ``spread`` is the length of the window of possible injection times,
    both in ns. The result is empty if both are zero.
    """
    if spread:
        return f"{format_duration(offset)} into a window of {format_duration(spread)}"
    return f"{format_duration(offset)} after the baseline" if offset else ""


def format_share(share: float) -> str:
    """Format a fraction as a percentage, such as ``1.2 %``."""
    return f"{_format_three_digits(Decimal(share * 100))} %"


def format_list(items: Iterable[str]) -> str:
    """Join the first few items and count the rest: ``a, b, c, d and 3 more``."""
    names = list(items)
    more = f" and {len(names) - _MAX_LISTED} more" if len(names) > _MAX_LISTED else ""
    return ", ".join(names[:_MAX_LISTED]) + more


def format_count(count: int, noun: str) -> str:
    """Format a count with its noun in the singular or plural: ``1 run``, ``2 runs``."""
    return f"{count} {noun}" + ("" if count == 1 else "s")


def format_table(rows: Sequence[Sequence[str]], *, gap: int = 2) -> list[str]:
    """Return one line for each row, with left-aligned columns that are ``gap`` spaces apart.

    Unlike ``rich.table``, it never wraps or cuts a cell, so that the output can be searched line by line.
    """
    widths = [max(map(cell_len, column)) for column in zip(*rows, strict=True)]
    return [(" " * gap).join(map(set_cell_size, row, widths, strict=True)).rstrip() for row in rows]


def _choose_unit(ns: int) -> tuple[int, str]:
    """Return the size in ns and the symbol of the largest time unit that fits a duration."""
    return next(((size, unit) for size, unit in _UNITS if abs(ns) >= size), (10**9, "s"))


def _format_three_digits(value: Decimal, rounding: Rounding = ROUND_HALF_EVEN) -> str:
    """Format a number to three significant digits, without trailing zeros. Integer digits are never dropped."""
    if value == 0:
        return "0"
    if abs(value) >= 100:
        return f"{_round_to_integer(value, rounding)}"
    text = f"{Context(prec=3, rounding=rounding).create_decimal(value):f}"
    return text.rstrip("0").rstrip(".") if "." in text else text


def _round_to_integer(value: Decimal, rounding: Rounding) -> Decimal:
    return value.quantize(Decimal(1), rounding=rounding)
