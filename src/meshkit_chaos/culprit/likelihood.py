"""How strongly the runs before and after a commit say that something changed there. Pure.

Takes two tallies of runs; gives logarithms of Bayes factors, "it got worse" against "nothing changed": one for how often runs
fail, one for how long they take. Neither failure rates nor usual times have to be known; they are averaged out.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from math import exp, log, sqrt
from typing import Final, NamedTuple

from meshkit_chaos.culprit.trials import ObjectiveResult

# Failure rates, and how common each is taken to be. Most good builds never fail, but some are flaky, too.
_RATES_BEFORE: Final = {0.002: 0.8, 0.03: 0.11, 0.1: 0.06, 0.3: 0.03}
_RATES_AFTER: Final = {0.1: 0.15, 0.2: 0.2, 0.35: 0.15, 0.5: 0.15, 0.75: 0.1, 0.99: 0.25}
_RISES: Final = [
    (before, after, common * also)
    for before, common in _RATES_BEFORE.items()
    for after, also in _RATES_AFTER.items()
    if after > 2 * before
]

_USUAL_SCATTER: Final = 0.1
_SCATTER_RUNS: Final = 3
"""Until runs show how much times scatter, it is taken to be 10 %, as firmly as three runs would show it."""
_DRIFT: Final = 0.05
"""However well times agree, a machine drifts by about this share."""
_USUAL_SHIFT: Final = 4.0
"""The size of a slowdown that is expected, in standard deviations."""
_NEAR: Final = 3.0
"""Times within so many standard deviations of their limit cross it now and then."""


class RunTally(NamedTuple):
    """Sums over runs. A time enters as the logarithm of its share of the limit, so 0 is at the limit."""

    runs: int = 0
    timed: int = 0
    total: float = 0.0
    squares: float = 0.0

    @property
    def mean(self) -> float:
        return self.total / self.timed

    @property
    def scatter(self) -> float:
        """The sum of squared distances from the mean."""
        return self.squares - self.total * self.mean


def tally_of(result: ObjectiveResult) -> RunTally:
    if result.lo is None or not result.hi or not result.limit:
        return RunTally(runs=1)
    time = log((result.lo + result.hi) / 2 / result.limit)
    blur = (1 - result.lo / result.hi) ** 2 / 12  # the truth lies anywhere in the interval
    return RunTally(runs=1, timed=1, total=time, squares=time**2 + blur + _DRIFT**2)


def summed(tallies: Iterable[RunTally]) -> RunTally:
    return RunTally(*map(sum, zip(*tallies, strict=True)))


def log_sum(logarithms: Iterable[float]) -> float:
    """The logarithm of a sum whose terms are given as logarithms."""
    terms = list(logarithms)
    largest = max(terms)
    return largest + log(sum(exp(term - largest) for term in terms))


class FailureRates(NamedTuple):
    """``evidence``: the logarithm of the chance of the runs. ``before``, ``after``: the chance that a further run fails."""

    evidence: float
    before: float
    after: float


@lru_cache(maxsize=1 << 16)
def risen_rates(before: tuple[int, int], after: tuple[int, int]) -> FailureRates:
    """If failures became more frequent. Each side is (passes, failures)."""
    return _averaged([(log(common) + _chance(old, *before) + _chance(new, *after), old, new) for old, new, common in _RISES])


def steady_rate(passes: int, failures: int) -> FailureRates:
    """If every commit fails equally often."""
    rates = [*_RATES_BEFORE.items(), *_RATES_AFTER.items()]
    return _averaged([(log(common / 2) + _chance(rate, passes, failures), rate, rate) for rate, common in rates])


def _chance(rate: float, passes: int, failures: int) -> float:
    return passes * log(1 - rate) + failures * log(rate)


def _averaged(cases: list[tuple[float, float, float]]) -> FailureRates:
    evidence = log_sum(weight for weight, _, _ in cases)
    return FailureRates(
        evidence,
        before=sum(exp(weight - evidence) * rate for weight, rate, _ in cases),
        after=sum(exp(weight - evidence) * rate for weight, _, rate in cases),
    )


def slowdown(before: RunTally, after: RunTally) -> float:
    """The evidence that times became longer; 0 if one side has none.

    Source: M. Gönen and others, *The Bayesian two-sample t test*, The American Statistician 59 (2005) 252-257.
    """
    if not before.timed or not after.timed:
        return 0.0
    count = before.timed + after.timed
    balance = before.timed * after.timed / count
    between = balance * max(0.0, after.mean - before.mean) ** 2
    within = before.scatter + after.scatter + _SCATTER_RUNS * _USUAL_SCATTER**2
    freedom = 1 + balance * _USUAL_SHIFT**2
    return ((count - 1 + _SCATTER_RUNS) * log((within + between) / (within + between / freedom)) - log(freedom)) / 2


def near_the_limit(passes: RunTally) -> bool:
    """Whether runs pass so narrowly that their slowness explains why others fail."""
    if not passes.timed:
        return False
    variance = (passes.scatter + _SCATTER_RUNS * _USUAL_SCATTER**2) / (passes.timed - 1 + _SCATTER_RUNS)
    return passes.mean + _NEAR * sqrt(variance) >= 0
