"""Tests injection offsets: the seed alone determines them, consecutive seeds cover the window, and the default is zero."""

from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.plan import seed_of_night, seeded_injection_offset
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import to_plain_data
from tests.support.run.virtual_runs import ENVIRONMENT, SECOND, plan_of, scenario_file_text, scenario_text
from tests.support.thoroughness import examples

WINDOW = Duration(10 * SECOND)
SPREAD = scenario_file_text(scenario_text(more="spread: 10s"))
SEEDS = st.integers(0, 2**63 - 1)
_MILLISECOND = 10**6


def gaps(moments: Sequence[Duration], window: Duration) -> list[int]:
    """Return the gaps between injection offsets, with the window wrapping around like a periodic cycle of the system."""
    instants = sorted(moment.ns for moment in moments)
    return [later - earlier for earlier, later in zip(instants, [*instants[1:], instants[0] + window.ns], strict=True)]


@settings(max_examples=examples(300))
@given(first=SEEDS, count=st.integers(1, 200), window=st.integers(1000, 3_600_000))
def test_consecutive_seeds_cover_the_window(first: int, count: int, window: int) -> None:
    """For any first seed, no gap between offsets exceeds 1.9 even shares of the window, apart from rounding to milliseconds."""
    spread = Duration(window * _MILLISECOND)
    moments = [seeded_injection_offset(spread, seed=seed) for seed in range(first, first + count)]
    assert all(0 <= moment.ns < spread.ns for moment in moments)
    assert max(gaps(moments, spread)) <= 1.9 * spread.ns / count + 2 * _MILLISECOND


@settings(max_examples=examples(200))
@given(first=SEEDS, count=st.integers(2, 400), start=st.floats(0, 1), length=st.floats(0, 1))
def test_every_part_of_the_window_gets_its_share_of_offsets(first: int, count: int, start: float, length: float) -> None:
    """Of n consecutive offsets, each part of the window gets its share, with an error that grows logarithmically."""
    end = min(1.0, start + length)
    shares = [seeded_injection_offset(WINDOW, seed=seed).ns / WINDOW.ns for seed in range(first, first + count)]
    hits = sum(start <= share < end for share in shares)
    assert abs(hits - count * (end - start)) <= 2 + 0.7 * count.bit_length()


@pytest.mark.parametrize("repeats", [1, 3, 5])
def test_nightly_runs_and_their_repeats_cover_the_window(repeats: int) -> None:
    """After each of 30 nightly runs, no gap exceeds 2.8 even shares of the window. Random offsets would give 4 to 6."""
    offsets: list[Duration] = []
    for night in range(1, 31):
        offsets += [seeded_injection_offset(WINDOW, seed=seed_of_night(night) + repeat) for repeat in range(repeats)]
        assert len(set(offsets)) == len(offsets)
        assert max(gaps(offsets, WINDOW)) <= 2.8 * WINDOW.ns / len(offsets)


def test_seed_alone_determines_the_injection_offset() -> None:
    """The same seed gives the same offset for another scenario or system, and different seeds give different offsets."""
    other = scenario_file_text(scenario_text(more="spread: 10s").replace("hold: 3s", "hold: 7s"))
    other_plan = plan_of(other, environment=ENVIRONMENT.replace("count: 3", "count: 5"), seed=5)
    assert plan_of(SPREAD, seed=5).moment == other_plan.moment == seeded_injection_offset(WINDOW, seed=5)
    assert plan_of(SPREAD, seed=5).moment != plan_of(SPREAD, seed=6).moment


def test_run_limit_includes_the_injection_window() -> None:
    """The run's limit allows for the whole window, so no offset is cut short. The steps are unchanged."""
    spread, plain = plan_of(SPREAD, seed=5), plan_of(seed=5)
    assert spread.limit == plain.limit + WINDOW
    assert spread.nodes == plain.nodes


def test_offset_is_zero_without_a_window() -> None:
    """Without ``spread``, the fault is injected right after the baseline for any seed."""
    assert all(plan_of(seed=seed).moment == Duration(0) for seed in range(20))


@pytest.mark.parametrize(("own", "expected"), [("", "10s"), ("spread: 0s", "0s"), ("spread: 4s", "4s")])
def test_a_scenario_has_the_window_of_the_defaults_or_its_own(own: str, expected: str) -> None:
    """``spread`` can be set in ``defaults``, and a scenario's own value replaces it, even if that is zero."""
    text = scenario_file_text(scenario_text(more=own)).replace("version: 1\n", "version: 1\ndefaults: {spread: 10s}\n", 1)
    assert to_plain_data(plan_of(text).scenario)["spread"] == expected
