"""Change-point detection for the recovery times or the failure rate of a series of runs.

The results explain failures and never affect the gate. The input is the runs, oldest first, and the positions at which a change
may occur: never between two runs of one invocation, which test the same build. The series is split where its two parts differ
most. Failing that, a temporary episode is cut out. Each part is then split in the same way. No distribution is assumed: as in
the gate's rank test, a run is slower than another only if their intervals do not overlap.

False alarms are bounded: if runs are exchangeable, at most the stated share of series shows a change. Runs that drift or depend
on each other, such as during a slow week on one machine, are not exchangeable. They show changes more often, and correctly so:
the runs did change, although perhaps not because of a build.
"""

from __future__ import annotations

import sys
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Sequence
from heapq import nlargest
from itertools import accumulate, combinations, pairwise
from math import copysign, exp, inf, lgamma, log, log1p
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.changes.exact_chance import chance_anywhere
from meshkit_chaos.gate.exact_tests import Span, fisher

FALSE_ALARMS: Final = 0.01
"""The maximum share of scenario pages that show a change although there was none.

All series on a page share it.
"""
LEAST_SIDE: Final = 3
"""The minimum number of runs on each side of a change. Two slow runs are not a lasting change."""
_PEAKS: Final = 12
"""The number of candidates for which a p-value is computed.

A lower number can miss a change, but never invents one.
"""
_ENDS: Final = 60
"""The number of positions tried as the ends of an episode. In longer series, later splits find the exact ends."""
_TURNS: Final = 40
_STEEP: Final = 40.0
"""The limit to which exponents are clamped to prevent overflow."""
_PLAUSIBLE: Final = 7.35
"""The 95 % critical value for the location of a change point.

Source: B. E. Hansen, *Econometrica* 68 (2000) 575-603, table 1.
"""

Scoring = Callable[[int, int], Sequence[float]]
"""A function that scores the runs between two positions relative to each other. A higher score is worse."""
_Chance = Callable[[Sequence[float], int, float], float]
"""A function that bounds the p-value, given the scores, a position and the deviation from there on."""
_Joined = Callable[[Sequence[float], int, float], float]
"""A multiple-testing correction, which turns the smallest p-value into a p-value for the series."""
_Stretch = tuple[int, int]
"""A start and an end index, as in a slice."""
_Values = tuple[tuple[float, int], ...]
"""Each distinct score with its number of runs."""


class ChangePoint(Struct, frozen=True, kw_only=True):
    """A position in a series from which the runs differ from the earlier runs.

    ``at`` is the first changed run, and ``earliest`` to ``latest`` is the plausible range for it. ``start`` and ``end`` delimit
    the compared runs, from the previous change to the next. ``up`` is true if the runs got worse. ``p`` is an upper bound on
    the probability of seeing such a change by chance.
    """

    at: int
    earliest: int
    latest: int
    start: int
    end: int
    up: bool
    p: float


def changes_of_times(spans: Sequence[Span], *, places: Sequence[int] | None = None, level: float) -> tuple[ChangePoint, ...]:
    """Find the change points in a series of recovery times, at the significance level ``level``.

    ``positions`` are the indexes of the runs before which a change may occur. None allows any index.
    """
    return _changes(len(spans), lambda start, end: sure_scores(spans[start:end]), chance_of_sum, places=places, level=level)


def changes_of_failures(
    failed: Sequence[bool], *, places: Sequence[int] | None = None, level: float, sharp: bool = False
) -> tuple[ChangePoint, ...]:
    """Find the change points in the failure rate of a series of runs, at the significance level ``level``.

    ``positions`` are the indexes of the runs before which a change may occur. None allows any index. ``exact`` uses the exact
    p-value instead of a bound.
    """
    values = [float(one) for one in failed]
    joined = _exactly if sharp else _shared
    return _changes(
        len(failed), lambda start, end: values[start:end], _chance_of_failures, places=places, level=level, joined=joined
    )


def sure_scores(spans: Sequence[Span]) -> list[float]:
    """Score each time interval by the number of others that are certainly shorter, minus those certainly longer.

    Source: E. A. Gehan, *Biometrika* 52 (1965) 203-223.
    """
    ends = sorted(one.hi for one in spans if one.hi is not None)
    starts = sorted(one.lo for one in spans if one.hi is not None)
    open_ones = sorted(one.lo for one in spans if one.hi is None)
    return [
        float(bisect_left(ends, one.lo) - (len(starts) - bisect_right(starts, one.hi)) - _open_above(open_ones, one.hi))
        if one.hi is not None
        else float(bisect_right(ends, one.lo))
        for one in spans
    ]


def _open_above(open_ones: Sequence[int], end: int) -> int:
    """Count the times without an upper bound that are certainly longer than a time that ended at ``end``."""
    return len(open_ones) - bisect_left(open_ones, end)


def chance_of_slower(old: Sequence[Span], new: Sequence[Span]) -> float:
    """Return an upper bound on the p-value for the new times being longer than the old, or 1 if they are not."""
    if not old or not new:
        return 1.0
    scores = sure_scores((*old, *new))
    distance = sum(scores[len(old) :])
    return chance_of_sum(scores, len(old), distance) if distance > 0 else 1.0


