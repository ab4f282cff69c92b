"""Tests that missed samples can make a range query unknown, but never change it between good and bad."""

import math
from random import Random

import pytest

from tests.support.verdict.range_queries import EVERY_MS, QUERIES, indicator_of, states


@pytest.mark.sample(5)
@pytest.mark.parametrize("trouble", ["stall", "stall in a round", "failed scrapes"])
@pytest.mark.parametrize("name", QUERIES)
def test_gap_gives_unknown_or_the_true_state(name, trouble):
    """A round is unknown or has the state it would have had without the gap, and is known again once the gap
    leaves the range.
    """
    rng, indicator = Random(f"{name}/{trouble}"), indicator_of(name)
    for _ in range(12):
        since, begun = rng.randrange(4000, 7000), rng.randrange(4000, 8000, EVERY_MS)
        outage = rng.choice([(0, 0), (since, since + rng.randrange(450, 1500)), (since, math.inf)])
        during = (begun, begun + rng.choice([200, 400, 1000, 1600, 3000]))
        truth, seen = states(indicator, outage), states(indicator, outage, trouble, during)
        wrong = {at: state for at, state in seen.items() if state not in {"unknown", truth[at]}}
        assert not wrong, (outage, during)
        assert all(state != "unknown" for at, state in seen.items() if at > during[1] + 3200)
