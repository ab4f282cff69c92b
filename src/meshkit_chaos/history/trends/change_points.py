"""Change-point detection for the recovery times or the failure rate of a series of runs.

The results explain failures and never affect the gate. The input is the runs, oldest first, and the positions at which a change
may occur: never between two runs of one invocation, which test the same build. The series is split where its two parts differ
most. Failing that, a temporary episode is cut out. Each part is then split in the same way. No distribution is assumed: as in
the gate's rank test, a run is slower than another only if their intervals do not overlap.

False alarms are bounded: if runs are exchangeable, at most the stated share of series shows a change. Runs that drift or depend
on each other, such as during a slow week on one machine, are not exchangeable. They show changes more often, and correctly so:
the runs did change, although perhaps not because of a build.
"""

import sys
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Sequence
from heapq import nlargest
from itertools import accumulate, combinations, pairwise
from math import copysign, exp, inf, lgamma, log, log1p
from typing import Final

from msgspec import Struct

from meshkit_chaos.history.trends.failure_clustering import exact_series_p_value
from meshkit_chaos.history.trends.statistics import TimeInterval, fisher_p_value

FALSE_ALARM_RATE: Final = 0.01
"""The maximum share of scenario pages that show a change although there was none.

All series on a page share it.
"""
MIN_SEGMENT_RUNS: Final = 3
"""The minimum number of runs on each side of a change. Two slow runs are not a lasting change."""
_MAX_CANDIDATES: Final = 12
"""The number of candidates for which a p-value is computed.

A lower number can miss a change, but never invents one.
"""
_MAX_EPISODE_ENDS: Final = 60
"""The number of positions tried as the ends of an episode. In longer series, later splits find the exact ends."""
_MAX_NEWTON_STEPS: Final = 40
_MAX_EXPONENT: Final = 40.0
"""The limit to which exponents are clamped to prevent overflow."""
_LOCATION_CRITICAL_VALUE: Final = 7.35
"""The 95 % critical value for the location of a change point.

Source: B. E. Hansen, *Econometrica* 68 (2000) 575-603, table 1.
"""

Scorer = Callable[[int, int], Sequence[float]]
"""A function that scores the runs between two positions relative to each other. A higher score is worse."""
_PValueTest = Callable[[Sequence[float], int, float], float]
"""A function that bounds the p-value, given the scores, a position and the deviation from there on."""
_Correction = Callable[[Sequence[float], int, float], float]
"""A multiple-testing correction, which turns the smallest p-value into a p-value for the series."""
_Segment = tuple[int, int]
"""A start and an end index, as in a slice."""
_ScoreCounts = tuple[tuple[float, int], ...]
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


def find_time_changes(
    spans: Sequence[TimeInterval], *, positions: Sequence[int] | None = None, level: float
) -> tuple[ChangePoint, ...]:
    """Find the change points in a series of recovery times, at the significance level ``level``.

    ``positions`` are the indexes of the runs before which a change may occur. None allows any index.
    """
    return _find_change_points(
        len(spans), lambda start, end: gehan_scores(spans[start:end]), score_sum_p_value, positions=positions, level=level
    )


def find_failure_rate_changes(
    failed: Sequence[bool], *, positions: Sequence[int] | None = None, level: float, exact: bool = False
) -> tuple[ChangePoint, ...]:
    """Find the change points in the failure rate of a series of runs, at the significance level ``level``.

    ``positions`` are the indexes of the runs before which a change may occur. None allows any index. ``exact`` uses the exact
    p-value instead of a bound.
    """
    values = [float(one) for one in failed]
    correction = _exact_correction if exact else _bonferroni_correction
    return _find_change_points(
        len(failed),
        lambda start, end: values[start:end],
        _failures_p_value,
        positions=positions,
        level=level,
        correction=correction,
    )


def gehan_scores(spans: Sequence[TimeInterval]) -> list[float]:
    """Score each time interval by the number of others that are certainly shorter, minus those certainly longer.

    Source: E. A. Gehan, *Biometrika* 52 (1965) 203-223.
    """
    ends = sorted(one.hi for one in spans if one.hi is not None)
    starts = sorted(one.lo for one in spans if one.hi is not None)
    unbounded = sorted(one.lo for one in spans if one.hi is None)
    return [
        float(
            bisect_left(ends, one.lo) - (len(starts) - bisect_right(starts, one.hi)) - _count_unbounded_above(unbounded, one.hi)
        )
        if one.hi is not None
        else float(bisect_right(ends, one.lo))
        for one in spans
    ]


