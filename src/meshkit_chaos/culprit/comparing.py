"""Compares two builds statistically, using pairs of consecutive runs with the same seed and injection offset.

The tests are exact and assume no distribution. All tests in one comparison share ``FALSE_POSITIVE_RATE``, however many
scenarios and objectives it covers. Each time is an interval, and only the part of a difference that is certain counts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache
from itertools import accumulate, combinations_with_replacement
from math import inf, isfinite
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.culprit.trials import CommitTrial, ObjectiveResult
from meshkit_chaos.gate.exact_tests import fisher
from meshkit_chaos.judge.phrases import at_least, at_most, counted

FALSE_CLAIMS: Final = 0.05
"""The maximum share of comparisons between equal builds that report any difference."""
MOST_PAIRS: Final = 200
_USUAL_PAIRS: Final = 12
_CLAIMS: Final = 4
"""The number of one-sided tests for each objective: slower, faster, fails more and fails less."""

DifferenceKind = Literal["fails", "slower", "undecided", "mended", "faster", "same"]
TrialPair = tuple[CommitTrial, CommitTrial]
_Results = Sequence[tuple[ObjectiveResult, ObjectiveResult]]


class BuildDifference(Struct, frozen=True, kw_only=True):
    """The difference between the base and the head build in one objective.

    ``least`` and ``most`` bound how much longer the head takes, in nanoseconds. Each is None if no bound is known.
    """

    scenario: str
    objective: str
    kind: DifferenceKind
    sentence: str
    pairs: int = 0
    base_failures: int = 0
    head_failures: int = 0
    least: int | None = None
    most: int | None = None


def usual_pairs(objectives: int) -> int:
    """Return the number of run pairs needed to detect a doubled time, given the number of objectives.

    Doubling the objectives halves the error rate available to each, which costs one more pair.
    """
    return _USUAL_PAIRS + (objectives - 1).bit_length()


def differences(trials: Mapping[str, Sequence[TrialPair]]) -> tuple[BuildDifference, ...]:
    """Compare the base and the head build in every objective. ``trials`` holds (base, head) pairs by scenario.

    A scenario whose runs had no verdict is reported as undecided, never as the same.
    """
    asked = [
        (scenario, objective)
        for scenario, pairs in trials.items()
        for objective in dict.fromkeys(name for pair in pairs for trial in pair for name in trial.results) or [""]
    ]
    level = FALSE_CLAIMS / _CLAIMS / max(1, len(asked))
    return tuple(_difference(scenario, objective, trials[scenario], level) for scenario, objective in asked)


def _difference(scenario: str, objective: str, pairs: Sequence[TrialPair], level: float) -> BuildDifference:
    """Compare the failures and times of one objective across pairs of (base, head) runs, at a significance level."""
    results = [
        (base.results[objective], head.results[objective])
        for base, head in pairs
        if objective in base.results and objective in head.results
    ]
    before, after = sum(base.failed for base, _ in results), sum(head.failed for _, head in results)
    least, most = _shift(results, level)
    kind, sentence = _claim(before, after, len(results), least, most, level) or _no_claim(results, max(-least, most), level)
    if len(results) < len(pairs):
        problem = next((trial.problem for pair in pairs for trial in pair if trial.problem), "no verdict")
        sentence += f"; {len(pairs) - len(results)} of {counted(len(pairs), 'pair')} of runs had no verdict: {problem}"
    return BuildDifference(
        scenario=scenario,
        objective=objective,
        kind=kind,
        sentence=sentence,
        pairs=len(results),
        base_failures=before,
        head_failures=after,
        least=int(least) if isfinite(least) else None,
        most=int(most) if isfinite(most) else None,
    )


def _claim(before: int, after: int, runs: int, least: float, most: float, level: float) -> tuple[DifferenceKind, str] | None:
    """Classify and describe how the head differs from the base, or return None if no difference was found.

    ``low`` and ``high`` bound how much longer the head takes, in nanoseconds.
    """
    counts = f"in {after} of {runs} runs (base: {before})"
    if fisher(old_failures=before, old_runs=runs, new_failures=after, new_runs=runs) <= level:
        slower = f"; {_amount(least, most)} slower" if least > 0 else ""
        return "fails", f"{'fails more often' if before else 'fails, unlike the base'}: {counts}{slower}"
    if least > 0:
        return "slower", f"{_amount(least, most)} slower" + (f"; fails {counts}" if after else "")
    if fisher(old_failures=after, old_runs=runs, new_failures=before, new_runs=runs) <= level:
        return "mended", f"fails less often: {counts}"
    if after and not before:
        return "undecided", f"fails {counts}; this may be chance, so try more runs"
    return ("faster", f"{_amount(-most, -least)} faster") if most < 0 else None


def _no_claim(results: _Results, bound: float, level: float) -> tuple[DifferenceKind, str]:
    """Report that the builds are the same to within ``bound`` nanoseconds, or undecided if there are too few runs."""
    runs = f"{counted(len(results), 'run')} of each build"
    if not _cut(len(results), level):
        return "undecided", f"too few runs to detect any difference: {runs}"
    before, after = sum(base.failed for base, _ in results), sum(head.failed for _, head in results)
    above = f" above {at_most(int(bound))}" if isfinite(bound) else ""
    failures = f"; fails in {after} (base: {before})" if before else ""
    return "same", f"no difference{above} was detected in {runs}{failures}"


def _amount(least: float, most: float) -> str:
    """Format the bounds of a time difference in nanoseconds, as "X to Y" or "at least X"."""
    return f"{at_least(int(least))} to {at_most(int(most))}" if isfinite(most) else f"at least {at_least(int(least))}"


def _shift(results: _Results, level: float) -> tuple[float, float]:
    """Return bounds on how much longer the head takes, each wrong with a probability of at most ``level``.

    They delimit the shifts that Wilcoxon's signed-rank test does not reject. Source: M. Hollander and D. A. Wolfe,
    *Nonparametric Statistical Methods* (1973), section 3.3.
    """
    timed = [(base, head) for base, head in results if base.lo is not None and head.lo is not None]
    cut = _cut(len(timed), level)
    if not cut:
        return -inf, inf
    slower = _averages([_surely_longer(head, base) for base, head in timed])
    faster = _averages([_surely_longer(base, head) for base, head in timed])
    return slower[cut - 1], -faster[cut - 1]


def _surely_longer(one: ObjectiveResult, other: ObjectiveResult) -> float:
    """Return a lower bound on how much longer the first time is than the second, or -inf if there is no bound."""
    return -inf if one.lo is None or other.hi is None else one.lo - other.hi


def _averages(values: Sequence[float]) -> list[float]:
    """Return the sorted averages of all pairs of values, including each value paired with itself."""
    return sorted((one + other) / 2 for one, other in combinations_with_replacement(values, 2))


@cache
def _cut(pairs: int, level: float) -> int:
    """Return how many of the smallest Wilcoxon signed-rank sums have a combined probability of at most ``level``."""
    ways = [1]
    for rank in range(1, pairs + 1):
        ways = [without + with_it for without, with_it in zip(ways + [0] * rank, [0] * rank + ways, strict=True)]
    return sum(tail <= level * 2**pairs for tail in accumulate(ways))
