"""Exact one-sided statistical tests for small samples of runs, and their power. Standard library only.

Each test gives the probability of a result at least as bad as the observed one, if old and new runs were exchangeable. No
distribution is assumed. Exact tests are conservative: their false alarm rate is at most the significance level. Under drift,
such as a machine that gets slower for all releases, runs are not exchangeable and nothing is guaranteed.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from functools import lru_cache
from itertools import accumulate
from math import comb, exp, log
from operator import sub
from typing import Final, NamedTuple

_MAX_POWER_RUNS: Final = 60
"""The most new runs for which power is computed. Beyond this, power grows little and the cost grows quadratically."""


class TimeInterval(NamedTuple):
    """A measured time as an interval in ns. If ``hi`` is None, it is right-censored: more than ``lo``."""

    lo: int
    hi: int | None


class RankTestResult(NamedTuple):
    """The result of a rank test: the observed p-value, and the smallest one that these sample sizes allow."""

    p: float
    least: float


def fisher_p_value(*, old_failures: int, old_runs: int, new_failures: int, new_runs: int) -> float:
    """Return the p-value of the one-sided Fisher exact test that new runs fail more often than old runs.

    This is the upper tail of the hypergeometric distribution. Source: R. A. Fisher, *Statistical Methods for Research Workers*
    (5th ed., 1934), section 21.02.
    """
    failures, runs = old_failures + new_failures, old_runs + new_runs
    most = min(failures, new_runs)
    ways = sum(comb(failures, k) * comb(runs - failures, new_runs - k) for k in range(new_failures, most + 1))
    return ways / comb(runs, new_runs)


def fisher_min_p_value(*, old_failures: int, old_runs: int, new_runs: int) -> float:
    """Return the smallest possible p-value of Fisher's test, which is reached if all new runs fail."""
    return fisher_p_value(old_failures=old_failures, old_runs=old_runs, new_failures=new_runs, new_runs=new_runs)


def fisher_critical_failures(level: float, *, old_failures: int, old_runs: int, new_runs: int) -> int | None:
    """Return how many new runs must fail for the p-value to reach ``level``, or None if even all are too few."""
    return next(
        (
            k
            for k in range(new_runs + 1)
            if fisher_p_value(old_failures=old_failures, old_runs=old_runs, new_failures=k, new_runs=new_runs) <= level
        ),
        None,
    )


def fisher_power(min_failures: int | None, *, new_runs: int, failure_rate: float) -> float:
    """Return the probability that at least ``min_failures`` new runs fail, given their failure rate (a binomial tail)."""
    if min_failures is None:
        return 0.0
    return min(1.0, sum(_binomial_probability(k, new_runs, failure_rate) for k in range(min_failures, new_runs + 1)))


def _binomial_probability(k: int, n: int, chance: float) -> float:
    """Return the probability of exactly ``k`` successes in ``n`` attempts that each succeed with ``chance``."""
    if chance in (0, 1):
        return float(k == n * chance)
    try:
        return comb(n, k) * chance**k * (1 - chance) ** (n - k)
    except OverflowError:  # comb() overflows a float from about a thousand runs
        return exp(log(comb(n, k)) + k * log(chance) + (n - k) * log(1 - chance))


def is_certainly_longer(first: TimeInterval, second: TimeInterval) -> bool:
    """Return whether the first time is longer than the second, wherever in their intervals the true values lie."""
    if second.hi is None:
        return False
    return first.lo > second.hi or (first.hi is None and first.lo >= second.hi)


def count_slower_pairs(old: Sequence[TimeInterval], new: Sequence[TimeInterval]) -> int:
    """Count the pairs of a new and an old measured duration in which the new one is certainly longer.

    Each duration is known only as an interval, so the intervals must not overlap.
    """
    ends = sorted(one.hi for one in old if one.hi is not None)
    return sum(bisect_right(ends, one.lo) if one.hi is None else bisect_left(ends, one.lo) for one in new)


def rank_test(old: Sequence[TimeInterval], new: Sequence[TimeInterval]) -> RankTestResult:
    """Run an exact one-sided rank test that the new times are longer. Both samples must be non-empty.

    The statistic is the number of pairs in which the new time is *certainly* longer. The true times win at least as many pairs,
    so the probability of that many wins without ties is an upper bound of p, for ties, intervals and censored values alike. A
    longer new time never raises p. Source of the distribution: H. B. Mann and D. R. Whitney, *Annals of Mathematical
    Statistics* 18 (1947) 50-60; of scoring pairs by what is certain: E. A. Gehan, *Biometrika* 52 (1965) 203-223.
    """
    counts = _rank_null_counts(len(old), len(new))
    wins = count_slower_pairs(old, new)
    every = comb(len(old) + len(new), len(new))
    return RankTestResult(sum(counts[wins:]) / every, 1 / every)


