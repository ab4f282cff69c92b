"""The exact probability that failures cluster somewhere in a series of runs although nothing changed.

Most series have some position that looks bad. Multiplying the smallest p-value by the number of positions is a safe but coarse
bound: with few failures, hardly any position can look that bad. Here each ordering of the runs counts once, however many of its
positions look bad.
"""

from __future__ import annotations

from math import exp, lgamma
from typing import Final

MAX_SERIES: Final = 40_000
"""The maximum size of a series, as runs times failures. A larger series does not need the exact p-value."""
_ROUNDED: Final = 1 + 1e-9


def chance_anywhere(runs: int, failures: int, p: float, *, side: int) -> float | None:
    """Return the share of run orderings in which Fisher's test gives ``p`` or less at some position.

    Both directions count. ``min_side`` is the minimum number of runs on each side of a position. Return None if the series is
    too long.
    """
    if runs * failures > MAX_SERIES:
        return None
    before, reached = {0: 1.0}, 0.0
    for place in range(1, runs - side + 1):
        left = runs - place + 1
        after: dict[int, float] = {}
        for failed, share in before.items():
            bad = (failures - failed) / left
            if bad < 1:
                after[failed] = after.get(failed, 0.0) + share * (1 - bad)
            if bad > 0:
                after[failed + 1] = after.get(failed + 1, 0.0) + share * bad
        if place >= side:
            few, many = _edges(runs, failures, place, p * _ROUNDED)
            reached += sum(share for failed, share in after.items() if not few < failed < many)
            after = {failed: share for failed, share in after.items() if few < failed < many}
        before = after
    return min(1.0, reached)


def _edges(runs: int, failures: int, place: int, p: float) -> tuple[int, int]:
    """Return the lower and upper critical values for the number of failures before a position.

    A count up to the first value, or from the second value upwards, has a tail probability of at most ``p``.
    """
    least, most = max(0, failures - (runs - place)), min(failures, place)
    few, tail = least - 1, 0.0
    while few < most and (tail := tail + _share(runs, failures, place, few + 1)) <= p:
        few += 1
    many, tail = most + 1, 0.0
    while many > least and (tail := tail + _share(runs, failures, place, many - 1)) <= p:
        many -= 1
    return few, many


def _share(runs: int, failures: int, place: int, failed: int) -> float:
    """Return the probability that exactly ``failed`` of the failures fall into the first ``position`` runs."""
    ways = _ways(failures, failed) + _ways(runs - failures, place - failed) - _ways(runs, place)
    return exp(ways)


def _ways(of: int, some: int) -> float:
    """Return the natural logarithm of n choose k."""
    return lgamma(of + 1) - lgamma(some + 1) - lgamma(of - some + 1)