def _count_unbounded_above(lower_bounds: Sequence[int], end: int) -> int:
    """Count the recovery times without an upper bound that are certainly longer than a time of at most ``end``.

    ``lower_bounds`` holds their lower bounds, sorted.
    """
    return len(lower_bounds) - bisect_left(lower_bounds, end)


def slowdown_p_value(old: Sequence[TimeInterval], new: Sequence[TimeInterval]) -> float:
    """Return an upper bound on the p-value for the new times being longer than the old, or 1 if they are not."""
    if not old or not new:
        return 1.0
    scores = gehan_scores((*old, *new))
    deviation = sum(scores[len(old) :])
    return score_sum_p_value(scores, len(old), deviation) if deviation > 0 else 1.0


def _failures_p_value(failed: Sequence[float], position: int, deviation: float) -> float:
    """Return the p-value of Fisher's exact test for a change in the failure rate at a position in a series of runs.

    ``failed`` is 1 for each failed run. The test is one-sided: a positive ``deviation`` tests for an increase, and any other
    for a decrease.
    """
    sides = (round(sum(failed[:position])), position), (round(sum(failed[position:])), len(failed) - position)
    old, new = sides if deviation > 0 else sides[::-1]
    return fisher_p_value(old_failures=old[0], old_runs=old[1], new_failures=new[0], new_runs=new[1])


def _bonferroni_correction(scores: Sequence[float], tests: int, p: float) -> float:
    """Correct a p-value for the number of positions tested, and for testing both directions."""
    del scores
    return min(1.0, 2 * max(1, tests) * p)


def _exact_correction(scores: Sequence[float], tests: int, p: float) -> float:
    """Correct the smallest p-value of a change in the failure rate for having tested every position in the series.

    The correction is exact, or Bonferroni's if the series is too long. The exact one allows a change between any two runs,
    because a failure may end a nightly run early.
    """
    bound = _bonferroni_correction(scores, tests, p)
    exact = exact_series_p_value(len(scores), round(sum(scores)), p, min_side=MIN_SEGMENT_RUNS) if p < 1 else None
    return bound if exact is None else max(exact, p)


def _find_change_points(
    count: int,
    scorer: Scorer,
    test: _PValueTest,
    *,
    positions: Sequence[int] | None,
    level: float,
    correction: _Correction = _bonferroni_correction,
) -> tuple[ChangePoint, ...]:
    """Split a series of ``count`` runs at its significant changes, refine their positions, and describe each."""
    allowed = range(1, count) if positions is None else sorted({position for position in positions if 0 < position < count})
    cuts = [0, *_split_recursively(0, count, scorer, test, allowed, level, correction), count]
    for index in range(1, len(cuts) - 1):
        cuts[index] = _refine_position(scorer, allowed, start=cuts[index - 1], end=cuts[index + 1])
    found = (
        _build_change_point(scorer(start, end), test, start, at, allowed)
        for start, at, end in zip(cuts[:-2], cuts[1:-1], cuts[2:], strict=True)
    )
    return tuple(found)


def _split_recursively(
    start: int, end: int, scorer: Scorer, test: _PValueTest, allowed: Sequence[int], level: float, correction: _Correction
) -> list[int]:
    """Return the positions at which a series of runs changes significantly between ``start`` and ``end``, in order.

    A permanent step is tried first, and then a temporary change that later reverts. Each resulting part is searched again.
    """
    offsets = [position - start for position in _allowed_between(allowed, start, end)]
    if not offsets:
        return []
    scores = scorer(start, end)
    for cuts, correct in ((_step_candidates(offsets), correction), (_episode_candidates(offsets), _bonferroni_correction)):
        found, p = _most_significant_segment(scores, test, cuts)
        if correct(scores, len(cuts), p) <= level / 2:
            edges = [start, *(start + cut for cut in found if cut < len(scores)), end]
            parts = (
                _split_recursively(left, right, scorer, test, allowed, level, correction) for left, right in pairwise(edges)
            )
            first, *rest = parts
            return [*first, *(position for edge, part in zip(edges[1:-1], rest, strict=True) for position in (edge, *part))]
    return []


