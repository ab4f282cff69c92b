"""PromQL functions over the samples in a range: the ``_over_time`` family, ``rate``, ``increase`` and the like.

Each takes a window and returns a number per second (per range for increase, delta and idelta), or None if there are too few
samples. Extrapolation follows Prometheus: to the ends of the range if samples lie within 1.1 mean spacings of them, by half a
spacing otherwise, and never beyond the time at which a counter would have been zero.
"""

import math
from collections.abc import Callable
from itertools import pairwise
from typing import Final

from msgspec import Struct

from meshkit_chaos.slo.promql.floats import compensated_sum, compensated_variance, divide, largest, mean, smallest
from meshkit_chaos.slo.promql.storage import EvaluationSettings, Labels

# The samples of one series in a range, and the functions of their values: ``…_over_time``, resets and changes.
#
# A window is never empty and holds no staleness markers. A series without samples in the range has no window, and so no result.


class Window(Struct, frozen=True):
    """The samples of one series in a range. ``start_ns`` and ``end_ns`` are the range's ends, after the offset.

    ``omitted`` counts the samples that are left out because they do not matter to the ``OUTLINE_FUNCTIONS``.
    """

    labels: Labels
    times: list[int]
    values: list[float]
    start_ns: int
    end_ns: int
    omitted: int = 0


OUTLINE_FUNCTIONS: Final = frozenset({"rate", "increase", "delta", "resets"})
"""The functions that need only the ends of a range, the samples around each decrease, and the number of samples."""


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


_NS_PER_SECOND: Final = 10**9
_EXTRAPOLATION_THRESHOLD: Final = 1.1  # in mean spacings from the range's end


def _extrapolated_change(window: Window, settings: EvaluationSettings, *, counter: bool) -> float | None:
    """Return a series' change over a time range, extrapolated as in Prometheus; None with fewer than two samples.

    With ``counter``, a decrease is treated as a counter reset.
    """
    times, values = window.times, window.values
    if len(times) < 2:
        return None
    result = values[-1] - values[0]
    if counter:
        for before, now in pairwise(values):
            if now < before:
                result += before
    if not result:
        return result
    sampled = (times[-1] - times[0]) / _NS_PER_SECOND
    spacing = sampled / (len(times) + window.omitted - 1)
    to_start = (times[0] - window.start_ns) / _NS_PER_SECOND
    to_end = (window.end_ns - times[-1]) / _NS_PER_SECOND
    to_zero = sampled * (values[0] / result) if counter and result > 0 and values[0] >= 0 else math.inf
    if settings.closed:
        # Prometheus 2 applies the zero point first, which can bring a distant start within the threshold.
        to_start = min(to_start, to_zero)
        to_start = to_start if to_start < spacing * _EXTRAPOLATION_THRESHOLD else spacing / 2
    else:
        to_start = to_start if to_start < spacing * _EXTRAPOLATION_THRESHOLD else spacing / 2
        to_start = min(to_start, to_zero)
    to_end = to_end if to_end < spacing * _EXTRAPOLATION_THRESHOLD else spacing / 2
    return result * ((sampled + to_start + to_end) / sampled)


def _rate(window: Window, settings: EvaluationSettings) -> float | None:
    """Implement PromQL's ``rate``: a counter's average increase per second."""
    increase = _extrapolated_change(window, settings, counter=True)
    return None if increase is None else increase / ((window.end_ns - window.start_ns) / _NS_PER_SECOND)


def _increase(window: Window, settings: EvaluationSettings) -> float | None:
    """Implement PromQL's ``increase``: a counter's increase over the range."""
    return _extrapolated_change(window, settings, counter=True)


def _delta(window: Window, settings: EvaluationSettings) -> float | None:
    """Implement PromQL's ``delta``: a gauge's change over the range."""
    return _extrapolated_change(window, settings, counter=False)


def _irate(window: Window, _: EvaluationSettings) -> float | None:
    """Implement PromQL's ``irate``: a counter's increase per second between its last two samples."""
    if len(window.times) < 2:
        return None
    before, now = window.values[-2:]
    return (now if now < before else now - before) / ((window.times[-1] - window.times[-2]) / _NS_PER_SECOND)


def _idelta(window: Window, _: EvaluationSettings) -> float | None:
    """Implement PromQL's ``idelta``: the difference between the last two samples."""
    return None if len(window.times) < 2 else window.values[-1] - window.values[-2]


def _deriv(window: Window, _: EvaluationSettings) -> float | None:
    """Implement PromQL's ``deriv``: the slope per second of the least-squares line."""
    # Times are relative to the first sample, to keep their squares exact.
    return _linear_regression(window, window.times[0])[0] if len(window.values) > 1 else None


def predict_linear(window: Window, at_ns: int, seconds: float) -> float | None:
    """Implement PromQL's ``predict_linear``: extrapolate a series to ``seconds`` after ``at_ns`` by least squares.

    Returns None with fewer than two samples.
    """
    if len(window.values) < 2:
        return None
    slope, intercept = _linear_regression(window, at_ns)
    return slope * seconds + intercept


def _linear_regression(window: Window, origin_ns: int) -> tuple[float, float]:
    """Return the slope of the least-squares line, and its value at ``origin_ns``."""
    values = window.values
    if all(value == values[0] for value in values):
        return (math.nan, math.nan) if math.isinf(values[0]) else (0.0, values[0])
    xs = [(time - origin_ns) / _NS_PER_SECOND for time in window.times]
    sum_x, sum_y = compensated_sum(xs), compensated_sum(values)
    sum_xy = compensated_sum([x * y for x, y in zip(xs, values, strict=True)])
    sum_xx = compensated_sum([x * x for x in xs])
    count = float(len(xs))
    slope = divide(sum_xy - sum_x * sum_y / count, sum_xx - sum_x * sum_x / count)
    return slope, sum_y / count - slope * sum_x / count


RATES: Final[dict[str, Callable[[Window, EvaluationSettings], float | None]]] = {
    "rate": _rate,
    "increase": _increase,
    "delta": _delta,
    "irate": _irate,
    "idelta": _idelta,
    "deriv": _deriv,
}
