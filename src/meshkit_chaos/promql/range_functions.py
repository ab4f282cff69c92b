"""The samples of one series in a range, and the functions of their values: ``…_over_time``, resets and changes.

A window is never empty and holds no staleness markers. A series without samples in the range has no window, and so no result.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from itertools import pairwise
from typing import Final

from msgspec import Struct

from meshkit_chaos.promql.go_float_arithmetic import compensated_sum, compensated_variance, largest, mean, smallest
from meshkit_chaos.promql.series_and_storage_types import Labels


class Window(Struct, frozen=True):
    """The samples of one series in a range. ``start_ns`` and ``end_ns`` are the range's ends, after the offset."""

    labels: Labels
    times: list[int]
    values: list[float]
    start_ns: int
    end_ns: int


def _count_changes(values: list[float]) -> float:
    """Implement PromQL's ``changes``: count how often the value differs from the previous one."""
    return float(sum(now != before and not (math.isnan(now) and math.isnan(before)) for before, now in pairwise(values)))


def _count_resets(values: list[float]) -> float:
    """Implement PromQL's ``resets``: count how often the value decreases."""
    return float(sum(now < before for before, now in pairwise(values)))


OVER_TIME: Final[dict[str, Callable[[list[float]], float]]] = {
    "avg_over_time": mean,
    "min_over_time": smallest,
    "max_over_time": largest,
    "sum_over_time": compensated_sum,
    "count_over_time": lambda values: float(len(values)),
    "last_over_time": lambda values: values[-1],
    "present_over_time": lambda values: 1.0 if values else math.nan,
    "stddev_over_time": lambda values: math.sqrt(compensated_variance(values)),
    "stdvar_over_time": compensated_variance,
    "changes": _count_changes,
    "resets": _count_resets,
}