def _refine_position(scorer: Scorer, allowed: Sequence[int], *, start: int, end: int) -> int:
    """Return the position between ``start`` and ``end`` at which the runs before and after differ most.

    This refines a change point once its neighbouring change points, ``start`` and ``end``, are known.
    """
    scores = scorer(start, end)
    sums = (0.0, *accumulate(scores))

    def separation(position: int) -> float:
        """Measure how strongly the scores before and after a position differ."""
        offset = position - start
        return _tail_deviation(sums, offset) ** 2 / (offset * (len(scores) - offset))

    return max(_allowed_between(allowed, start, end), key=separation)


def _allowed_between(allowed: Sequence[int], start: int, end: int) -> Sequence[int]:
    """Return the candidate change point positions that leave enough runs on both sides between ``start`` and ``end``."""
    return allowed[bisect_left(allowed, start + MIN_SEGMENT_RUNS) : bisect_right(allowed, end - MIN_SEGMENT_RUNS)]


def _step_candidates(positions: Sequence[int]) -> list[_Segment]:
    """Return the segments of runs to test for a permanent change: from each position to the end of the series."""
    return [(position, sys.maxsize) for position in positions]


def _episode_candidates(positions: Sequence[int]) -> list[_Segment]:
    """Return the segments of runs to test for a temporary change: between any two positions that are far enough apart.

    If there are very many positions, only a sample of them is used.
    """
    sampled = positions[:: 1 + len(positions) // _MAX_EPISODE_ENDS]
    return [(one, other) for one, other in combinations(sampled, 2) if other - one >= MIN_SEGMENT_RUNS]


def _most_significant_segment(
    scores: Sequence[float], test: _PValueTest, segments: Sequence[_Segment]
) -> tuple[_Segment, float]:
    """Return the segment whose runs differ most significantly from the rest, and its p-value."""
    sums = (0.0, *accumulate(scores))
    count, total = len(scores), sums[-1]
    if not segments or _sum_of_squares(scores, total) == 0:
        return (0, 0), 1.0
    mean = total / count
    ranked = []
    for segment in segments:
        start, end = segment[0], min(segment[1], count)
        size = end - start
        deviation = sums[end] - sums[start] - mean * size
        ranked.append((deviation * deviation / (size * (count - size)), start, end, deviation))
    best, found = 1.0, (0, 0)
    for _, start, end, deviation in nlargest(_MAX_CANDIDATES, ranked):
        p = test([*scores[:start], *scores[end:], *scores[start:end]], count - (end - start), deviation)
        if p < best:
            best, found = p, (start, end)
    return found, best


def _sum_of_squares(scores: Sequence[float], total: float) -> float:
    """Return the sum of the squared deviations of the scores from their mean. ``total`` is their sum."""
    mean = total / len(scores)
    return sum((one - mean) ** 2 for one in scores)


def _tail_deviation(sums: Sequence[float], position: int) -> float:
    """Return how far the sum of the scores from a position onwards exceeds its expected value.

    ``sums`` holds the cumulative sums of the scores, starting with 0.
    """
    count = len(sums) - 1
    return sums[-1] - sums[position] - sums[-1] * (count - position) / count


def score_sum_p_value(scores: Sequence[float], position: int, deviation: float) -> float:
    """Bound the probability that the scores from ``position`` onwards deviate this far from their expected sum.

    The null hypothesis is that these scores are a random draw from all scores. For any t and s, the probability that m of n
    scores sum to u or more is at most exp(-t u - s m) times the product of (1 + exp(t a + s)) over all scores a, divided by the
    number of ways to draw m of n. This holds because the sum over all draws is a coefficient of that product. Newton's method
    finds the best t and s, but the bound is valid for any values. If one side lies entirely above the other, the bound equals
    the exact value, 1 / (n choose m).
    """
    count = len(scores)
    drawn = count - position
    mean = sum(scores) / count
    largest = max(abs(one - mean) for one in scores)
    if deviation == 0 or largest == 0:
        return 1.0
    scale = largest if deviation > 0 else -largest
    values = tuple(((one - mean) / scale, frequency) for one, frequency in Counter(scores).items())
    log_ways = lgamma(count + 1) - lgamma(drawn + 1) - lgamma(position + 1)
    return exp(min(0.0, _minimize_log_bound(values, deviation / scale, drawn=drawn, rest=position) - log_ways))


def _minimize_log_bound(values: _ScoreCounts, target: float, *, drawn: int, rest: int) -> float:
    """Minimize the logarithm of a Chernoff-style bound on the p-value of a rank sum, by Newton's method.

    The function is sum(log(1 + exp(t a + s))) - t u - s m, which is convex in t and s. ``values`` holds the scores a,
    ``target`` is u and ``drawn`` is m. Return the lowest value found.
    """
    t, s = 0.0, log(drawn / rest)
    best = _log_bound(values, target, drawn, t, s)
    for _ in range(_MAX_NEWTON_STEPS):
        step_t, step_s = _newton_step(values, target, drawn, t, s)
        step_size = 1.0
        while step_size > 1e-3:
            candidate = _log_bound(values, target, drawn, t + step_size * step_t, s + step_size * step_s)
            if candidate < best:
                break
            step_size /= 2
        else:
            return best
        improvement, best = best - candidate, candidate
        t, s = t + step_size * step_t, s + step_size * step_s
        if improvement < 0.01 or abs(t) > 10 * _MAX_EXPONENT:
            return best
    return best


def _log_bound(values: _ScoreCounts, target: float, drawn: int, t: float, s: float) -> float:
    """Evaluate the logarithm of an upper bound on the probability that ``drawn`` random scores sum to ``target`` or more.

    The formula is sum(log(1 + exp(t a + s))) - t u - s m, for the scores a in ``values``, u = ``target`` and m = ``drawn``. It
    is infinite if t < 0.
    """
    if t < 0:
        return inf
    exponents = [(t * one + s, frequency) for one, frequency in values]
    return (
        sum(frequency * (one + log1p(exp(-one)) if one > 0 else log1p(exp(one))) for one, frequency in exponents)
        - t * target
        - s * drawn
    )


def _newton_step(values: _ScoreCounts, target: float, drawn: int, t: float, s: float) -> tuple[float, float]:
    """Return one Newton step in the parameters t and s towards the tightest upper bound on a rank sum's p-value.

    The function to minimize is ``_log_bound``.
    """
    down_t, down_s, tt, ts, ss = target, float(drawn), 0.0, 0.0, 0.0
    for score, frequency in values:
        exponent = t * score + s
        share = 1 / (1 + exp(-(exponent if -_MAX_EXPONENT < exponent < _MAX_EXPONENT else copysign(_MAX_EXPONENT, exponent))))
        weight = frequency * share * (1 - share)
        down_t -= frequency * share * score
        down_s -= frequency * share
        tt += weight * score * score
        ts += weight * score
        ss += weight
    determinant = tt * ss - ts * ts
    if determinant <= 1e-300:
        return 0.0, 0.0
    return (ss * down_t - ts * down_s) / determinant, (tt * down_s - ts * down_t) / determinant


def _build_change_point(
    scores: Sequence[float], test: _PValueTest, start: int, index: int, allowed: Sequence[int]
) -> ChangePoint:
    """Build the change point at a position, with its p-value and the range of positions that fit almost as well."""
    count = len(scores)
    sums = (0.0, *accumulate(scores))
    total_squares = _sum_of_squares(scores, sums[-1])
    candidates = _allowed_between(allowed, start, start + count)

    def residual_squares(position: int) -> float:
        """Return the residual sum of squares when each side of the position has its own mean."""
        offset = position - start
        return total_squares - _tail_deviation(sums, offset) ** 2 * count / (offset * (count - offset))

    best = max(residual_squares(index), 0.0)
    fits = [
        position for position in candidates if count * (residual_squares(position) - best) <= _LOCATION_CRITICAL_VALUE * best
    ]
    deviation = _tail_deviation(sums, index - start)
    return ChangePoint(
        at=index,
        earliest=min((index, *fits)),
        latest=max((index, *fits)),
        start=start,
        end=start + count,
        up=deviation > 0,
        p=min(1.0, 2 * len(candidates) * test(scores, index - start, deviation)),
    )
