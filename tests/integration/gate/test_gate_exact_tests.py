"""Compares the exact statistical tests with scipy's, which takes seconds to import."""

import pytest

from meshkit_chaos.history.trends.statistics import (
    TimeInterval,
    fisher_p_value,
    rank_test,
)


def test_p_values_match_scipy() -> None:
    """Fisher's test and the rank test without ties agree with scipy's exact ones."""
    import random  # noqa: PLC0415  # needed only by slow tests

    from scipy import stats  # noqa: PLC0415  # installed only for slow tests

    rng = random.Random(7)
    for _ in range(200):
        old_runs, new_runs = rng.randint(1, 60), rng.randint(1, 10)
        old_failures, new_failures = rng.randint(0, old_runs), rng.randint(0, new_runs)
        table = [[new_failures, new_runs - new_failures], [old_failures, old_runs - old_failures]]
        p = fisher_p_value(old_failures=old_failures, old_runs=old_runs, new_failures=new_failures, new_runs=new_runs)
        assert p == pytest.approx(stats.fisher_exact(table, alternative="greater").pvalue, abs=1e-9)
        values = rng.sample(range(10_000), old_runs + new_runs)
        old, new = values[:old_runs], values[old_runs:]
        exact = stats.mannwhitneyu(new, old, alternative="greater", method="exact").pvalue
        assert rank_test([TimeInterval(n, n) for n in old], [TimeInterval(n, n) for n in new]).p == pytest.approx(
            exact, abs=1e-9
        )
