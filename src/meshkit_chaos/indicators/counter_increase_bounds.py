"""Bounds on a counter's increase within one sampling interval, when its samples are not exactly one interval apart."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

_JITTER: Final = 0.05
"""Two samples count as one interval apart if they are within this share of it."""
_NEARLY_WHOLE: Final = 0.8
"""The share of an interval for which a counter must be unchanged to count as unchanged throughout."""
_LONG_STEP: Final = 1.5
"""The distance between samples, in intervals, above which a counter may have been unchanged for a whole interval."""
_MAX_STEPS: Final = 12
"""The number of recent increases to keep. A probe runs up to ten times in one interval."""


class IntervalBounds(NamedTuple):
    """Bounds on a counter's increase within one sampling interval, when samples were late or missing.

    The increase was at least ``mean`` in some interval.
    """

    least: float
    mean: float
    most: float


class StaggeredBounds(NamedTuple):
    """Bounds on the members' total increase within one interval, when a server scrapes them at different times.

    ``alone`` is the largest increase of a single series, which needs no sum.
    """

    least: float
    most: float
    alone: float


class Increase(NamedTuple):
    """A counter's increase, with the shortest and longest time that it may cover, in intervals."""

    amount: float
    shortest: float = 1
    longest: float = 1


class ReadTiming(NamedTuple):
    """The earliest and latest time at which a scrape reached a member, and how long the response ``took``, in ns.

    A member that becomes slower may read its counters later, so a change of ``took`` makes the time between two samples
    uncertain.
    """

    earliest: int
    latest: int
    took: int


def recent_increases(
    amount: float, earlier: ReadTiming, later: ReadTiming, previous: tuple[Increase, ...], *, every: int
) -> tuple[Increase, ...]:
    """Return a counter's recent increases, newest first, starting with ``amount`` between two scrapes.

    ``earlier`` and ``later`` give the timing of those scrapes. The ``previous`` increases are kept only if the new one covers
    less than the sampling interval of ``every`` ns.
    """
    slower = later.took - earlier.took
    shortest = max(0, later.earliest - earlier.latest + min(0, slower)) / every
    longest = (later.latest - earlier.earliest + max(0, slower)) / every
    return (Increase(amount, shortest, longest), *(previous if shortest < 1 - _JITTER else ()))[:_MAX_STEPS]


def bound_per_interval(recent: tuple[Increase, ...]) -> IntervalBounds:
    """Return bounds on a counter's increase within one interval, given its recent increases, newest first.

    A late sample makes one step too long and the next too short, so the short step lacks the end of the previous one.
    """
    amount, shortest, longest = recent[0]
    if not amount and shortest >= _NEARLY_WHOLE:
        return IntervalBounds(0, 0, 0)
    most, lacking = amount, 1 - shortest
    for earlier in recent[1:]:
        if lacking > _JITTER:
            most += earlier.amount * (1 if earlier.longest > _LONG_STEP or earlier.shortest <= lacking else lacking)
        lacking -= earlier.shortest
    mean = amount / longest if longest > 1 + _JITTER else amount
    return IntervalBounds(0 if longest > _LONG_STEP else min(amount, math.ceil(mean)), mean, most)


def bound_staggered_sum(series: Sequence[tuple[int, tuple[Increase, ...], float]], *, every: int) -> StaggeredBounds | None:
    """Return bounds on the total increase of counters that were scraped at different times; None if scraped together.

    Each item of ``series`` holds a counter's sample time, its recent increases, and the increase before the newest. The total
    refers to the last scrape interval (``every`` ns) of the member scraped longest ago. In that interval, a member scraped
    later rose by an amount between its last two increases.
    """
    together = min((sampled for sampled, _, _ in series), default=0) + _JITTER * every
    if all(sampled <= together for sampled, _, _ in series):
        return None
    rises = [(recent[0].amount, before if sampled > together else recent[0].amount) for sampled, recent, before in series]
    alone = max(bound_per_interval(recent).mean for _, recent, _ in series)
    return StaggeredBounds(sum(map(min, rises)), sum(map(max, rises)), alone)
