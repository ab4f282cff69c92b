"""A sequential test of whether a scenario still fails often, and an exact interval for its failure rate.

The test distinguishes a high failure rate (*still failing*) from a low one (*no longer failing*), and decides as early as the
stated error rates allow. It is Wald's sequential probability ratio test, truncated at a maximum number of runs. Because it is
truncated and runs are discrete, its error rates are computed exactly, by enumerating all possible paths. Only the standard
library is used.

Sources: A. Wald, *Sequential Tests of Statistical Hypotheses*, Annals of Mathematical Statistics 16 (1945). For the interval:
C. J. Clopper, E. S. Pearson, *The Use of Confidence or Fiducial Limits*, Biometrika 26 (1934).
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from math import exp, fsum, lgamma, log, log1p
from typing import Final, Literal

State = Literal["still", "no-longer", "open"]

_MIN_FAILURES: Final = 2
"""One failure is never enough, whatever the rates, because it may have happened by chance."""
_MAX_RUNS: Final = 400
_BISECTION_STEPS: Final = 60
_MAX_TIGHTENINGS: Final = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class SequentialTest:
    """A truncated sequential probability ratio test of whether a scenario still fails.

    A scenario that fails at ``high_rate`` should almost always be accepted as still failing, and one that fails at ``low_rate``
    almost never. ``error`` is the probability of either mistake by Wald's bounds, before truncation at ``max_runs``. The method
    ``kept`` gives the exact probabilities.
    """

    high_rate: float
    low_rate: float
    error: float
    max_runs: int

    def __post_init__(self) -> None:
        if not 0 < self.low_rate < self.high_rate < 1 or not 0 < self.error < 0.5 or self.max_runs < _MIN_FAILURES:
            raise ValueError(
                f"{self} is not a valid test; expected 0 < low_rate < high_rate < 1, an error rate below 0.5 and 2 runs"
            )

    def decide(self, failed: Sequence[bool]) -> State:
        """Decide from the runs so far whether the scenario ``still`` fails or ``no-longer`` does, or return ``open``.

        ``failed`` has one flag per run, and the first decision that they reach in order counts. ``open`` means that more runs
        are needed.
        """
        failures = 0
        for runs, run_failed in enumerate(failed, start=1):
            failures += run_failed
            if (state := self._state_after(failures, runs)) != "open":
                return state
        return "open"

    def _state_after(self, failures: int, runs: int) -> State:
        """Return the state of the test after this number of failures and runs."""
        ratio = failures * log(self.high_rate / self.low_rate) + (runs - failures) * log(
            (1 - self.high_rate) / (1 - self.low_rate)
        )
        bound = log((1 - self.error) / self.error)
        if ratio >= bound and failures >= _MIN_FAILURES:
            return "still"
        return "no-longer" if ratio <= -bound or runs >= self.max_runs else "open"

    def kept(self, rate: float) -> float:
        """Return the exact probability that a scenario with this failure rate is accepted as still failing."""
        undecided, accepted = {0: 1.0}, 0.0
        for runs in range(1, self.max_runs + 1):
            following: dict[int, float] = {}
            for failures, chance in undecided.items():
                for failed, share in ((1, rate), (0, 1 - rate)):
                    state = self._state_after(failures + failed, runs)
                    if state == "still":
                        accepted += chance * share
                    elif state == "open":
                        following[failures + failed] = following.get(failures + failed, 0.0) + chance * share
            undecided = following
        return accepted

    def describe(self) -> str:
        """Return a sentence with the test's run limit and its acceptance probabilities at both failure rates."""
        return (
            f"each simpler scenario gets up to {self.max_runs} runs; one that fails {format_percentage(self.low_rate)} of "
            "the time is kept "
            f"in {format_percentage(self.kept(self.low_rate))} of cases, and one that fails "
            f"{format_percentage(self.high_rate)} of the time in "
            f"{format_percentage(self.kept(self.high_rate))}"
        )


def design_sequential_test(rate: float, *, error: float) -> SequentialTest:
    """Design the sequential test that decides whether a simplified version of a flaky scenario still fails.

    The original scenario fails at ``rate``. The test accepts a version that fails 20 % less often, and rejects one that fails a
    fifth as often as that. Wald's bounds are approximate, so they are tightened until the exact error rates are at most
    ``error``, as far as the run limit allows.
    """
    high_rate = min(0.8 * rate, 0.9)
    test = _extend_run_limit(
        SequentialTest(high_rate=high_rate, low_rate=high_rate / 5, error=error, max_runs=_MIN_FAILURES), error
    )
    for _ in range(_MAX_TIGHTENINGS):
        if test.kept(test.low_rate) <= error and test.kept(high_rate) >= 1 - error:
            break
        test = _extend_run_limit(replace(test, error=0.8 * test.error, max_runs=_MIN_FAILURES), error)
    return test


def _extend_run_limit(test: SequentialTest, error: float) -> SequentialTest:
    """Raise a sequential test's run limit, up to a cap, until it rarely misses a scenario with the high failure rate.

    The probability of such a miss should be at most ``error``.
    """
    while test.kept(test.high_rate) < 1 - error and test.max_runs < _MAX_RUNS:
        test = replace(test, max_runs=test.max_runs + 1 + test.max_runs // 8)
    return test


def confidence_interval(failures: int, runs: int, *, error: float = 0.05) -> tuple[float, float]:
    """Return the exact (Clopper-Pearson) confidence interval of a failure rate, at the level ``1 - error``.

    Without any runs, the interval is 0 to 1.
    """
    if not runs:
        return 0.0, 1.0
    low = 0.0 if not failures else _largest_rate_where(lambda rate: 1 - _binomial_cdf(failures - 1, runs, rate) <= error / 2)
    high = 1.0 if failures == runs else _largest_rate_where(lambda rate: _binomial_cdf(failures, runs, rate) >= error / 2)
    return low, high


def _largest_rate_where(predicate: Callable[[float], bool]) -> float:
    """Find by bisection the largest rate in 0 to 1 that satisfies a predicate that is true only for small rates."""
    low, high = 0.0, 1.0
    for _ in range(_BISECTION_STEPS):
        middle = (low + high) / 2
        low, high = (middle, high) if predicate(middle) else (low, middle)
    return low


@lru_cache(maxsize=4096)
def _binomial_cdf(failures: int, runs: int, rate: float) -> float:
    """Return the probability of at most ``failures`` failures in ``runs`` runs at this failure rate."""
    if rate <= 0 or rate >= 1:
        return float(rate <= 0 or failures >= runs)
    return fsum(
        exp(_log_binomial_coefficient(runs, k) + k * log(rate) + (runs - k) * log1p(-rate)) for k in range(failures + 1)
    )


def _log_binomial_coefficient(runs: int, failures: int) -> float:
    """Return the logarithm of "``runs`` choose ``failures``", which itself overflows a float at about 1000 runs."""
    return lgamma(runs + 1) - lgamma(failures + 1) - lgamma(runs - failures + 1)


def format_percentage(share: float) -> str:
    """Format a share as a whole percentage, with one decimal if it is within 1 % of either end."""
    value = share * 100
    return f"{value:.1f} %" if 0 < value < 1 or 99 < value < 100 else f"{value:.0f} %"


def describe_failure_rate(failures: int, runs: int) -> str:
    """Return a sentence with the failure rate and its 95 % confidence interval."""
    low, high = confidence_interval(failures, runs)
    rate = format_percentage(failures / runs) if runs else "unknown"
    return (
        f"{failures} of {runs} runs failed: {rate} (95 % confidence interval {format_percentage(low)} to "
        f"{format_percentage(high)})"
    )
