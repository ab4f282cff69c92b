"""Measures the false alarm rate of change points over many series."""

import pytest

from tests.support.history.unchanged_series import has_false_alarm


@pytest.mark.parametrize("kind", ["fine", "coarse", "open", "failures"])
def test_false_alarm_rate_per_page_is_at_most_one_percent(kind: str) -> None:
    """At the level that a page uses, at most 1 % of 1,500 unchanged series show a change."""
    assert sum(has_false_alarm(seed, kind, 0.01) for seed in range(1500)) <= 15
