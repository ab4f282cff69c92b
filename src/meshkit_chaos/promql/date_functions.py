"""The date functions of PromQL. Each takes Unix time in seconds and returns a field of the date in UTC."""

from __future__ import annotations

import math
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Final

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def _days_in_month(date: datetime) -> int:
    next_month = date.replace(day=28) + timedelta(days=4)
    return (next_month - timedelta(days=next_month.day)).day


_FIELDS: Final[dict[str, Callable[[datetime], int]]] = {
    "minute": lambda date: date.minute,
    "hour": lambda date: date.hour,
    "day_of_week": lambda date: date.isoweekday() % 7,
    "day_of_month": lambda date: date.day,
    "day_of_year": lambda date: date.timetuple().tm_yday,
    "days_in_month": _days_in_month,
    "month": lambda date: date.month,
    "year": lambda date: date.year,
}


def date_field(function: str, seconds: float) -> float:
    """Apply a date function, such as ``hour``, to a Unix time. Return NaN if it is outside the years 1 to 9999."""
    try:
        return float(_FIELDS[function](_EPOCH + timedelta(seconds=int(seconds))))
    except (OverflowError, ValueError):
        return math.nan