def _chance_of_failures(failed: Sequence[float], place: int, distance: float) -> float:
    """Compare the failures before and after a position with Fisher's exact test, in the observed direction."""
    sides = (round(sum(failed[:place])), place), (round(sum(failed[place:])), len(failed) - place)
    old, new = sides if distance > 0 else sides[::-1]
    return fisher(old_failures=old[0], old_runs=old[1], new_failures=new[0], new_runs=new[1])


def _shared(scores: Sequence[float], places: int, p: float) -> float:
    """Correct a p-value for the number of positions tested, and for testing both directions."""
    del scores
    return min(1.0, 2 * max(1, places) * p)


def _exactly(scores: Sequence[float], places: int, p: float) -> float:
    """Correct a failure-rate p-value exactly for all positions, or by Bonferroni if the series is too long.

    It allows a change between any two runs, because a failure may end a nightly run early.
    """
    usual = _shared(scores, places, p)
    exact = chance_anywhere(len(scores), round(sum(scores)), p, side=LEAST_SIDE) if p < 1 else None
    return usual if exact is None else max(exact, p)


def _changes(
    count: int,
    scoring: Scoring,
    chance: _Chance,
    *,
    places: Sequence[int] | None,
    level: float,
    joined: _Joined = _shared,
) -> tuple[ChangePoint, ...]:
    """Split a series of ``count`` runs at its significant changes, refine their positions, and describe each."""
    allowed = range(1, count) if places is None else sorted({place for place in places if 0 < place < count})
    cuts = [0, *_split(0, count, scoring, chance, allowed, level, joined), count]
    for index in range(1, len(cuts) - 1):
        cuts[index] = _placed(scoring, allowed, start=cuts[index - 1], end=cuts[index + 1])
    found = (
        _change(scoring(start, end), chance, start, at, allowed)
        for start, at, end in zip(cuts[:-2], cuts[1:-1], cuts[2:], strict=True)
    )
    return tuple(found)


def _split(
    start: int, end: int, scoring: Scoring, chance: _Chance, allowed: Sequence[int], level: float, joined: _Joined
) -> list[int]:
    """Return the positions of the significant changes between ``start`` and ``end``, in order.

    A permanent step is tried first, and then a temporary episode.
    """
    here = [place - start for place in _between(allowed, start, end)]
    if not here:
        return []
    scores = scoring(start, end)
    for cuts, join in ((_steps(here), joined), (_spells(here), _shared)):
        found, p = _surest(scores, chance, cuts)
        if join(scores, len(cuts), p) <= level / 2:
            edges = [start, *(start + cut for cut in found if cut < len(scores)), end]
            parts = (_split(one, other, scoring, chance, allowed, level, joined) for one, other in pairwise(edges))
            first, *more = parts
            return [*first, *(place for edge, part in zip(edges[1:-1], more, strict=True) for place in (edge, *part))]
    return []


def _placed(scoring: Scoring, allowed: Sequence[int], *, start: int, end: int) -> int:
    """Return the best position for a change between its neighbours, which were unknown when it was found."""
    scores = scoring(start, end)
    sums = (0.0, *accumulate(scores))

    def apart(place: int) -> float:
        """Measure how strongly the scores before and after a position differ."""
        inside = place - start
        return _distance(sums, inside) ** 2 / (inside * (len(scores) - inside))

    return max(_between(allowed, start, end), key=apart)


def _between(allowed: Sequence[int], start: int, end: int) -> Sequence[int]:
    """Return the allowed positions that leave enough runs on both sides between ``start`` and ``end``."""
    return allowed[bisect_left(allowed, start + LEAST_SIDE) : bisect_right(allowed, end - LEAST_SIDE)]


def _steps(places: Sequence[int]) -> list[_Stretch]:
    """Return one candidate segment for each position, from that position to the end of the series."""
    return [(place, sys.maxsize) for place in places]