def rank_power(level: float, *, old_runs: int, new_runs: int, slower: float) -> float:
    """Return the power of the rank test if a new run is slower than an old one with probability ``slower``.

    This is exact for times without ties under Lehmann's alternative, in which a new time is distributed like the longest of k
    old ones, so ``slower = k / (k + 1)``. From the longest time down, the next is a new one with probability ``k a / (k a +
    b)``, with a new and b old times left. Source: E. L. Lehmann, *Annals of Mathematical Statistics* 24 (1953) 23-43.
    """
    new_runs = min(new_runs, _MAX_POWER_RUNS)
    least_wins = rank_critical_pairs(level, old_runs=old_runs, new_runs=new_runs)
    if least_wins is None:
        return 0.0
    if slower >= 1:
        return 1.0
    chances = _lehmann_distribution(slower / (1 - slower), old_runs=old_runs, new_runs=new_runs)
    return sum(chance for wins, chance in chances.items() if wins >= least_wins)


@lru_cache(maxsize=256)
def rank_critical_pairs(level: float, *, old_runs: int, new_runs: int) -> int | None:
    """Return the critical value of the Mann-Whitney rank test at the significance ``level``.

    That is the number of (new, old) pairs of runs in which the new run must be slower. Assumes no ties. Returns None if even
    all pairs are too few.
    """
    tail, orderings = 0, comb(old_runs + new_runs, new_runs)
    counts = _rank_null_counts(old_runs, new_runs)
    needs = None
    for wins in range(old_runs * new_runs, -1, -1):
        tail += counts[wins]
        if tail / orderings > level:
            break
        needs = wins
    return needs


@lru_cache(maxsize=32)
def _rank_null_counts(old_runs: int, new_runs: int) -> tuple[int, ...]:
    """Return the null distribution of the Mann-Whitney rank test, as counts.

    Entry n is the number of orderings of all runs in which the new run is the slower one in exactly n (new, old) pairs. These
    are the coefficients of the Gaussian binomial: the product of ``(1 - q**(many + i)) / (1 - q**i)``, for i from 1 to few.
    """
    few, many = sorted((old_runs, new_runs))
    counts = [1]
    for i in range(1, few + 1):
        counts += [0] * many
        counts[many + i :] = list(map(sub, counts[many + i :], counts, strict=False))
        for start in range(i):
            counts[start::i] = accumulate(counts[start::i])
    return tuple(counts)


@lru_cache(maxsize=256)
def _lehmann_distribution(k: float, *, old_runs: int, new_runs: int) -> dict[int, float]:
    """Return the distribution of the rank test's statistic if a new duration is like the longest of ``k`` old ones.

    This is Lehmann's alternative. The result maps each number of pairs in which the new run is slower to its probability.
    """
    states: dict[tuple[int, int], dict[int, float]] = {(new_runs, old_runs): {0: 1.0}}
    for step in range(old_runs + new_runs):
        nexts: dict[tuple[int, int], dict[int, float]] = {}
        for (new, old), chances in states.items():
            if new + old != old_runs + new_runs - step:
                continue
            for is_new, share in ((True, k * new / (k * new + old)), (False, old / (k * new + old))):
                if share == 0:
                    continue
                into = nexts.setdefault((new - 1, old) if is_new else (new, old - 1), {})
                for wins, chance in chances.items():
                    now = wins + (old if is_new else 0)
                    into[now] = into.get(now, 0.0) + chance * share
        states = nexts
    return states[0, 0]


def interval_median(spans: Sequence[TimeInterval], *, upper: bool) -> float:
    """Return the median of the intervals' upper or lower bounds. A censored upper bound counts as infinite.

    With an even count, this is the higher middle value for upper bounds, and the lower one for lower bounds.
    """
    ends = sorted(float("inf") if (end := span.hi if upper else span.lo) is None else float(end) for span in spans)
    return ends[len(ends) // 2] if upper else ends[(len(ends) - 1) // 2]
