"""Checks how often a search is right, and how many runs it needs, on many made-up histories."""

import pytest

from meshkit_chaos.bisect.algorithm import SearchState
from meshkit_chaos.run.builds.commit_range import iter_positions
from tests.support.bisect.made_up_histories import (
    REGRESSION_KINDS,
    plant_regression,
    run_search,
)
from tests.support.thoroughness import thorough


def get_outcome_and_suspects(state: SearchState) -> tuple[str, list[int]]:
    return state.outcome, list(iter_positions(state.suspects.commits if state.suspects else 0))


@pytest.mark.sample(1)
@pytest.mark.parametrize("rate", [1, 0.5, 0.2])
def test_answers_given_with_95_percent_are_right_that_often(rate: float) -> None:
    """At least 95 of a hundred histories of all kinds get the right answer. bench/bisect_accuracy.py runs thousands."""
    worlds = [plant_regression(kind, rate=rate, seed=seed) for kind in REGRESSION_KINDS for seed in range(25)]
    assert (
        sum(get_outcome_and_suspects(run_search(one.history, one.mesh)[1]) == ("found", [one.culprit]) for one in worlds) >= 95
    )


def test_times_and_offsets_reduce_the_number_of_runs() -> None:
    """A rare failure needs far fewer runs if passes are slower too, or if it occurs at a specific injection offset."""

    def runs(kind: str) -> int:
        worlds = [plant_regression(kind, rate=0.2, seed=seed) for seed in range(30 if thorough() else 8)]
        return sum(len(run_search(one.history, one.mesh)[0].trials) for one in worlds)

    assert max(runs("slower"), runs("moment")) < 0.6 * runs("hangs")
