"""Tests that the sequential test keeps its stated error rates, and the confidence interval its stated coverage."""

import random
from math import comb

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.verdict.failure_rate import (
    SequentialTest,
    confidence_interval,
    describe_failure_rate,
    design_sequential_test,
)

RATES = (1.0, 0.9, 0.6, 0.4, 0.25, 0.12)


@pytest.mark.parametrize("rate", RATES)
@pytest.mark.parametrize("error", [0.01, 0.05, 0.2])
def test_the_stated_error_rates_hold(rate: float, error: float) -> None:
    """A rarely failing variant is kept, and a still failing variant is dropped, at most at the stated error rate."""
    test = design_sequential_test(rate, error=error)
    assert test.kept(test.low_rate) <= error
    assert test.kept(test.high_rate) >= 1 - error


@pytest.mark.parametrize("rate", [0.05, 0.3, 0.7])
def test_computed_probability_matches_simulation(rate: float) -> None:
    """Ten thousand simulated tests keep the variant as often as computed, within four standard errors."""
    test, rng, kept, courses = design_sequential_test(0.5, error=0.05), random.Random(7), 0, 10_000
    for _ in range(courses):
        kept += test.decide([rng.random() < rate for _ in range(test.max_runs)]) == "still"
    exact = test.kept(rate)
    assert abs(kept / courses - exact) <= 4 * (exact * (1 - exact) / courses) ** 0.5


@settings(deadline=None)
@given(st.sampled_from(RATES), st.lists(st.booleans(), max_size=40))
def test_one_failure_is_never_enough(rate: float, later: list[bool]) -> None:
    """Keeping a variant takes at least two failures, and later runs do not change the decision."""
    test = design_sequential_test(rate, error=0.2)
    for runs in range(1, len(later) + 1):
        if test.decide(later[:runs]) == "still":
            assert sum(later[:runs]) >= 2
            assert test.decide(later) == "still"
            return


@settings(deadline=None)
@given(st.sampled_from(RATES), st.integers(0, 2**32), st.floats(0, 1))
def test_it_always_comes_to_a_decision(rate: float, seed: int, fails: float) -> None:
    """The number of runs is bounded, and a variant that is undecided by then is not kept."""
    rng = random.Random(seed)
    assert design_sequential_test(rate, error=0.05).decide([rng.random() < fails for _ in range(450)]) != "open"


@pytest.mark.parametrize("wrong", [{"high_rate": 0.1}, {"low_rate": 0.0}, {"error": 0.5}, {"max_runs": 1}])
def test_invalid_parameters_are_rejected(wrong: dict[str, float]) -> None:
    """Rates in the wrong order or of zero, too large an error rate and too few runs raise ``ValueError``."""
    with pytest.raises(ValueError, match="expected 0 < low_rate < high_rate < 1"):
        SequentialTest(**{"high_rate": 0.5, "low_rate": 0.2, "error": 0.05, "max_runs": 9, **wrong})  # type: ignore[arg-type]  # wrong on purpose


def test_confidence_intervals_match_known_values() -> None:
    """The bounds equal the beta quantiles to six digits."""
    assert confidence_interval(0, 20) == (0.0, pytest.approx(0.1684335, abs=1e-6))
    assert confidence_interval(10, 10) == (pytest.approx(0.6915029, abs=1e-6), 1.0)
    assert confidence_interval(3, 10) == (pytest.approx(0.0667395, abs=1e-6), pytest.approx(0.6524529, abs=1e-6))
    assert confidence_interval(0, 0) == (0.0, 1.0)


@settings(deadline=None)
@given(st.integers(1, 25), st.floats(0.01, 0.99))
def test_the_interval_covers_the_truth(runs: int, rate: float) -> None:
    """For any true rate, the interval contains it in at least 95 % of cases."""
    covered = sum(
        comb(runs, failures) * rate**failures * (1 - rate) ** (runs - failures)
        for failures in range(runs + 1)
        if confidence_interval(failures, runs)[0] <= rate <= confidence_interval(failures, runs)[1]
    )
    assert covered >= 0.95 - 1e-9


def test_failure_rate_is_described_with_its_interval(golden) -> None:
    """The description gives the observed share and its confidence interval."""
    assert describe_failure_rate(3, 10) == golden
    assert describe_failure_rate(0, 0) == golden
    assert design_sequential_test(1, error=0.05).describe() == golden
