"""A deterministic permutation test of whether the recovery time depends on the injection offset.

In a system with a cycle, injections at nearly the same point of the cycle cause nearly the same recovery time. So for each
possible cycle length, the times are ordered by that point, and the steps between neighbours are summed, except the longest,
where the cycle restarts. If the offset has no influence, shuffled times give an equally small sum about half the time.

The false positive rate is at most ``SIGNIFICANCE_LEVEL``, even if the times drift or jump once between runs, because the
offsets of consecutive seeds alternate. The offsets of nightly runs need not, so do not use this test for them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from functools import lru_cache
from operator import itemgetter, sub
from typing import Final

SIGNIFICANCE_LEVEL: Final = 0.01
"""The probability of reporting a dependence where there is none."""
MIN_INJECTIONS: Final = 7
"""With fewer injections, no order of the times is rare enough to be significant."""
_SHUFFLES: Final = 999
_MIN_INJECTIONS_PER_CYCLE: Final = 3  # shorter cycles look like chance
_MAX_CYCLES: Final = 8  # per window, which should be about one cycle long
_LENGTHS_PER_CYCLE: Final = 4  # lengths tried between whole numbers of cycles per window


def depends_on_offset(injections: Sequence[tuple[int, int]], *, window: int) -> bool:
    """Return whether recovery times depend significantly on when within ``window`` the fault was injected.

    This is a permutation test. ``injections`` are pairs of injection offset and recovery time. Only the order of the times
    matters, so their unit is arbitrary.
    """
    if len(injections) < MIN_INJECTIONS or len({time for _, time in injections}) == 1:
        return False
    offsets = [offset for offset, _ in injections]
    ranks = _ranks([time for _, time in injections])
    orders = [itemgetter(order[-1], *order) for order in dict.fromkeys(_cycle_orders(offsets, window))]
    observed = min(_roughness(order(ranks)) for order in orders)
    allowed = int(SIGNIFICANCE_LEVEL * (_SHUFFLES + 1)) - 1
    for shuffle in _shuffles(len(ranks)):
        shuffled = itemgetter(*shuffle)(ranks)
        allowed -= any(_is_as_smooth(order(shuffled), observed) for order in orders)
        if allowed < 0:
            return False
    return True


def _ranks(times: Sequence[int]) -> list[int]:
    """Return twice the mean rank of each time, so that ties are equal and no single long time dominates."""
    ordered = sorted(times)
    first = {time: index for index, time in reversed(list(enumerate(ordered)))}
    last = {time: index for index, time in enumerate(ordered)}
    return [first[time] + last[time] for time in times]


def _cycle_orders(offsets: Sequence[int], window: int) -> Iterator[tuple[int, ...]]:
    """Yield, for each candidate period of a cycle in the system, the injection offsets' indices sorted by phase.

    The phase is the offset modulo the period. The periods are the detectable fractions of ``window``, the range of possible
    offsets.
    """
    most = min(max(len(offsets) // _MIN_INJECTIONS_PER_CYCLE, 1), _MAX_CYCLES)
    for quarters in range(_LENGTHS_PER_CYCLE, most * _LENGTHS_PER_CYCLE + 1):
        cycle = window * _LENGTHS_PER_CYCLE // quarters
        yield tuple(sorted(range(len(offsets)), key=lambda index: (offsets[index] % cycle, offsets[index])))


def _roughness(cycle: Sequence[int]) -> int:
    """Return how much a cyclic sequence of ranks jumps: the sum of absolute differences between neighbours.

    The largest difference is left out, because the cycle may restart there.
    """
    steps: list[int] = list(map(abs, map(sub, cycle, cycle[1:])))
    return sum(steps) - max(steps)


def _is_as_smooth(cycle: Sequence[int], roughness: int) -> bool:
    """Return whether the differences between neighbouring ranks, without the largest, sum to at most ``roughness``.

    This is the comparison of a permutation test. Most shuffles exceed the limit by far, and are rejected after a few steps.
    """
    left, last = roughness + 2 * len(cycle), cycle[0]  # no step is longer than twice the number of ranks
    for rank in cycle:
        left -= rank - last if rank > last else last - rank
        if left < 0:
            return False
        last = rank
    return _roughness(cycle) <= roughness


@lru_cache(maxsize=8)
def _shuffles(count: int) -> tuple[tuple[int, ...], ...]:
    """Return fixed pseudo-random permutations of ``count`` indices, so that evaluating again gives the same result."""
    return tuple(
        tuple(sorted(range(count), key=lambda index: hashlib.sha256(f"{shuffle}/{index}".encode()).digest()))
        for shuffle in range(_SHUFFLES)
    )
