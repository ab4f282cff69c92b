"""Compares two builds statistically, using pairs of consecutive runs with the same seed and injection offset.

The tests are exact and assume no distribution. All tests in one comparison share ``FALSE_POSITIVE_RATE``, however many
scenarios and objectives it covers. Each time is an interval, and only the part of a difference that is certain counts.
"""

from collections.abc import Mapping, Sequence
from functools import cache
from itertools import accumulate, combinations_with_replacement, count
from math import inf, isfinite
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.base.formatting import format_count, format_lower_bound, format_upper_bound
from meshkit_chaos.bisect.trials import (
    CommitTrial,
    ObjectiveResult,
    most_common_problem,
    never_starts,
)
from meshkit_chaos.history.trends.statistics import fisher_p_value
from meshkit_chaos.verdict.failure_causes import is_cause

FALSE_POSITIVE_RATE: Final = 0.05
"""The maximum share of comparisons between equal builds that report any difference."""
MAX_PAIRS: Final = 200
_DEFAULT_PAIRS: Final = 12
_TESTS_PER_OBJECTIVE: Final = 4
"""The number of one-sided tests for each objective: slower, faster, fails more and fails less."""

DifferenceKind = Literal["fails", "slower", "undecided", "mended", "faster", "same"]
TrialPair = tuple[CommitTrial, CommitTrial]
_ResultPairs = Sequence[tuple[ObjectiveResult, ObjectiveResult]]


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


def default_pair_count(objectives: int) -> int:
    """Return the number of run pairs needed to detect a doubled time, given the number of objectives.

    Doubling the objectives halves the error rate available to each, which costs one more pair.
    """
    return _DEFAULT_PAIRS + (objectives - 1).bit_length()


def minimum_pair_count(objectives: int) -> int:
    """Return the number of run pairs below which a comparison of so many objectives cannot pass."""
    return _fewest_pairs(_significance_level(objectives))


def _significance_level(objectives: int) -> float:
    return FALSE_POSITIVE_RATE / _TESTS_PER_OBJECTIVE / max(1, objectives)


def _fewest_pairs(level: float) -> int:
    return next(pairs for pairs in count(1) if _signed_rank_cutoff(pairs, level))


def find_differences(
    trials: Mapping[str, Sequence[TrialPair]], objectives: Mapping[str, Sequence[str]] | None = None
) -> tuple[BuildDifference, ...]:
    """Compare the runs of the base and the head build statistically, and return the result for every objective.

    ``trials`` holds pairs of runs (base, head) by scenario. A scenario, or one of its ``objectives``, whose runs had no verdict
    is reported as undecided, never as the same.
    """
    targets = [
        (scenario, objective)
        for scenario, pairs in trials.items()
        for objective in _objective_names(pairs, (objectives or {}).get(scenario, ()))
    ]
    level = _significance_level(len(targets))
    return tuple(_compare_objective(scenario, objective, trials[scenario], level) for scenario, objective in targets)


def _objective_names(pairs: Sequence[TrialPair], declared: Sequence[str]) -> list[str]:
    """Return the objectives to compare, or one empty name for the whole scenario if a build never had a verdict."""
    if not any(base.results for base, _ in pairs) or not any(head.results for _, head in pairs):
        return [""]
    results = (item for pair in pairs for trial in pair for item in trial.results.items())
    return list(dict.fromkeys([*(name for name, result in results if result.failed or not is_cause(name)), *declared]))


def _compare_objective(scenario: str, objective: str, pairs: Sequence[TrialPair], level: float) -> BuildDifference:
    """Compare the failures and times of one objective across pairs of (base, head) runs, at a significance level."""
    results = [
        (base.results[objective], head.results[objective])
        for base, head in pairs
        if objective in base.results and objective in head.results
    ]
    before, after = sum(base.failed for base, _ in results), sum(head.failed for _, head in results)
    low, high = _shift_bounds(results, level)
    kind, sentence = _classify_difference(before, after, len(results), low, high, level) or _describe_no_difference(
        results, max(-low, high), level
    )
    if before and after and kind not in ("fails", "slower"):
        counts = f"fails on both builds: in {after} of {format_count(len(results), 'run')} (base: {before})"
        kind, sentence = "undecided", counts + {"mended": ", which is less often", "faster": f"; {sentence}"}.get(kind, "")
    if len(results) < len(pairs):
        kind, sentence = _account_for_missing_verdicts(kind, sentence, objective, pairs, decided=len(results))
    return BuildDifference(
        scenario=scenario,
        objective=objective,
        kind=kind,
        sentence=sentence,
        pairs=len(results),
        base_failures=before,
        head_failures=after,
        least=int(low) if isfinite(low) else None,
        most=int(high) if isfinite(high) else None,
    )


