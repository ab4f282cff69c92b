"""Floating-point arithmetic as Go does it, where Python would raise: division by zero, overflow, domains, NaN.

Also compensated summation (Neumaier's variant of Kahan's), as Prometheus uses for sums, means and regressions.
"""

import math
import operator
from collections.abc import Callable, Iterable
from typing import Final

NAN: Final = math.nan
INF: Final = math.inf


def divide(left: float, right: float) -> float:
    """Divide as Go does: division by zero gives an infinity or NaN."""
    if right != 0:
        return left / right
    if left == 0 or math.isnan(left):
        return NAN
    return math.copysign(INF, left) * math.copysign(1, right)


def modulo(left: float, right: float) -> float:
    """Return the remainder as Go's math.Mod does: NaN for a zero divisor or an infinite dividend."""
    if right == 0 or math.isinf(left):
        return NAN
    return math.fmod(left, right)


def power(left: float, right: float) -> float:
    """Raise ``left`` to the power ``right`` as Go's math.Pow does, with an infinity or NaN instead of an error."""
    try:
        return math.pow(left, right)
    except OverflowError:
        return -INF if left < 0 and math.fmod(right, 2) != 0 else INF
    except ValueError:
        if left != 0:
            return NAN
        odd = math.isfinite(right) and math.fmod(right, 2) in {-1.0, 1.0}
        return math.copysign(INF, left) if odd else INF


ARITHMETIC: Final[dict[str, Callable[[float, float], float]]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "/": divide,
    "%": modulo,
    "^": power,
}
COMPARE: Final[dict[str, Callable[[float, float], bool]]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def floor(value: float) -> float:
    """Round down, preserving NaN, infinities and signed zero."""
    return float(math.floor(value)) if math.isfinite(value) and value != 0 else value


def ceil(value: float) -> float:
    """Round up, preserving NaN, infinities and the sign."""
    return math.copysign(math.ceil(value), value) if math.isfinite(value) else value


def sign(value: float) -> float:
    """Implement PromQL's ``sgn``: return 1 or -1 by the value's sign, and leave zero and NaN unchanged."""
    return value if value == 0 or math.isnan(value) else math.copysign(1.0, value)


def exp(value: float) -> float:
    """Return e to the power ``value``, or infinity instead of an overflow error."""
    try:
        return math.exp(value)
    except OverflowError:
        return INF


def sqrt(value: float) -> float:
    """Return the square root, or NaN instead of an error for a negative value."""
    return NAN if value < 0 else math.sqrt(value)


def safe_logarithm(function: Callable[[float], float]) -> Callable[[float], float]:
    """Wrap a logarithm so that it returns -Inf for zero and NaN for negative values, instead of raising."""

    def log(value: float) -> float:
        """Return the logarithm, or -Inf for zero and NaN for a negative value."""
        if value == 0:
            return -INF
        return NAN if value < 0 else function(value)

    return log


MATHS: Final[dict[str, Callable[[float], float]]] = {
    "abs": abs,
    "ceil": ceil,
    "floor": floor,
    "sgn": sign,
    "exp": exp,
    "ln": safe_logarithm(math.log),
    "log2": safe_logarithm(math.log2),
    "log10": safe_logarithm(math.log10),
    "sqrt": sqrt,
}


def minimum(left: float, right: float) -> float:
    """Return the smaller value as Go's math.Min does: -Inf wins over NaN, and NaN over any other value."""
    if -INF in (left, right):
        return -INF
    return NAN if math.isnan(left) or math.isnan(right) else min(left, right)


def maximum(left: float, right: float) -> float:
    """Return the larger value as Go's math.Max does: +Inf wins over NaN, and NaN over any other value."""
    if INF in (left, right):
        return INF
    return NAN if math.isnan(left) or math.isnan(right) else max(left, right)


def round_to(value: float, nearest: float) -> float:
    """Round to the nearest multiple of ``nearest``, with ties up. As in Prometheus, the inverse keeps tenths exact."""
    inverse = divide(1.0, nearest)
    return divide(floor(value * inverse + 0.5), inverse)


def add_compensated(increment: float, total: float, compensation: float) -> tuple[float, float]:
    """Perform one step of Kahan-Neumaier summation, and return the new total and compensation."""
    new = total + increment
    if math.isinf(new):
        return new, 0.0
    if abs(total) >= abs(increment):
        return new, compensation + ((total - new) + increment)
    return new, compensation + ((increment - new) + total)


def compensated_sum(values: Iterable[float]) -> float:
    """Sum values with Kahan-Neumaier compensation for rounding errors."""
    total = compensation = 0.0
    for value in filter(None, values):  # most rates are zero, which changes nothing
        total, compensation = add_compensated(value, total, compensation)
    return total if math.isinf(total) else total + compensation


def mean(values: list[float]) -> float:
    """Return the arithmetic mean. A running mean is used only if the sum of finite values would overflow."""
    total = compensated_sum(values)
    if math.isfinite(total) or not all(map(math.isfinite, values)):
        return total / len(values)
    running = compensation = 0.0
    for count, value in enumerate(values, start=1):
        running, compensation = add_compensated(value / count - running / count, running, compensation)
    return running + compensation


def variance(values: list[float]) -> float:
    """Return the population variance by Welford's method, as Prometheus's ``stdvar`` does."""
    average = values[0]
    squares = 0.0 if math.isfinite(average) else NAN
    for count, value in enumerate(values[1:], start=2):
        delta = value - average
        average += delta / count
        squares += delta * (value - average)
    return squares / len(values)


def compensated_variance(values: list[float]) -> float:
    """Return the population variance with compensated sums, as Prometheus's ``stdvar_over_time`` does."""
    average = average_lost = squares = squares_lost = 0.0
    for count, value in enumerate(values, start=1):
        delta = value - (average + average_lost)
        average, average_lost = add_compensated(delta / count, average, average_lost)
        squares, squares_lost = add_compensated(delta * (value - (average + average_lost)), squares, squares_lost)
    return (squares + squares_lost) / len(values)


def smallest(values: Iterable[float]) -> float:
    """Return the smallest value that is not NaN, or NaN if there is none."""
    return min((value for value in values if not math.isnan(value)), default=NAN)


def largest(values: Iterable[float]) -> float:
    """Return the largest value that is not NaN, or NaN if there is none."""
    return max((value for value in values if not math.isnan(value)), default=NAN)


def quantile(q: float, values: Iterable[float]) -> float:
    """Return the ``q``-quantile by linear interpolation. NaN sorts first, and ``q`` outside 0 to 1 gives -Inf or +Inf."""
    ordered = sorted(values, key=lambda value: (not math.isnan(value), 0.0 if math.isnan(value) else value))
    if not ordered or math.isnan(q):
        return NAN
    if q < 0 or q > 1:
        return -INF if q < 0 else INF
    rank = q * (len(ordered) - 1)
    lower = max(0, math.floor(rank))
    upper = min(len(ordered) - 1, lower + 1)
    weight = rank - math.floor(rank)
    return ordered[lower] * (1 - weight) + ordered[upper] * weight
