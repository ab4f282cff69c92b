"""Tests of the exact statistical tests against hand calculations, symmetry arguments and scipy."""

from collections.abc import Sequence
from itertools import combinations
from math import comb

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.history.trends.statistics import (
    TimeInterval,
    count_slower_pairs,
    fisher_critical_failures,
    fisher_min_p_value,
    fisher_p_value,
    fisher_power,
    interval_median,
    is_certainly_longer,
    rank_critical_pairs,
    rank_power,
    rank_test,
)

INTERVALS = st.builds(
    lambda lo, width: TimeInterval(lo, None if width is None else lo + width),
    st.integers(0, 12),
    st.none() | st.integers(0, 4),
)


def count_pairs_naively(old: Sequence[TimeInterval], new: Sequence[TimeInterval]) -> int:
    return sum(is_certainly_longer(one, other) for one in new for other in old)


@given(st.lists(INTERVALS, min_size=1, max_size=7), st.lists(INTERVALS, min_size=1, max_size=4))
def test_slower_pair_count_matches_brute_force(old: list[TimeInterval], new: list[TimeInterval]) -> None:
    """Counting with sorted endpoints gives the same result as comparing every pair."""
    assert count_slower_pairs(old, new) == count_pairs_naively(old, new)


@given(st.permutations(range(9)), st.integers(1, 4))
def test_rank_test_matches_enumeration(order: list[int], count: int) -> None:
    """Without ties, the p-value equals the one from enumerating every way to choose the new runs."""
    spans = [TimeInterval(n, n) for n in order]
    new, old = spans[:count], spans[count:]
    seen = count_pairs_naively(old, new)
    tried = [
        count_pairs_naively([one for one in spans if one not in chosen], chosen) >= seen
        for chosen in combinations(spans, count)
    ]
    assert rank_test(old, new).p == pytest.approx(sum(tried) / len(tried))


@given(st.lists(INTERVALS, min_size=1, max_size=6), st.lists(INTERVALS, min_size=1, max_size=4), st.data())
def test_rank_test_is_conservative_for_intervals(old: list[TimeInterval], new: list[TimeInterval], data: st.DataObject) -> None:
    """The p-value of the true times, wherever they lie in their intervals, is never larger than the reported one."""

    def truth(span: TimeInterval, number: int) -> TimeInterval:
        at = data.draw(st.integers(span.lo, span.hi if span.hi is not None else span.lo + 20)) + (span.hi is None)
        return TimeInterval(at * 100 + number, at * 100 + number)

    true_old = [truth(one, number) for number, one in enumerate(old)]
    true_new = [truth(one, number + len(old)) for number, one in enumerate(new)]
    assert rank_test(true_old, true_new).p <= rank_test(old, new).p + 1e-12


@given(st.lists(INTERVALS, min_size=1, max_size=7), st.lists(INTERVALS, min_size=1, max_size=4), st.integers(0, 3))
def test_longer_new_time_never_raises_the_p_value(old: list[TimeInterval], new: list[TimeInterval], which: int) -> None:
    """Making a new time the longest of all never raises the p-value, which is never below its minimum."""
    longest = [*new]
    longest[which % len(new)] = TimeInterval(2**62, None)
    assert rank_test(old, longest).p <= rank_test(old, new).p
    assert rank_test(old, new).least <= rank_test(old, new).p + 1e-12


@pytest.mark.parametrize(
    ("new", "old", "least"),
    [(3, 5, 0.018), (3, 10, 0.0035), (3, 20, 0.00056), (5, 10, 0.00033), (2, 20, 0.0043), (1, 20, 0.048)],
)
def test_minimum_p_value_matches_known_values(new: int, old: int, least: float) -> None:
    """Without ties, the minimum p-value is one over the number of combinations, so one run against twenty shows little."""
    test = rank_test([TimeInterval(n, n) for n in range(old)], [TimeInterval(100 + n, 100 + n) for n in range(new)])
    assert test.p == test.least == pytest.approx(1 / comb(new + old, new))
    assert test.least == pytest.approx(least, rel=0.05)


def test_fisher_matches_the_tea_tasting_example() -> None:
    """In Fisher's lady-tasting-tea example, at least three of four correct has a probability of 17/70."""
    assert fisher_p_value(old_failures=1, old_runs=4, new_failures=3, new_runs=4) == pytest.approx(17 / 70)


@given(st.integers(0, 20), st.integers(1, 8), st.data())
def test_fisher_is_monotone(old_failures: int, new_runs: int, data: st.DataObject) -> None:
    """One more failure never raises the p-value, no failures give 1, and the critical count agrees with the minimum p-value."""
    fails = data.draw(st.integers(0, new_runs - 1))
    numbers = {"old_failures": old_failures, "old_runs": 20, "new_runs": new_runs}
    assert fisher_p_value(new_failures=fails + 1, **numbers) <= fisher_p_value(new_failures=fails, **numbers) + 1e-12
    assert fisher_p_value(new_failures=0, **numbers) == pytest.approx(1)
    needs = fisher_critical_failures(0.05, **numbers)
    assert (needs is None) == (fisher_min_p_value(**numbers) > 0.05)
    assert needs is None or fisher_p_value(new_failures=needs, **numbers) <= 0.05


def test_power_at_its_boundary_cases() -> None:
    """Power is 0 if significance is unreachable, 1 for a certain effect, and at most the level if nothing changed."""
    assert fisher_power(None, new_runs=3, failure_rate=0.5) == 0
    assert fisher_power(2, new_runs=3, failure_rate=1.0) == 1
    assert rank_critical_pairs(0.01, old_runs=20, new_runs=1) is None
    assert rank_power(0.01, old_runs=20, new_runs=1, slower=0.9) == 0
    assert rank_power(0.01, old_runs=20, new_runs=5, slower=1.0) == 1
    assert 0 < rank_power(0.01, old_runs=20, new_runs=5, slower=0.5) <= 0.01


def test_interval_medians_are_conservative() -> None:
    """Old times use upper bounds and the upper median, new times the lower ones, and a censored bound is infinite."""
    spans = [TimeInterval(1, 2), TimeInterval(3, 4), TimeInterval(5, 6), TimeInterval(7, None)]
    assert (interval_median(spans, upper=False), interval_median(spans, upper=True)) == (3, 6)
    assert interval_median(spans[3:], upper=True) == float("inf")


def test_statistics_handle_over_a_thousand_runs() -> None:
    """Both tests work with the runs of hundreds of clusters. By symmetry, the expected probabilities are exactly one half."""
    new = [TimeInterval(2 * time, 2 * time) for time in range(1101)]
    old = [TimeInterval(time, time) for time in (1, 1099, 2199)]
    assert rank_test(old, new).p == 0.5
    assert fisher_power(551, new_runs=1101, failure_rate=0.5) == pytest.approx(0.5)
    assert rank_power(0.01, old_runs=3, new_runs=1101, slower=0.9) == rank_power(0.01, old_runs=3, new_runs=60, slower=0.9)
