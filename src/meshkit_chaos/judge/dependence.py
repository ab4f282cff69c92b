"""Whether a time depends on the moment of the strike, told by a permutation test. Pure, and the same for the same values.

In a mesh with a cycle, strikes at nearly the same point of it hurt for nearly the same time. So the times are laid in the order
of that point, for each length that the cycle may have, and their steps from one to the next are added up: all of them but the
longest, for a cycle begins somewhere. Where the moment has no part in it, shuffled times give as small a sum as often as not.

The test is wrong in at most ``ERROR`` of all scenarios whose times do not depend on the moment, also where they rise from run
to run, or jump once: the moments of runs with seeds in a row go to and fro. Those of nights need not, so it is not for them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from functools import lru_cache
from operator import itemgetter, sub
from typing import Final

ERROR: Final = 0.01
"""The chance that a dependence is told where there is none."""
FEWEST: Final = 7
"""With fewer strikes, no order of the times is rare enough."""
_SHUFFLES: Final = 999
_FINEST: Final = 3  # strikes a cycle: shorter cycles cannot be told from chance
_MOST_CYCLES: Final = 8  # in the window: it is meant to be about as long as one
_BETWEEN: Final = 4  # lengths tried between one whole number of cycles in the window and the next


def depends(strikes: Sequence[tuple[int, int]], *, window: int) -> bool:
    """``strikes``: the moment of each, and the time that it took, in any unit that orders them."""
    if len(strikes) < FEWEST or len({time for _, time in strikes}) == 1:
        return False
    moments = [moment for moment, _ in strikes]
    ranks = _ranks([time for _, time in strikes])
    orders = [itemgetter(order[-1], *order) for order in dict.fromkeys(_orders(moments, window))]
    seen = min(_roughness(order(ranks)) for order in orders)
    allowed = int(ERROR * (_SHUFFLES + 1)) - 1
    for shuffle in _shuffles(len(ranks)):
        shuffled = itemgetter(*shuffle)(ranks)
        allowed -= any(_is_as_smooth(order(shuffled), seen) for order in orders)
        if allowed < 0:
            return False
    return True


def _ranks(times: Sequence[int]) -> list[int]:
    """Twice the mean rank of each, so that equal times are equal, and no single long time decides."""
    ordered = sorted(times)
    first = {time: index for index, time in reversed(list(enumerate(ordered)))}
    last = {time: index for index, time in enumerate(ordered)}
    return [first[time] + last[time] for time in times]


def _orders(moments: Sequence[int], window: int) -> Iterator[tuple[int, ...]]:
    """The strikes in the order of their point in the cycle, for each length of a cycle that so many strikes can show."""
    most = min(max(len(moments) // _FINEST, 1), _MOST_CYCLES)
    for quarters in range(_BETWEEN, most * _BETWEEN + 1):
        cycle = window * _BETWEEN // quarters
        yield tuple(sorted(range(len(moments)), key=lambda index: (moments[index] % cycle, moments[index])))


def _roughness(cycle: Sequence[int]) -> int:
    """The sum of steps round a cycle of ranks, without the longest step."""
    steps: list[int] = list(map(abs, map(sub, cycle, cycle[1:])))
    return sum(steps) - max(steps)


def _is_as_smooth(cycle: Sequence[int], roughness: int) -> bool:
    """Whether its roughness is no more than that. Most shuffles are far rougher, which shows after a few steps."""
    left, last = roughness + 2 * len(cycle), cycle[0]  # no step is longer than twice the number of ranks
    for rank in cycle:
        left -= rank - last if rank > last else last - rank
        if left < 0:
            return False
        last = rank
    return _roughness(cycle) <= roughness


@lru_cache(maxsize=8)
def _shuffles(count: int) -> tuple[tuple[int, ...], ...]:
    """Always the same ones, so that a record that is judged again says the same."""
    return tuple(
        tuple(sorted(range(count), key=lambda index: hashlib.sha256(f"{shuffle}/{index}".encode()).digest()))
        for shuffle in range(_SHUFFLES)
    )
