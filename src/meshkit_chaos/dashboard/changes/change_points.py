"""Finds lasting changes in a series of runs: of their times, or of how often they failed. It explains, and never gates. Pure.

Takes the runs, oldest first, and the places where a change may be: not between two runs of one invocation, which have the same
build. Splits the series in two where the halves differ most, else cuts out a spell that came and went; then does the same with
each part. No distribution is assumed: a run is slower than another only if their intervals do not overlap, as in the gate's
rank test.

False alarms are bounded: if runs are exchangeable, at most the stated share of series shows a change. Runs that drift or depend
on each other (a slow week of the machine) are not exchangeable. They show changes more often, and rightly so: the runs did
change, though perhaps not because of a build.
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
"""Maximum share of scenario pages that show a change though nothing changed. All series of a page share it."""
LEAST_SIDE: Final = 3
"""Minimum number of runs on each side of a change: two slow runs are no lasting change."""
_PEAKS: Final = 12
"""Candidates whose chance is computed. Fewer could only miss a change, never invent one."""
_ENDS: Final = 60
"""Places that are tried as the ends of a spell. In longer series, later splits find the exact ones."""
_TURNS: Final = 40
"""Maximum steps of Newton's method."""
_STEEP: Final = 40.0
"""Exponents are cut here, so that they do not overflow."""
_PLAUSIBLE: Final = 7.35
"""The 95 % point of the place of a change. Source: B. E. Hansen, *Econometrica* 68 (2000) 575-603, table 1."""

Scoring = Callable[[int, int], Sequence[float]]
"""The scores of the runs from one place to another, compared with each other. A high score is bad."""
_Chance = Callable[[Sequence[float], int, float], float]
"""Scores, a place and a distance → a bound of the chance that the runs from there on are that far from their share."""
_Joined = Callable[[Sequence[float], int, float], float]
"""The chance at the best of many places → the chance that any place looks that bad."""
_Stretch = tuple[int, int]
"""Start and end, as in a slice."""
_Values = tuple[tuple[float, int], ...]
"""Each score with its number of runs."""


class ChangePoint(Struct, frozen=True, kw_only=True):
    """From the run ``at`` on, runs differ from those before. ``earliest`` to ``latest``: where the change may as well be.

    ``start``, ``end``: the runs that were compared, from the previous change to the next one. ``up``: it got worse. ``p``: a
    bound of the chance to see such a change if there was none.
    """

    at: int
    earliest: int
    latest: int
    start: int
    end: int
    up: bool
    p: float


def changes_of_times(spans: Sequence[Span], *, places: Sequence[int] | None = None, level: float) -> tuple[ChangePoint, ...]:
    """Changes of the times. ``places``: the runs before which a change may be; None: any."""
    return _changes(len(spans), lambda start, end: sure_scores(spans[start:end]), chance_of_sum, places=places, level=level)


def changes_of_failures(
    failed: Sequence[bool], *, places: Sequence[int] | None = None, level: float, sharp: bool = False
) -> tuple[ChangePoint, ...]:
    """Changes of the share of failures. ``places``: as for times. ``sharp``: use the exact chance instead of a bound."""
    values = [float(one) for one in failed]
    joined = _exactly if sharp else _shared
    return _changes(
        len(failed), lambda start, end: values[start:end], _chance_of_failures, places=places, level=level, joined=joined
    )


def sure_scores(spans: Sequence[Span]) -> list[float]:
    """For each time, the number of others that are surely shorter, minus those that are surely longer.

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
    """How many times without an upper bound are surely longer than one that ended at ``end``."""
    return len(open_ones) - bisect_left(open_ones, end)


def chance_of_slower(old: Sequence[Span], new: Sequence[Span]) -> float:
    """A bound of the chance that the new times are so much longer though nothing changed; 1 if they are not longer."""
    if not old or not new:
        return 1.0
    scores = sure_scores((*old, *new))
    distance = sum(scores[len(old) :])
    return chance_of_sum(scores, len(old), distance) if distance > 0 else 1.0


def _chance_of_failures(failed: Sequence[float], place: int, distance: float) -> float:
    """Fisher's exact test, in the direction that was seen."""
    sides = (round(sum(failed[:place])), place), (round(sum(failed[place:])), len(failed) - place)
    old, new = sides if distance > 0 else sides[::-1]
    return fisher(old_failures=old[0], old_runs=old[1], new_failures=new[0], new_runs=new[1])


def _shared(scores: Sequence[float], places: int, p: float) -> float:
    """A bound for any of the places and both directions."""
    del scores
    return min(1.0, 2 * max(1, places) * p)


def _exactly(scores: Sequence[float], places: int, p: float) -> float:
    """The exact chance for failures. It allows a change between any two runs, because a failure may end a night early."""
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
    """The changes between two places, in order: a step after which everything differs, else a spell that came and went."""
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
    """Place a change again between its neighbours, which were not known when it was found."""
    scores = scoring(start, end)
    sums = (0.0, *accumulate(scores))

    def apart(place: int) -> float:
        inside = place - start
        return _distance(sums, inside) ** 2 / (inside * (len(scores) - inside))

    return max(_between(allowed, start, end), key=apart)


def _between(allowed: Sequence[int], start: int, end: int) -> Sequence[int]:
    return allowed[bisect_left(allowed, start + LEAST_SIDE) : bisect_right(allowed, end - LEAST_SIDE)]


def _steps(places: Sequence[int]) -> list[_Stretch]:
    return [(place, sys.maxsize) for place in places]


def _spells(places: Sequence[int]) -> list[_Stretch]:
    """All spells with enough runs; if there are very many places, only some of them."""
    some = places[:: 1 + len(places) // _ENDS]
    return [(one, other) for one, other in combinations(some, 2) if other - one >= LEAST_SIDE]


def _surest(scores: Sequence[float], chance: _Chance, cuts: Sequence[_Stretch]) -> tuple[_Stretch, float]:
    """The cut whose runs differ most from the rest, and the chance of that."""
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
    middle = total / len(scores)
    return sum((one - middle) ** 2 for one in scores)


def _distance(sums: Sequence[float], place: int) -> float:
    """How far the runs from a place on are above their share of the scores."""
    count = len(sums) - 1
    return sums[-1] - sums[place] - sums[-1] * (count - place) / count


def chance_of_sum(scores: Sequence[float], place: int, distance: float) -> float:
    """An upper bound of the chance that as many runs, drawn from all of them, have a sum at least so far from their share.

    With t and s free, the chance of m of n that sum to u or more is at most exp(-t u - s m) times the product of
    (1 + exp(t a + s)) over all scores a, divided by the number of ways to draw m of n: the sum over all draws is a coefficient
    of that product. The best t and s are found by Newton's method; whichever they are, the bound holds. For a side that is
    wholly above the other it becomes the exact 1 / (n over m).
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
    """The least of sum(log(1 + exp(t a + s))) - t u - s m that is found: it is convex in t and s."""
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
    if t < 0:
        return inf
    places = [(t * one + s, often) for one, often in values]
    return (
        sum(often * (one + log1p(exp(-one)) if one > 0 else log1p(exp(one))) for one, often in places) - t * wanted - s * drawn
    )


def _newton(values: _Values, wanted: float, drawn: int, t: float, s: float) -> tuple[float, float]:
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
    """The change at a place, with the range of places that fit the scores nearly as well."""
    count = len(scores)
    sums = (0.0, *accumulate(scores))
    spread = _spread(scores, sums[-1])
    here = _between(allowed, start, start + count)

    def left(place: int) -> float:
        """The squares that remain with a mean of its own on each side."""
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
