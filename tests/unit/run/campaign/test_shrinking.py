"""Tests shrinking with planted weaknesses: needed steps are kept, others are removed, and chance does not decide."""

import random
from collections.abc import Callable, Iterator

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.run.searches.reductions import removable_step_ids, walk_steps, with_single_objective
from meshkit_chaos.run.searches.shrink_algorithm import ShrinkConfig, ShrinkOutcome, Stopped, shrink
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.model import FaultStep, Scenario
from meshkit_chaos.verdict.failure_rate import SequentialTest

STEPS = """version: 1
indicators: {one-leader: {promql: sum(mesh_is_leader), good: "== 1"}, writes: {promql: sum(mesh_writes), good: ">= 1"}}
scenarios:
  - id: everything
    title: All at once
    steady_state: {for: 2s, indicators: [one-leader]}
    repeats: {up_to: 5, fail_at: 2}
    blast_radius: {members: 4}
    steps:
      - {fault: kill, id: a, target: {count: 1}}
      - {wait: 2s, id: b}
      - {fault: pause, id: c, target: {count: 3}, hold: 8s}
      - parallel:
          - [{fault: kill, id: d, target: {count: 1}, hold: 6s}, {wait: 1s, id: e}]
          - [{until: writes, id: f, timeout: 5s}]
      - {revert: a}
      - {repeat: 4, id: g, every: 20s, steps: [{fault: latency, id: h, target: {count: 1}, with: {delay: 400ms}, hold: 9s}]}
    objectives:
      - {converge: one-leader, within: 5s}
      - {recover: writes, within: 5s}
"""
LEAVES = ("a", "b", "c", "d", "e", "f", "h")


def load_full_scenario() -> Scenario:
    loaded = load_scenarios(STEPS.encode(), path="steps.yaml")
    assert loaded.value is not None, loaded.problems
    return with_single_objective(loaded.value.scenarios[0], "converge-one-leader")


def fault(scenario: Scenario, name: str) -> FaultStep | None:
    return next((step for step in walk_steps(scenario.steps) if isinstance(step, FaultStep) and step.id == name), None)


class RecordingProgress:
    def __init__(self) -> None:
        self.lines: list[tuple[str, bool, int, int]] = []

    def on_failure_rate(self, failures: int, runs: int, test: SequentialTest | None) -> None: ...
    def on_decision(self, description: str, kept: bool, failures: int, runs: int) -> None:
        self.lines.append((description, kept, failures, runs))


def search(attempt: Callable[[Scenario], bool], again: Callable[[Scenario], bool] | None = None, **rest: int) -> ShrinkOutcome:
    config = ShrinkConfig(
        is_valid=lambda form: any(isinstance(step, FaultStep) for step in walk_steps(form.steps)),
        attempt=attempt,
        confirm_attempt=again or attempt,
        progress=RecordingProgress(),
        **rest,
    )
    return shrink(load_full_scenario(), config)


@settings(deadline=None)
@given(st.sets(st.sampled_from(LEAVES), min_size=1).filter(lambda names: set(names) & set("acdh")))
def test_exactly_the_steps_that_are_needed_are_left(needed: set[str]) -> None:
    """Whatever set of steps a failure needs, the search ends with that set and nothing else."""
    found = search(lambda form: needed <= set(removable_step_ids(form.steps)))
    assert set(removable_step_ids(found.scenario.steps)) == needed
    assert (found.failures, found.runs, found.confirmed) == (10, 10, True)


def test_numbers_are_reduced_as_far_as_it_still_fails() -> None:
    """A hold, a count, a parameter and a repeat count are reduced to just above the planted threshold."""

    def fails(form: Scenario) -> bool:
        paused, slowed = fault(form, "c"), fault(form, "h")
        times = next((step.times for step in walk_steps(form.steps) if hasattr(step, "times")), 1)
        return (
            paused is not None
            and slowed is not None
            and (paused.hold or load_full_scenario().timeout).seconds >= 3.3
            and (paused.target.count or 0) >= 2
            and str(slowed.parameters["delay"]) in {"400ms", "200ms", "150ms"}
            and times >= 3
        )

    found = search(fails)
    paused = fault(found.scenario, "c")
    assert paused is not None
    assert paused.hold is not None
    assert 3.3 <= paused.hold.seconds <= 3.3 * 1.25
    assert paused.target.count == 2
    assert any("g times: 3" in line for line in found.kept)


