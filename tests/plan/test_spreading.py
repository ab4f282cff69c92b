"""When a run strikes: the seed alone decides, seeds in a row cover the window, and nothing changes where there is none."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from virtual_runs import ENVIRONMENT, SECOND, document, plan_of, scenario_text

from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.plan import seed_of_night, seeded_injection_offset
from meshkit_chaos.slo import Duration
from thoroughness import examples

WINDOW = Duration(10 * SECOND)
SPREAD = document(scenario_text(more="spread: 10s"))
SEEDS = st.integers(0, 2**63 - 1)
_MILLISECOND = 10**6


def gaps(moments: Sequence[Duration], window: Duration) -> list[int]:
    """The stretches of the window that no strike fell into, its two ends being one: a cycle of the mesh knows no ends."""
    instants = sorted(moment.ns for moment in moments)
    return [later - earlier for earlier, later in zip(instants, [*instants[1:], instants[0] + window.ns], strict=True)]


@settings(max_examples=examples(300))
@given(first=SEEDS, count=st.integers(1, 200), window=st.integers(1000, 3_600_000))
def test_seeds_in_a_row_cover_the_window(first: int, count: int, window: int) -> None:
    """Whatever the first seed, no stretch without a strike is longer than 1.9 even shares; to a millisecond."""
    spread = Duration(window * _MILLISECOND)
    moments = [seeded_injection_offset(spread, seed=seed) for seed in range(first, first + count)]
    assert all(0 <= moment.ns < spread.ns for moment in moments)
    assert max(gaps(moments, spread)) <= 1.9 * spread.ns / count + 2 * _MILLISECOND


@settings(max_examples=examples(200))
@given(first=SEEDS, count=st.integers(2, 400), start=st.floats(0, 1), length=st.floats(0, 1))
def test_any_stretch_gets_its_share_of_strikes(first: int, count: int, start: float, length: float) -> None:
    """Of n strikes in a row every part of the window gets its share, give or take a few: they grow as the logarithm does."""
    end = min(1.0, start + length)
    shares = [seeded_injection_offset(WINDOW, seed=seed).ns / WINDOW.ns for seed in range(first, first + count)]
    hits = sum(start <= share < end for share in shares)
    assert abs(hits - count * (end - start)) <= 2 + 0.7 * count.bit_length()


@pytest.mark.parametrize("repeats", [1, 3, 5])
def test_nights_and_their_repeats_cover_the_window(repeats: int) -> None:
    """After any of 30 nights no stretch without a strike is longer than 2.8 even shares; by chance it would be 4 to 6."""
    struck: list[Duration] = []
    for night in range(1, 31):
        struck += [seeded_injection_offset(WINDOW, seed=seed_of_night(night) + repeat) for repeat in range(repeats)]
        assert len(set(struck)) == len(struck)
        assert max(gaps(struck, WINDOW)) <= 2.8 * WINDOW.ns / len(struck)


def test_the_seed_alone_decides_when_a_run_strikes() -> None:
    """Another scenario or mesh strikes at the same moment with the same seed, and two seeds at two."""
    other = document(scenario_text(more="spread: 10s").replace("hold: 3s", "hold: 7s"))
    there = plan_of(other, environment=ENVIRONMENT.replace("count: 3", "count: 5"), seed=5)
    assert plan_of(SPREAD, seed=5).moment == there.moment == seeded_injection_offset(WINDOW, seed=5)
    assert plan_of(SPREAD, seed=5).moment != plan_of(SPREAD, seed=6).moment


def test_the_time_of_a_run_counts_the_window() -> None:
    """The deadline of a run has room for the whole window, so that no moment is cut short; the steps are as they were."""
    spread, plain = plan_of(SPREAD, seed=5), plan_of(seed=5)
    assert spread.limit == plain.limit + WINDOW
    assert spread.nodes == plain.nodes


def test_without_a_window_the_plan_is_that_of_before() -> None:
    """A document that knows no `spread` strikes right after the baseline, whatever the seed."""
    assert all(plan_of(seed=seed).moment == Duration(0) for seed in range(20))


@pytest.mark.parametrize(("own", "expected"), [("", "10s"), ("spread: 0s", "0s"), ("spread: 4s", "4s")])
def test_a_scenario_has_the_window_of_the_defaults_or_its_own(own: str, expected: str) -> None:
    """`spread` may stand in `defaults`; a scenario's own one replaces it, zero too."""
    text = document(scenario_text(more=own)).replace("version: 1\n", "version: 1\ndefaults: {spread: 10s}\n", 1)
    assert to_plain_data(plan_of(text).scenario)["spread"] == expected
