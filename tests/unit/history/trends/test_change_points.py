"""Tests for change point detection: properties, comparison with exact results, and error rates by seeded simulation."""

import random
from collections.abc import Sequence
from itertools import combinations
from math import comb

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as some

from meshkit_chaos.authoring.demo_history.simulated_nights import (
    GRADUAL_CHANGE_BUILD,
    STEP_CHANGE_BUILD,
    build_world,
    list_nights,
)
from meshkit_chaos.history.trends.change_points import (
    MIN_SEGMENT_RUNS,
    find_failure_rate_changes,
    find_time_changes,
    gehan_scores,
    score_sum_p_value,
)
from meshkit_chaos.history.trends.failure_clustering import exact_series_p_value
from meshkit_chaos.history.trends.statistics import TimeInterval, fisher_p_value, is_certainly_longer
from tests.support.history.unchanged_series import MS, draw_typical_times, to_sampled_intervals
from tests.support.thoroughness import examples

spans = some.lists(
    some.builds(
        lambda lo, wide: TimeInterval(lo, None if wide is None else lo + wide),
        some.integers(0, 40),
        some.one_of(some.none(), some.integers(0, 15)),
    ),
    max_size=30,
)


@settings(deadline=None)
@given(spans)
def test_scores_count_certainly_ordered_pairs(times: list[TimeInterval]) -> None:
    """A score is the number of certainly shorter times minus the number of certainly longer ones, as the gate compares them."""
    expected = [sum(is_certainly_longer(one, other) - is_certainly_longer(other, one) for other in times) for one in times]
    assert gehan_scores(times) == expected


@settings(max_examples=examples(60), deadline=None)
@given(some.lists(some.integers(-6, 6), min_size=2, max_size=9), some.data())
def test_p_value_is_never_below_exact_value(scores: list[int], data: some.DataObject) -> None:
    """The p-value is an upper bound on the exact value that enumerating all selections of runs gives."""
    place = data.draw(some.integers(1, len(scores) - 1))
    late = scores[place:]
    distance = sum(late) - sum(scores) * len(late) / len(scores)
    sums = [sum(drawn) for drawn in combinations(scores, len(late))]
    hits = sum(one >= sum(late) if distance > 0 else one <= sum(late) for one in sums)
    assert score_sum_p_value([float(one) for one in scores], place, distance) >= hits / len(sums) * (1 - 1e-9)


@settings(max_examples=examples(50), deadline=None)
@given(spans.filter(lambda times: len(times) >= 2), some.data())
def test_order_within_a_side_does_not_affect_p_value(times: list[TimeInterval], data: some.DataObject) -> None:
    """Reordering the runs before or after a split leaves the p-value unchanged."""
    place = data.draw(some.integers(1, len(times) - 1))
    mixed = [*data.draw(some.permutations(times[:place])), *data.draw(some.permutations(times[place:]))]
    one, other = (gehan_scores(each) for each in (times, mixed))
    p_values = [score_sum_p_value(scores, place, sum(scores[place:])) for scores in (one, other)]
    assert p_values[0] == pytest.approx(p_values[1], rel=1e-6)


@pytest.mark.parametrize(
    ("scenario", "after"),
    [
        ("leader-killed", STEP_CHANGE_BUILD),
        ("leader-paused", STEP_CHANGE_BUILD),
        ("rebalanced-after-restart", GRADUAL_CHANGE_BUILD),
        ("shards-find-owners", None),
    ],
)
def test_changes_planted_in_demo_are_found(scenario: str, after: int | None) -> None:
    """The demo's step and gradual slowdown are found no earlier than they begin, and a steady scenario shows no change."""
    ran = list_nights()
    times = to_sampled_intervals([build_world(night, scenario, 1).election.ns / 1e9 for night in ran])
    found = find_time_changes(times, level=0.005)
    assert bool(found) == (after is not None)
    assert all(one.up and after is not None and ran[one.at].number >= after for one in found)


def test_fully_separated_sides_have_exact_p_value() -> None:
    """Eight runs that are all slower than forty others have a p-value of about 1 / C(48, 8)."""
    scores = gehan_scores([TimeInterval(1, 2)] * 40 + [TimeInterval(5, 6)] * 8)
    assert score_sum_p_value(scores, 40, 8 * 40.0) == pytest.approx(1 / comb(48, 8), rel=0.2)


@settings(deadline=None)
@given(spans, some.integers(0, 10**12), some.integers(1, 1000))
def test_changes_are_invariant_to_offset_and_unit(times: list[TimeInterval], more: int, unit: int) -> None:
    """Shifting or scaling all times has no effect, because only their order matters."""
    moved = [TimeInterval(one.lo * unit + more, None if one.hi is None else one.hi * unit + more) for one in times]
    assert find_time_changes(moved, level=0.5) == find_time_changes(times, level=0.5)


@settings(deadline=None)
@given(spans)
def test_reversed_series_reverses_the_change(times: list[TimeInterval]) -> None:
    """The first split of a reversed series is equally significant and has the opposite direction."""
    forth, back = (find_time_changes(one, level=0.05) for one in (times, times[::-1]))
    assert bool(forth) == bool(back)
    if len(forth) == len(back) == 1 and forth[0].at == len(times) - back[0].at:
        assert forth[0].up != back[0].up
        assert (forth[0].earliest, forth[0].latest) == (len(times) - back[0].latest, len(times) - back[0].earliest)