def _spells(places: Sequence[int]) -> list[_Stretch]:
    """Return the candidate segments between pairs of positions that contain enough runs.

    If there are very many positions, only a sample of them is used.
    """
    some = places[:: 1 + len(places) // _ENDS]
    return [(one, other) for one, other in combinations(some, 2) if other - one >= LEAST_SIDE]


def _surest(scores: Sequence[float], chance: _Chance, cuts: Sequence[_Stretch]) -> tuple[_Stretch, float]:
    """Return the segment whose runs differ most significantly from the rest, and its p-value."""
    sums = (0.0, *accumulate(scores))
    count, total = len(scores), sums[-1]
    if not cuts or _spread(scores, total) == 0:
        return (0, 0), 1.0
    mean = total / count
    far = []
    for cut in cuts:
        start, end = cut[0], min(cut[1], count)
        size = end - start
        distance = sums[end] - sums[start] - mean * size
        far.append((distance * distance / (size * (count - size)), start, end, distance))
    best, found = 1.0, (0, 0)
    for _, start, end, distance in nlargest(_PEAKS, far):
        p = chance([*scores[:start], *scores[end:], *scores[start:end]], count - (end - start), distance)
        if p < best:
            best, found = p, (start, end)
    return found, best


def _spread(scores: Sequence[float], total: float) -> float:
    """Return the sum of the squared deviations of the scores from their mean. ``total`` is their sum."""
    middle = total / len(scores)
    return sum((one - middle) ** 2 for one in scores)


def _distance(sums: Sequence[float], place: int) -> float:
    """Return how far the sum of the scores from a position onwards exceeds its expected value.

    ``sums`` holds the cumulative sums of the scores, starting with 0.
    """
    count = len(sums) - 1
    return sums[-1] - sums[place] - sums[-1] * (count - place) / count


def chance_of_sum(scores: Sequence[float], place: int, distance: float) -> float:
    """Bound the probability that the scores from ``position`` onwards deviate this far from their expected sum.

    The null hypothesis is that these scores are a random draw from all scores. For any t and s, the probability that m of n
    scores sum to u or more is at most exp(-t u - s m) times the product of (1 + exp(t a + s)) over all scores a, divided by the
    number of ways to draw m of n. This holds because the sum over all draws is a coefficient of that product. Newton's method
    finds the best t and s, but the bound is valid for any values. If one side lies entirely above the other, the bound equals
    the exact value, 1 / (n choose m).
    """
    count = len(scores)
    drawn = count - place
    middle = sum(scores) / count
    largest = max(abs(one - middle) for one in scores)
    if distance == 0 or largest == 0:
        return 1.0
    turned = largest if distance > 0 else -largest
    values = tuple(((one - middle) / turned, often) for one, often in Counter(scores).items())
    ways = lgamma(count + 1) - lgamma(drawn + 1) - lgamma(place + 1)
    return exp(min(0.0, _least(values, distance / turned, drawn=drawn, rest=place) - ways))


def _least(values: _Values, wanted: float, *, drawn: int, rest: int) -> float:
    """Minimize sum(log(1 + exp(t a + s))) - t u - s m, which is convex in t and s, by Newton's method.

    ``values`` holds the scores a, ``target`` is u and ``drawn`` is m. Return the lowest value found.
    """
    t, s = 0.0, log(drawn / rest)
    best = _height(values, wanted, drawn, t, s)
    for _ in range(_TURNS):
        step_t, step_s = _newton(values, wanted, drawn, t, s)
        share = 1.0
        while share > 1e-3:
            height = _height(values, wanted, drawn, t + share * step_t, s + share * step_s)
            if height < best:
                break
            share /= 2
        else:
            return best
        gained, best = best - height, height
        t, s = t + share * step_t, s + share * step_s
        if gained < 0.01 or abs(t) > 10 * _STEEP:
            return best
    return best


def _height(values: _Values, wanted: float, drawn: int, t: float, s: float) -> float:
    """Evaluate the logarithm of the tail bound, sum(log(1 + exp(t a + s))) - t u - s m. It is infinite if t < 0."""
    if t < 0:
        return inf
    places = [(t * one + s, often) for one, often in values]
    return (
        sum(often * (one + log1p(exp(-one)) if one > 0 else log1p(exp(one))) for one, often in places) - t * wanted - s * drawn
    )


def _newton(values: _Values, wanted: float, drawn: int, t: float, s: float) -> tuple[float, float]:
    """Return the Newton step in t and s towards the minimum of the logarithmic tail bound."""
    down_t, down_s, tt, ts, ss = wanted, float(drawn), 0.0, 0.0, 0.0
    for one, often in values:
        place = t * one + s
        share = 1 / (1 + exp(-(place if -_STEEP < place < _STEEP else copysign(_STEEP, place))))
        weight = often * share * (1 - share)
        down_t -= often * share * one
        down_s -= often * share
        tt += weight * one * one
        ts += weight * one
        ss += weight
    size = tt * ss - ts * ts
    if size <= 1e-300:
        return 0.0, 0.0
    return (ss * down_t - ts * down_s) / size, (tt * down_s - ts * down_t) / size


def _change(scores: Sequence[float], chance: _Chance, start: int, at: int, allowed: Sequence[int]) -> ChangePoint:
    """Build the change point at a position, with its p-value and the range of positions that fit almost as well."""
    count = len(scores)
    sums = (0.0, *accumulate(scores))
    spread = _spread(scores, sums[-1])
    here = _between(allowed, start, start + count)

    def left(place: int) -> float:
        """Return the residual sum of squares when each side of the position has its own mean."""
        inside = place - start
        return spread - _distance(sums, inside) ** 2 * count / (inside * (count - inside))

    best = max(left(at), 0.0)
    fits = [place for place in here if count * (left(place) - best) <= _PLAUSIBLE * best]
    distance = _distance(sums, at - start)
    return ChangePoint(
        at=at,
        earliest=min((at, *fits)),
        latest=max((at, *fits)),
        start=start,
        end=start + count,
        up=distance > 0,
        p=min(1.0, 2 * len(here) * chance(scores, at - start, distance)),
    )
