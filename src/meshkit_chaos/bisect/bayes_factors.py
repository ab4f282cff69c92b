"""Measures how strongly the runs before and after a commit indicate that the commit changed something.

From two tallies of runs, it computes log Bayes factors for "it got worse" against "nothing changed": one for the failure rate
and one for the times. The true failure rates and typical times need not be known, because they are marginalized out.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from math import exp, log, sqrt
from typing import Final, NamedTuple

from meshkit_chaos.bisect.commit_run_results import ObjectiveResult

# Failure rates with their prior probabilities. Most good builds never fail, but some are flaky.
_RATES_BEFORE: Final = {0.002: 0.8, 0.03: 0.11, 0.1: 0.06, 0.3: 0.03}
_RATES_AFTER: Final = {0.1: 0.15, 0.2: 0.2, 0.35: 0.15, 0.5: 0.15, 0.75: 0.1, 0.99: 0.25}
_RATE_INCREASES: Final = [
    (before, after, common * also)
    for before, common in _RATES_BEFORE.items()
    for after, also in _RATES_AFTER.items()
    if after > 2 * before
]

_PRIOR_STDDEV: Final = 0.1
_PRIOR_RUNS: Final = 3
"""The weight, in runs, of the prior assumption that times vary by 10 %."""
_MACHINE_DRIFT: Final = 0.05
"""The relative amount by which a machine's times drift, however closely the measured times agree."""
_EXPECTED_SHIFT: Final = 4.0
"""The expected size of a slowdown, in standard deviations."""
_NEAR_LIMIT_STDDEVS: Final = 3.0
"""Times within this many standard deviations of their limit occasionally exceed it."""


class RunTally(NamedTuple):
    """Summary statistics of runs: their count, and the count, sum and sum of squares of their recovery times.

    Each time is the logarithm of its ratio to the objective's limit, so 0 means exactly at the limit.
    """

    runs: int = 0
    timed: int = 0
    total: float = 0.0
    squares: float = 0.0

    @property
    def mean(self) -> float:
        """The mean of the logarithmic recovery times, over the runs that measured one."""
        return self.total / self.timed

    @property
    def squared_deviations(self) -> float:
        return self.squares - self.total * self.mean


def tally_run(result: ObjectiveResult) -> RunTally:
    """Return the summary statistics for a single run, which can be added to those of other runs.

    They include the run's recovery time only if it has an upper bound and the objective has a limit.
    """
    if result.lo is None or not result.hi or not result.limit:
        return RunTally(runs=1)
    time = log((result.lo + result.hi) / 2 / result.limit)
    variance = (1 - result.lo / result.hi) ** 2 / 12  # the true time is uniform within the interval
    return RunTally(runs=1, timed=1, total=time, squares=time**2 + variance + _MACHINE_DRIFT**2)


def sum_tallies(tallies: Iterable[RunTally]) -> RunTally:
    """Add up the run counts and recovery time statistics of several groups of runs."""
    return RunTally(*map(sum, zip(*tallies, strict=True)))


def log_sum_exp(logarithms: Iterable[float]) -> float:
    """Return the logarithm of a sum whose terms are given as logarithms, without overflow."""
    terms = list(logarithms)
    largest = max(terms)
    return largest + log(sum(exp(term - largest) for term in terms))


class FailureRates(NamedTuple):
    """How well a hypothesis about a scenario's failure rate before and after a commit fits the observed runs.

    ``evidence`` is the log probability of the runs. ``before`` and ``after`` are the probabilities that another run fails,
    before and after the commit.
    """

    evidence: float
    before: float
    after: float


@lru_cache(maxsize=1 << 16)
def fit_increased_rate(before: tuple[int, int], after: tuple[int, int]) -> FailureRates:
    """Evaluate the hypothesis that the failure rate increased at a commit. Each side is (passes, failures)."""
    return _marginalize(
        [
            (log(prior) + _log_likelihood(old, *before) + _log_likelihood(new, *after), old, new)
            for old, new, prior in _RATE_INCREASES
        ]
    )


def fit_constant_rate(passes: int, failures: int) -> FailureRates:
    """Evaluate the hypothesis that every commit has the same failure rate."""
    rates = [*_RATES_BEFORE.items(), *_RATES_AFTER.items()]
    return _marginalize([(log(prior / 2) + _log_likelihood(rate, passes, failures), rate, rate) for rate, prior in rates])


def _log_likelihood(rate: float, passes: int, failures: int) -> float:
    """Return the log probability of a sequence with these numbers of passes and failures at a given failure rate."""
    return passes * log(1 - rate) + failures * log(rate)


def _marginalize(cases: list[tuple[float, float, float]]) -> FailureRates:
    """Average over hypotheses about the failure rate before and after a commit.

    Each case is (log weight, rate before, rate after). The result holds the total log evidence and the posterior mean rates.
    """
    evidence = log_sum_exp(weight for weight, _, _ in cases)
    return FailureRates(
        evidence,
        before=sum(exp(weight - evidence) * rate for weight, rate, _ in cases),
        after=sum(exp(weight - evidence) * rate for weight, _, rate in cases),
    )


def slowdown_evidence(before: RunTally, after: RunTally) -> float:
    """Return the log Bayes factor for recovery times being longer ``after`` a commit than ``before`` it.

    The result is 0 if either side has no times.

    Source: M. Gönen and others, *The Bayesian two-sample t test*, The American Statistician 59 (2005) 252-257.
    """
    if not before.timed or not after.timed:
        return 0.0
    count = before.timed + after.timed
    balance = before.timed * after.timed / count
    between = balance * max(0.0, after.mean - before.mean) ** 2
    within = before.squared_deviations + after.squared_deviations + _PRIOR_RUNS * _PRIOR_STDDEV**2
    freedom = 1 + balance * _EXPECTED_SHIFT**2
    return ((count - 1 + _PRIOR_RUNS) * log((within + between) / (within + between / freedom)) - log(freedom)) / 2


def is_near_limit(passes: RunTally) -> bool:
    """Return whether the recovery times of passing runs are close to the objective's limit.

    If they are, ordinary variation in the times explains why other runs fail.
    """
    if not passes.timed:
        return False
    variance = (passes.squared_deviations + _PRIOR_RUNS * _PRIOR_STDDEV**2) / (passes.timed - 1 + _PRIOR_RUNS)
    return passes.mean + _NEAR_LIMIT_STDDEVS * sqrt(variance) >= 0
