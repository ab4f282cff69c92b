"""Tests for change point detection: properties, comparison with exact results, and error rates by seeded simulation."""

import random

import pytest

from meshkit_chaos.history.trends.change_points import (
    find_time_changes,
)
from tests.support.history.unchanged_series import MS, NIGHTS, draw_typical_times, has_false_alarm, to_sampled_intervals


@pytest.mark.parametrize("kind", ["fine", "coarse", "open", "failures"])
def test_false_alarm_rate_stays_within_level(kind: str) -> None:
    """At a level of 20 %, at most 20 % of 150 unchanged series show a change, within three standard deviations."""
    assert sum(has_false_alarm(seed, kind, 0.2) for seed in range(150)) <= 150 * 0.2 + 3 * (150 * 0.2 * 0.8) ** 0.5


def test_correlated_runs_exceed_false_alarm_level() -> None:
    """The level is not guaranteed for correlated runs: series with good and bad fortnights show changes far more often."""
    wrong = 0
    for seed in range(60):
        chance = random.Random(seed)
        fortnights = [chance.gammavariate(40, 1 / 40) for _ in range(5)]
        times = [one * fortnights[night // 14] for night, one in enumerate(draw_typical_times(chance, NIGHTS))]
        wrong += bool(find_time_changes(to_sampled_intervals(times, every=10 * MS), level=0.01))
    assert wrong >= 3