def _account_for_missing_verdicts(
    kind: DifferenceKind, sentence: str, objective: str, pairs: Sequence[TrialPair], *, decided: int
) -> tuple[DifferenceKind, str]:
    """Add the runs without a verdict to a conclusion. They prevent a pass if the head build may have caused them."""
    bases, heads = zip(*pairs, strict=True)
    if never_starts(heads) and all(base.started for base in bases):
        return "fails", f"does not start, unlike the base: in {len(heads)} of {len(heads)} runs, {most_common_problem(heads)}"
    old, new = (
        [trial for trial in side if not (objective in trial.results if objective else trial.results)] for side in (bases, heads)
    )
    chance = fisher_p_value(old_failures=len(old), old_runs=len(pairs), new_failures=len(new), new_runs=len(pairs))
    starts_less = sum(trial.started for trial in heads) < sum(trial.started for trial in bases)
    fails_unpaired = any(head.results[objective].failed for head in heads if objective in head.results)
    if kind not in ("fails", "slower") and (starts_less or fails_unpaired or chance <= FALSE_POSITIVE_RATE):
        kind = "undecided"
    problem = (
        most_common_problem([trial for trial in (*new, *old) if not trial.started] or [*new, *old]) or "no reason was recorded"
    )
    missing = f"{len(pairs) - decided} of {format_count(len(pairs), 'pair')} of runs had no verdict"
    return kind, f"{f'{sentence}; ' if decided else ''}{missing} (base: {len(old)}, head: {len(new)}): {problem}"


def _classify_difference(
    base_failures: int, head_failures: int, runs: int, low: float, high: float, level: float
) -> tuple[DifferenceKind, str] | None:
    """Classify and describe how the head build differs from the base build, or return None if no difference was found.

    ``low`` and ``high`` bound how much longer the head takes to recover, in nanoseconds. ``level`` is the significance level.
    """
    counts = f"in {head_failures} of {runs} runs (base: {base_failures})"
    if fisher_p_value(old_failures=base_failures, old_runs=runs, new_failures=head_failures, new_runs=runs) <= level:
        slower = f"; {_format_shift(low, high)} slower" if low > 0 else ""
        return "fails", f"{'fails more often' if base_failures else 'fails, unlike the base'}: {counts}{slower}"
    if low > 0:
        return "slower", f"{_format_shift(low, high)} slower" + (f"; fails {counts}" if head_failures else "")
    if fisher_p_value(old_failures=head_failures, old_runs=runs, new_failures=base_failures, new_runs=runs) <= level:
        return "mended", f"fails less often: {counts}"
    if head_failures and not base_failures:
        return "undecided", f"fails {counts}; this may be chance, so try more runs"
    return ("faster", f"{_format_shift(-high, -low)} faster") if high < 0 else None


def _describe_no_difference(results: _ResultPairs, bound: float, level: float) -> tuple[DifferenceKind, str]:
    """Return the kind and the description of a comparison that found no difference between two builds.

    The builds are the same to within ``bound`` nanoseconds, or undecided if there are too few runs for the significance
    ``level``.
    """
    runs = f"{format_count(len(results), 'run')} of each build"
    base_failures, head_failures = sum(base.failed for base, _ in results), sum(head.failed for _, head in results)
    above = f" above {format_upper_bound(int(bound))}" if isfinite(bound) else ""
    failures = f"; fails in {head_failures} (base: {base_failures})" if base_failures else ""
    if not _signed_rank_cutoff(len(results), level):
        needed = f"at least {_fewest_pairs(level)} are needed"
        return "undecided", f"too few runs to detect any difference: {runs}, and {needed}{failures}"
    return "same", f"no difference{above} was detected in {runs}{failures}"


def _format_shift(low: float, high: float) -> str:
    """Format the bounds of a time difference in nanoseconds, as "X to Y" or "at least X"."""
    return (
        f"{format_lower_bound(int(low))} to {format_upper_bound(int(high))}"
        if isfinite(high)
        else f"at least {format_lower_bound(int(low))}"
    )


def _shift_bounds(results: _ResultPairs, level: float) -> tuple[float, float]:
    """Return confidence bounds on how much longer the head build takes to recover than the base build, in nanoseconds.

    Each bound is wrong with a probability of at most ``level``. They delimit the shifts that Wilcoxon's signed-rank test does
    not reject. Source: M. Hollander and D. A. Wolfe, *Nonparametric Statistical Methods* (1973), section 3.3.
    """
    timed = [(base, head) for base, head in results if base.lo is not None and head.lo is not None]
    rank = _signed_rank_cutoff(len(timed), level)
    if not rank:
        return -inf, inf
    slower = _walsh_averages([_minimum_excess(head, base) for base, head in timed])
    faster = _walsh_averages([_minimum_excess(base, head) for base, head in timed])
    return slower[rank - 1], -faster[rank - 1]


def _minimum_excess(first: ObjectiveResult, second: ObjectiveResult) -> float:
    """Return a lower bound on how much longer the first recovery time is than the second, or -inf if there is none.

    Each time is only known as an interval.
    """
    return -inf if first.lo is None or second.hi is None else first.lo - second.hi


def _walsh_averages(values: Sequence[float]) -> list[float]:
    """Return the sorted averages of all pairs of values, including each value paired with itself."""
    return sorted((value + other) / 2 for value, other in combinations_with_replacement(values, 2))


@cache
def _signed_rank_cutoff(pairs: int, level: float) -> int:
    """Return how many of the smallest Wilcoxon signed-rank sums have a combined probability of at most ``level``."""
    ways = [1]
    for rank in range(1, pairs + 1):
        ways = [without + with_it for without, with_it in zip(ways + [0] * rank, [0] * rank + ways, strict=True)]
    return sum(tail <= level * 2**pairs for tail in accumulate(ways))
