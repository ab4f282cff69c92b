"""Checks the statistics of `compare` on many random samples, and against SciPy."""

import random

import pytest

from meshkit_chaos.bisect.compare_statistics import FALSE_POSITIVE_RATE, BuildDifference, find_differences
from meshkit_chaos.bisect.trials import ObjectiveResult
from tests.support.bisect.made_up_histories import SECOND, make_trial, simulate_comparison
from tests.support.thoroughness import examples

Runs = list[ObjectiveResult | None]


def compare_runs(base: Runs, head: Runs) -> BuildDifference:
    return find_differences(
        {"leader-killed": [(make_trial(one), make_trial(other)) for one, other in zip(base, head, strict=True)]}
    )[0]


@pytest.mark.parametrize("scenarios", [1, 5])
def test_false_positives_are_rare_and_doubling_is_found(scenarios: int) -> None:
    """Both rates hold over a thousand comparisons with the default number of runs, for any number of scenarios."""
    seeds = range(examples(1000))
    claimed = sum(
        any(one.kind != "same" for one in simulate_comparison(factor=1, seed=seed, scenarios=scenarios)) for seed in seeds
    )
    found = sum(simulate_comparison(factor=2, seed=seed, scenarios=scenarios)[0].kind == "slower" for seed in seeds)
    assert claimed <= FALSE_POSITIVE_RATE * len(seeds)
    assert found >= 0.95 * len(seeds)


def test_slower_matches_scipy_signed_rank_test() -> None:
    """For exact times, a build is called slower exactly when SciPy's signed-rank test is significant."""
    stats, chance = pytest.importorskip("scipy.stats"), random.Random(1)
    for _ in range(200):
        base, head = ([int(chance.gauss(mean, 1) * SECOND) for _ in range(12)] for mean in (10, 11))
        found = compare_runs(*([ObjectiveResult(failed=False, lo=time, hi=time) for time in times] for times in (base, head)))
        assert (found.kind == "slower") == (stats.wilcoxon(head, base, alternative="greater").pvalue <= FALSE_POSITIVE_RATE / 4)
