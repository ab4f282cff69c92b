"""A sequential test of whether a scenario still fails often, and an exact interval for its failure rate.

The test distinguishes a high failure rate (*still failing*) from a low one (*no longer failing*), and decides as early as the
stated error rates allow. It is Wald's sequential probability ratio test, truncated at a maximum number of runs. Because it is
truncated and runs are discrete, its error rates are computed exactly, by enumerating all possible paths. Only the standard
library is used.

Sources: A. Wald, *Sequential Tests of Statistical Hypotheses*, Annals of Mathematical Statistics 16 (1945). For the interval:
C. J. Clopper, E. S. Pearson, *The Use of Confidence or Fiducial Limits*, Biometrika 26 (1934).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from math import exp, fsum, lgamma, log, log1p
from typing import Final, Literal

State = Literal["still", "no-longer", "open"]

_LEAST_FAILURES: Final = 2
"""One failure is never enough, whatever the rates, because it may have happened by chance."""
_MOST_RUNS: Final = 400
_HALVINGS: Final = 60
_TURNS: Final = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class SequentialTest:
    """A truncated sequential probability ratio test of whether a scenario still fails.

    A scenario that fails at ``high_rate`` should almost always be accepted as still failing, and one that fails at ``low_rate``
    almost never. ``error`` is the probability of either mistake by Wald's bounds, before truncation at ``max_runs``.
    ``acceptance_probability`` gives the exact figures.
    """

    still: float
    seldom: float
    error: float
    longest: int

    def __post_init__(self) -> None:
        if not 0 < self.seldom < self.still < 1 or not 0 < self.error < 0.5 or self.longest < _LEAST_FAILURES:
            raise ValueError(
                f"{self} is not a valid test; expected 0 < seldom < still < 1, 0 < error < 0.5 and at least 2 runs"
            )

    def decide(self, failed: Sequence[bool]) -> State:
        """Return the first decision that the run outcomes reach in order, or ``open`` if more runs are needed."""
        failures = 0
        for runs, one in enumerate(failed, start=1):
            failures += one
            if (state := self._state(failures, runs)) != "open":
                return state
        return "open"

    def _state(self, failures: int, runs: int) -> State:
        """Return the state of the test after this number of failures and runs."""
        ratio = failures * log(self.still / self.seldom) + (runs - failures) * log((1 - self.still) / (1 - self.seldom))
        bound = log((1 - self.error) / self.error)
        if ratio >= bound and failures >= _LEAST_FAILURES:
            return "still"
        return "no-longer" if ratio <= -bound or runs >= self.longest else "open"

    def kept(self, rate: float) -> float:
        """Return the exact probability that a scenario with this failure rate is accepted as still failing."""
        alive, kept = {0: 1.0}, 0.0
        for runs in range(1, self.longest + 1):
            following: dict[int, float] = {}
            for failures, chance in alive.items():
                for one, share in ((1, rate), (0, 1 - rate)):
                    state = self._state(failures + one, runs)
                    if state == "still":
                        kept += chance * share
                    elif state == "open":
                        following[failures + one] = following.get(failures + one, 0.0) + chance * share
            alive = following
        return kept

    def sentence(self) -> str:
        """Return a sentence with the test's run limit and its acceptance probabilities at both failure rates."""
        return (
            f"each simpler scenario gets up to {self.longest} runs; one that fails {percent(self.seldom)} of the time is kept "
            f"in {percent(self.kept(self.seldom))} of cases, and one that fails {percent(self.still)} of the time in "
            f"{percent(self.kept(self.still))}"
        )


def suited_to(rate: float, *, error: float) -> SequentialTest:
    """Return the test for reductions of a scenario that fails at ``rate``.

    It accepts a reduction that fails 20 % less often, and rejects one that fails a fifth as often as that. Wald's bounds are
    approximate, so they are tightened until the exact error rates are at most ``error``, as far as the run limit allows.
    """
    still = min(0.8 * rate, 0.9)
    test = _long_enough(SequentialTest(still=still, seldom=still / 5, error=error, longest=_LEAST_FAILURES), error)
    for _ in range(_TURNS):
        if test.kept(test.seldom) <= error and test.kept(still) >= 1 - error:
            break
        test = _long_enough(replace(test, error=0.8 * test.error, longest=_LEAST_FAILURES), error)
    return test


def _long_enough(test: SequentialTest, error: float) -> SequentialTest:
    """Raise the test's run limit until it misses the high failure rate with at most ``error``, up to a cap."""
    while test.kept(test.still) < 1 - error and test.longest < _MOST_RUNS:
        test = replace(test, longest=test.longest + 1 + test.longest // 8)
    return test


def interval(failures: int, runs: int, *, error: float = 0.05) -> tuple[float, float]:
    """Return the exact (Clopper-Pearson) confidence interval of a failure rate, at the level ``1 - error``.

    Without any runs, the interval is 0 to 1.
    """
    if not runs:
        return 0.0, 1.0
    low = 0.0 if not failures else _rate_where(lambda rate: 1 - _at_most(failures - 1, runs, rate) <= error / 2)
    high = 1.0 if failures == runs else _rate_where(lambda rate: _at_most(failures, runs, rate) >= error / 2)
    return low, high


def _rate_where(holds: Callable[[float], bool]) -> float:
    """Find by bisection the largest rate in 0 to 1 that satisfies a predicate that is true only for small rates."""
    low, high = 0.0, 1.0
    for _ in range(_HALVINGS):
        middle = (low + high) / 2
        low, high = (middle, high) if holds(middle) else (low, middle)
    return low


@lru_cache(maxsize=4096)
def _at_most(failures: int, runs: int, rate: float) -> float:
    """Return the probability of at most ``failures`` failures in ``runs`` runs at this failure rate."""
    if rate <= 0 or rate >= 1:
        return float(rate <= 0 or failures >= runs)
    return fsum(exp(_ways(runs, k) + k * log(rate) + (runs - k) * log1p(-rate)) for k in range(failures + 1))


def _ways(runs: int, failures: int) -> float:
    """Return the logarithm of "``runs`` choose ``failures``", which itself overflows a float at about 1000 runs."""
    return lgamma(runs + 1) - lgamma(failures + 1) - lgamma(runs - failures + 1)


def percent(share: float) -> str:
    """Format a share as a whole percentage, with one decimal if it is within 1 % of either end."""
    value = share * 100
    return f"{value:.1f} %" if 0 < value < 1 or 99 < value < 100 else f"{value:.0f} %"


def rate_told(failures: int, runs: int) -> str:
    """Return a sentence with the failure rate and its 95 % confidence interval."""
    low, high = interval(failures, runs)
    rate = percent(failures / runs) if runs else "unknown"
    return f"{failures} of {runs} runs failed: {rate} (95 % confidence interval {percent(low)} to {percent(high)})"
