"""Tests how a guard rail tracks the time for which an indicator has been continuously bad."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.environments.sampling.guard_rails import GuardRailState, IndicatorReading
from meshkit_chaos.slo import Duration, Goodness

S = 10**9


def feed_guard_rail(states: list[Goodness], bad_for: str = "2s") -> GuardRailState:
    watch = GuardRailState(indicator="one leader", bad_for=Duration.parse(bad_for))
    for second, state in enumerate(states):
        watch = watch.advance(IndicatorReading(indicator="one leader", state=state, detail="its value is 2", tick=second * S))
    return watch


@pytest.mark.parametrize(
    ("letters", "tripped"),
    [
        ("", False),
        ("b", False),
        ("bb", False),
        ("bbb", True),
        ("bbgbb", False),
        ("bbgbbb", True),
        ("bubub", True),
        ("buuuuuuub", False),
        ("uuuuuuuu", False),
        ("bbbggg", True),
    ],
)
def test_a_guard_trips_when_bad_without_a_break(letters: str, tripped: bool) -> None:
    """A good sample resets the time, and an unknown one neither resets it nor counts. A tripped guard rail stays tripped."""
    names: dict[str, Goodness] = {"b": "bad", "g": "good", "u": "unknown"}
    assert feed_guard_rail([names[letter] for letter in letters]).tripped is tripped


def test_tripped_guard_rail_describes_the_reason(golden) -> None:
    """The detail names the indicator, the bad time, the limit and the last value."""
    assert feed_guard_rail(["bad", "bad", "bad"]).detail == golden


def test_zero_bad_for_trips_on_the_first_bad_round() -> None:
    """With ``bad_for`` 0 one bad round is enough, and an unknown one never is."""
    assert feed_guard_rail(["bad"], "0s").tripped
    assert not feed_guard_rail(["unknown", "unknown"], "0s").tripped


def test_a_round_counts_once() -> None:
    """Feeding the same reading again adds nothing."""
    watch = feed_guard_rail(["bad", "bad"])
    again = IndicatorReading(indicator="one leader", state="bad", detail="", tick=S)
    assert watch.advance(again) == watch
    assert watch.advance(IndicatorReading(indicator="one leader", state="unknown", detail="")) == watch


states = st.sampled_from(["good", "bad", "unknown"])


@settings(deadline=None)
@given(st.lists(states, max_size=30), st.integers(0, 6))
def test_a_guard_never_trips_without_that_much_bad(history: list[Goodness], limit: int) -> None:
    """A guard rail trips exactly if some stretch without a good round has more bad rounds than the limit has seconds."""
    longest = max(
        (stretch.count("b") for stretch in "".join(state[0] for state in history).split("g")),
        default=0,
    )
    watch = feed_guard_rail(history, f"{limit}s")
    assert watch.tripped == (longest > limit)