@settings(max_examples=examples(50), deadline=None)
@given(some.integers(8, 40), some.integers(8, 40), spans.filter(bool))
@example(8, 21, [TimeInterval(0, 0), TimeInterval(0, None), TimeInterval(0, None)])
def test_clear_step_is_found_at_its_position(before: int, after: int, slow: list[TimeInterval]) -> None:
    """If all later times are certainly longer, the first of them is a suspect, however much they vary."""
    late = [TimeInterval(one.lo + 1000, None if one.hi is None else one.hi + 1000) for one in (slow * after)[:after]]
    found = find_time_changes([TimeInterval(10, 20)] * before + late, level=0.05)
    assert any(one.earliest <= before <= one.latest and one.up for one in found)
    assert all(one.start < one.earliest <= one.at <= one.latest < one.end for one in found)


@settings(deadline=None)
@given(some.lists(some.integers(0, 1000), max_size=40))
def test_overlapping_intervals_show_no_change(starts: list[int]) -> None:
    """Intervals that all overlap have no certain order, so they show no change."""
    assert find_time_changes([TimeInterval(one, 1000) for one in starts], level=0.9) == ()


@pytest.mark.parametrize("count", [0, 1, 2, 2 * MIN_SEGMENT_RUNS - 1])
def test_too_few_runs_show_no_change(count: int) -> None:
    """No change is reported for an empty series or for a handful of runs."""
    assert find_time_changes([TimeInterval(one * 100, one * 100 + 1) for one in range(count)], level=0.05) == ()
    assert find_failure_rate_changes([one % 2 == 0 for one in range(count)], level=0.05) == ()


def test_a_change_lies_only_between_builds() -> None:
    """A change is placed before or after an invocation, never between its runs."""
    times = [TimeInterval(1, 2)] * 21 + [TimeInterval(5, 6)] * 21
    places = [one for one in range(42) if one % 4 == 0]
    assert [one.at for one in find_time_changes(times, positions=places, level=0.05)] == [20]


def test_up_and_down_again_are_two_changes() -> None:
    """A slow period that has ended is reported as one change up and one change down."""
    found = find_time_changes([TimeInterval(1, 2)] * 30 + [TimeInterval(5, 6)] * 30 + [TimeInterval(2, 3)] * 20, level=0.005)
    assert [(one.at, one.up) for one in found] == [(30, True), (60, False)]


def test_temporary_slowdown_has_start_and_end() -> None:
    """Two bad weeks in the middle of a series are found, although both halves look alike."""
    found = find_time_changes([TimeInterval(1, 2)] * 30 + [TimeInterval(5, 6)] * 14 + [TimeInterval(1, 2)] * 30, level=0.005)
    assert [(one.at, one.up) for one in found] == [(30, True), (44, False)]
    failed = find_failure_rate_changes([False] * 30 + [True, True, False, True] * 3 + [False] * 30, level=0.005)
    assert [one.up for one in failed] == [True, False]


@pytest.mark.parametrize(("before", "after", "least"), [(60, 5, 0.5), (60, 8, 0.95), (30, 8, 0.95), (15, 15, 0.95)])
def test_a_doubling_is_found_within_eight_nights(before: int, after: int, least: float) -> None:
    """A doubling is nearly always detected within eight nightly runs, with a spread of one sixth and samples every 250 ms."""
    found = 0
    for seed in range(60):
        chance = random.Random(seed)
        times = to_sampled_intervals([*draw_typical_times(chance, before), *draw_typical_times(chance, after, 2.0)])
        found += any(one.up and abs(one.at - before) <= 2 for one in find_time_changes(times, level=0.005))
    assert found >= least * 60


def test_reported_range_contains_true_change_point() -> None:
    """For a step of 50 %, the reported range contains the true position in at least nine of ten histories."""
    detected = covered = 0
    for seed in range(80):
        chance = random.Random(seed)
        found = find_time_changes(
            to_sampled_intervals([*draw_typical_times(chance, 40), *draw_typical_times(chance, 30, 1.5)]), level=0.005
        )
        if len(found) == 1:
            detected += 1
            covered += found[0].earliest <= 40 <= found[0].latest
    assert detected >= 60
    assert covered >= 0.9 * detected


def test_gradual_slowdown_is_reported_as_upward_steps() -> None:
    """A series that grows by 3 % per nightly run shows several steps, all upward."""
    chance = random.Random(7)
    times = [*draw_typical_times(chance, 50), *(one * 1.03**night for night, one in enumerate(draw_typical_times(chance, 40)))]
    found = find_time_changes(to_sampled_intervals(times), level=0.005)
    assert len(found) >= 2
    assert all(one.up for one in found)


def test_step_is_found_in_thousands_of_runs() -> None:
    """A single step is found in a series of five thousand runs."""
    chance = random.Random(1)
    found = find_time_changes(
        to_sampled_intervals([*draw_typical_times(chance, 3000), *draw_typical_times(chance, 2000, 1.6)], every=10 * MS),
        level=0.005,
    )
    assert any(abs(one.at - 3000) <= 20 and one.up for one in found)


@given(some.integers(6, 11), some.data())
def test_series_p_value_matches_enumeration(runs: int, data: some.DataObject) -> None:
    """The p-value equals the share of all orderings of the runs in which some split is at least as extreme."""
    failures = data.draw(some.integers(1, runs - 1))
    p = data.draw(some.sampled_from([0.02, 0.1, 0.3, 0.6]))

    def least(order: Sequence[int]) -> float:
        return min(
            fisher_p_value(old_failures=sum(one), old_runs=len(one), new_failures=sum(other), new_runs=len(other))
            for place in range(MIN_SEGMENT_RUNS, runs - MIN_SEGMENT_RUNS + 1)
            for one, other in ((order[:place], order[place:]), (order[place:], order[:place]))
        )

    orders = [[int(place in failed) for place in range(runs)] for failed in combinations(range(runs), failures)]
    reached = sum(least(order) <= p for order in orders)
    assert exact_series_p_value(runs, failures, p, min_side=MIN_SEGMENT_RUNS) == pytest.approx(reached / len(orders))
