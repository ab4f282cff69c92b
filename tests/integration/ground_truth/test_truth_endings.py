"""Crashes and loads that never recover fail a run by their own cause, and nothing else does."""

import pytest

from tests.support.ground_truth.truth_endings import check_ending, ending_of


@pytest.mark.parametrize("seeds", [range(24), pytest.param(range(24, 600), marks=pytest.mark.nightly)], ids=["few", "more"])
def test_causes_match_the_truth(seeds):
    """Each run has the true verdict and causes, and leaves its deployed environment clean."""
    endings = [ending_of(seed) for seed in seeds]
    assert not list(filter(None, map(check_ending, endings)))
    assert {cause for ending in endings for cause in ending.causes} == {"member-died-node-2", "verify-traffic"}
    assert {ending.verdict for ending in endings} == {"pass", "fail", "inconclusive", "invalid"}
