"""Bounds of a counter's increase within one sampling interval, when its samples are not exactly one interval apart. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

_JITTER: Final = 0.05
"""Two samples count as one interval apart if they are within this share of it."""
_NEARLY_WHOLE: Final = 0.8
"""A counter that stands still for this share of an interval counts as standing still."""
_LONG_STEP: Final = 1.5
"""Between samples that are more intervals apart, the counter may have stood still for a whole interval."""
_MOST_STEPS: Final = 12
"""A probe runs up to ten times in one interval."""


class PerInterval(NamedTuple):
    """Bounds of the increase within one sampling interval, where samples came late or were missed.

    Some interval had at least ``mean``.
    """

    least: float
    mean: float
    most: float


class Staggered(NamedTuple):
    """Where a server scrapes members at different times: the bounds of their sum within one and the same interval.

    ``alone`` is the largest increase of a single series, which needs no sum.
    """

    least: float
    most: float
    alone: float


class Rise(NamedTuple):
    """An increase, and the bounds of the time that it covers, in intervals."""

    amount: float
    shortest: float = 1
    longest: float = 1


class Read(NamedTuple):
    """Between which instants a request reached a member, and how long the member ``took`` to answer it, in ns.

    A member that becomes slower may read its counters later, so a change of ``took`` makes the length of a step uncertain.
    """

    earliest: int
    latest: int
    took: int


def recent_rises(amount: float, earlier: Read, later: Read, before: tuple[Rise, ...], *, every: int) -> tuple[Rise, ...]:
    """The rise between two reads, followed by the rises ``before`` if it covers less than an interval of ``every`` ns."""
    slower = later.took - earlier.took
    shortest = max(0, later.earliest - earlier.latest + min(0, slower)) / every
    longest = (later.latest - earlier.earliest + max(0, slower)) / every
    return (Rise(amount, shortest, longest), *(before if shortest < 1 - _JITTER else ()))[:_MOST_STEPS]


def per_interval(recent: tuple[Rise, ...]) -> PerInterval:
    """A late sample makes one step too long and the next one too short, which lacks the end of the step before."""
    rise, shortest, longest = recent[0]
    if not rise and shortest >= _NEARLY_WHOLE:
        return PerInterval(0, 0, 0)
    most, lacking = rise, 1 - shortest
    for earlier in recent[1:]:
        if lacking > _JITTER:
            most += earlier.amount * (1 if earlier.longest > _LONG_STEP or earlier.shortest <= lacking else lacking)
        lacking -= earlier.shortest
    mean = rise / longest if longest > 1 + _JITTER else rise
    return PerInterval(0 if longest > _LONG_STEP else min(rise, math.ceil(mean)), mean, most)


def staggered(series: Sequence[tuple[int, tuple[Rise, ...], float]], *, every: int) -> Staggered | None:
    """Each series is the time of its sample, its recent rises, and the increase before the newest. None if they are in step.

    The interval is that of the member scraped longest ago. In it, a later one rose by between its last two increases.
    """
    together = min((sampled for sampled, _, _ in series), default=0) + _JITTER * every
    if all(sampled <= together for sampled, _, _ in series):
        return None
    rises = [(recent[0].amount, before if sampled > together else recent[0].amount) for sampled, recent, before in series]
    alone = max(per_interval(recent).mean for _, recent, _ in series)
    return Staggered(sum(map(min, rises)), sum(map(max, rises)), alone)
