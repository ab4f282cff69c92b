"""The exact probability that failures cluster somewhere in a series of runs although nothing changed.

Most series have some position that looks bad. Multiplying the smallest p-value by the number of positions is a safe but coarse
bound: with few failures, hardly any position can look that bad. Here each ordering of the runs counts once, however many of its
positions look bad.
"""

from math import exp, lgamma
from typing import Final

MAX_SERIES_SIZE: Final = 40_000
"""The maximum size of a series, as runs times failures. A larger series does not need the exact p-value."""
_ROUNDING_MARGIN: Final = 1 + 1e-9


def exact_series_p_value(runs: int, failures: int, p: float, *, min_side: int) -> float | None:
    """Return the share of run orderings in which Fisher's test gives ``p`` or less at some position.

    Both directions count. ``min_side`` is the minimum number of runs on each side of a position. Return None if the series is
    too long.
    """
    if runs * failures > MAX_SERIES_SIZE:
        return None
    before, reached = {0: 1.0}, 0.0
    for position in range(1, runs - min_side + 1):
        remaining = runs - position + 1
        after: dict[int, float] = {}
        for failed, share in before.items():
            bad = (failures - failed) / remaining
            if bad < 1:
                after[failed] = after.get(failed, 0.0) + share * (1 - bad)
            if bad > 0:
                after[failed + 1] = after.get(failed + 1, 0.0) + share * bad
        if position >= min_side:
            low, high = _critical_counts(runs, failures, position, p * _ROUNDING_MARGIN)
            reached += sum(share for failed, share in after.items() if not low < failed < high)
            after = {failed: share for failed, share in after.items() if low < failed < high}
        before = after
    return min(1.0, reached)


def _critical_counts(runs: int, failures: int, position: int, p: float) -> tuple[int, int]:
    """Return the lower and upper critical values for the number of failures before a position.

    A count up to the first value, or from the second value upwards, has a tail probability of at most ``p``.
    """
    minimum, maximum = max(0, failures - (runs - position)), min(failures, position)
    low, tail = minimum - 1, 0.0
    while low < maximum and (tail := tail + _hypergeometric_pmf(runs, failures, position, low + 1)) <= p:
        low += 1
    high, tail = maximum + 1, 0.0
    while high > minimum and (tail := tail + _hypergeometric_pmf(runs, failures, position, high - 1)) <= p:
        high -= 1
    return low, high


def _hypergeometric_pmf(runs: int, failures: int, position: int, failed: int) -> float:
    """Return the probability that exactly ``failed`` of the failures fall into the first ``position`` runs."""
    log_probability = (
        _log_binomial(failures, failed) + _log_binomial(runs - failures, position - failed) - _log_binomial(runs, position)
    )
    return exp(log_probability)


def _log_binomial(n: int, k: int) -> float:
    """Return the natural logarithm of n choose k."""
    return lgamma(n + 1) - lgamma(k + 1) - lgamma(n - k + 1)
