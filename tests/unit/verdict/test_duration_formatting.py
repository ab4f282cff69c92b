"""Tests formatting durations, intervals and lists for people."""

from decimal import Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.base.formatting import (
    format_duration,
    format_interval,
    format_list,
    format_lower_bound,
    format_share,
    format_upper_bound,
)

_UNITS = {"s": 10**9, "ms": 10**6, "µs": 10**3, "ns": 1}


@pytest.mark.parametrize(
    ("ns", "text"),
    [
        (0, "0 s"),
        (1_418_000_000, "1.42 s"),
        (500_000_000, "500 ms"),
        (1_500_000_000, "1.5 s"),
        (99_950, "100 µs"),
        (65_432_000_000, "65.4 s"),
        (110_000_000_000, "110 s"),
        (125_000_000_000, "2 min 5 s"),
        (180_000_000_000, "3 min"),
        (12, "12 ns"),
    ],
)
def test_three_significant_digits_in_one_unit(ns: int, text: str) -> None:
    """A duration is formatted with three significant digits in the best-fitting unit."""
    assert format_duration(ns) == text


@given(st.integers(1, 119 * 10**9))
def test_bounds_stay_true_when_they_are_rounded(ns: int) -> None:
    """Rounding never raises a lower bound or lowers an upper bound."""

    def read(text: str) -> Decimal:
        number, unit = text.split()
        return Decimal(number) * _UNITS[unit]

    assert read(format_lower_bound(ns)) <= ns <= read(format_upper_bound(ns))


def test_intervals_and_lists() -> None:
    """An interval uses the unit of its upper bound, and a long list is shortened with a count."""
    assert format_interval(1_421_000_000, 1_629_000_000) == "1.42–1.63 s"
    assert format_interval(0, 1_629_000_000) == "0–1.63 s"
    assert format_interval(100 * 10**9, 130 * 10**9) == "100 s – 2 min 10 s"
    assert format_list(["a", "b", "c", "d", "e", "f"]) == "a, b, c, d and 2 more"
    assert format_share(0.0123) == "1.23 %"