@pytest.mark.parametrize("rate", [0.9, 0.4])
def test_intermittent_failure_keeps_its_needed_steps(rate: float) -> None:
    """With an intermittent failure and occasional unrelated failures, at most one of 40 searches removes a needed step."""
    wrong = 0
    for seed in range(40):
        draw = random.Random(seed)

        def fails(form: Scenario, draw: random.Random = draw) -> bool:
            return draw.random() < (rate if {"c", "d"} <= set(removable_step_ids(form.steps)) else rate / 50)

        found = search(fails, first=60, confirm_runs=12)
        wrong += not {"c", "d"} <= set(removable_step_ids(found.scenario.steps))
    assert wrong <= 1


def test_one_lucky_failure_keeps_nothing() -> None:
    """A variant that fails only on its first run is not kept."""
    seen: set[str] = set()

    def fails(form: Scenario) -> bool:
        whole = len(removable_step_ids(form.steps)) == len(LEAVES)
        first = repr(form) not in seen
        seen.add(repr(form))
        return whole or first

    assert set(removable_step_ids(search(fails).scenario.steps)) == set(LEAVES)


def test_a_failure_that_is_not_seen_again_reduces_nothing() -> None:
    """If no allowed run fails, the scenario is returned unchanged and unconfirmed."""
    found = search(lambda form: False, first=7)
    assert (found.scenario, found.failures, found.runs, found.test, found.confirmed) == (
        load_full_scenario(),
        0,
        7,
        None,
        False,
    )


def test_unconfirmed_variant_falls_back_to_the_previous_one() -> None:
    """The runs that selected a variant are biased, so fresh runs must confirm it. Otherwise, the previous variant is tried."""
    found = search(
        lambda form: "c" in removable_step_ids(form.steps), lambda form: {"c", "d"} <= set(removable_step_ids(form.steps))
    )
    assert {"c", "d"} <= set(removable_step_ids(found.scenario.steps))
    assert found.confirmed


def make_limited_attempt(runs: int, *, over: bool) -> Callable[[Scenario], bool]:
    left = [runs]

    def fails(form: Scenario) -> bool:
        if not left[0]:
            raise Stopped("enough", over=over)
        left[0] -= 1
        return "c" in removable_step_ids(form.steps)

    return fails


def test_exhausted_budget_returns_the_confirmed_best_so_far() -> None:
    """The best variant so far is smaller, still fails, and was run again for confirmation."""
    found = search(make_limited_attempt(9, over=False), lambda form: "c" in removable_step_ids(form.steps))
    assert found.stopped == "enough"
    assert {"c"} < set(removable_step_ids(found.scenario.steps)) < set(LEAVES)
    assert (found.failures, found.runs) == (10, 10)


def test_an_interruption_makes_no_further_run() -> None:
    """An interrupted search returns the best variant so far, without confirmation runs."""
    found = search(make_limited_attempt(9, over=True))
    assert (found.stopped, found.runs, found.confirmed) == ("enough", 0, False)
    assert set(removable_step_ids(found.scenario.steps)) < set(LEAVES)
    first = search(make_limited_attempt(1, over=True))
    assert (first.scenario, first.test, first.stopped) == (load_full_scenario(), None, "enough")


def test_same_results_give_the_same_sequence_of_variants() -> None:
    """Given the results of an earlier search, a search tries the same variants, so it can be resumed."""

    def asked_forms(answers: Iterator[bool]) -> list[str]:
        forms: list[str] = []

        def fails(form: Scenario) -> bool:
            forms.append(repr(form))
            return next(answers)

        search(fails)
        return forms

    rng = random.Random(3)
    answers = [rng.random() < 0.6 for _ in range(2000)]
    assert asked_forms(iter(answers)) == asked_forms(iter(answers))
