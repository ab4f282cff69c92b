"""Tests whole searches on synthetic histories: the planted commit is found, and unusual cases are reported accurately."""

import itertools
import random
from collections.abc import Callable
from dataclasses import replace

import pytest

from meshkit_chaos.bisect.algorithm import MAX_REPRODUCE_RUNS, CulpritSearch, SearchState, Suspects
from meshkit_chaos.bisect.search_report import collect_search_notes, describe_outcome
from meshkit_chaos.bisect.trials import InjectionPoint, with_limit
from meshkit_chaos.run.builds.commit_range import iter_positions
from tests.support.bisect.made_up_histories import (
    SECOND,
    SETTINGS,
    SimulatedRun,
    make_commit_range,
    make_objective_result,
    make_trial,
    run_search,
)


def simulate_times(seconds: Callable[[int], float]) -> SimulatedRun:
    """Return a simulated system that takes ``seconds(commit)`` with some noise, against a limit of 3 s."""
    chance = random.Random(1)
    return lambda commit, aim: make_objective_result(seconds(commit) * chance.lognormvariate(0, 0.05))


def simulate_failure_from(first: int) -> SimulatedRun:
    return simulate_times(lambda commit: 6 if commit >= first else 1)


def get_outcome_and_suspects(state: SearchState) -> tuple[str, list[int]]:
    return state.outcome, list(iter_positions(state.suspects.commits if state.suspects else 0))


def describe_search(search: CulpritSearch, state: SearchState) -> str:
    return "\n".join([describe_outcome(search, state), *collect_search_notes(search, state)])


@pytest.mark.parametrize(("count", "culprit"), [(1, 1), (2, 1), (2, 2), (30, 1), (30, 17), (30, 30), (2000, 1234)])
def test_deterministic_failure_is_found_at_any_position(count: int, culprit: int) -> None:
    """A failure that always occurs is found with few builds and without any notes."""
    search, state = run_search(make_commit_range(count), simulate_failure_from(culprit))
    assert get_outcome_and_suspects(state) == ("found", [culprit])
    assert len(search.builds) <= count.bit_length() + 4
    assert not list(collect_search_notes(search, state))


def test_an_unfinished_search_lists_its_main_suspect_first() -> None:
    """The list of suspects is cut after a few commits."""
    search, _ = run_search(make_commit_range(30), simulate_failure_from(17))
    state = SearchState(outcome="unfinished", suspects=Suspects(0xFF << 10, 0.95), likeliest=Suspects(1 << 17, 0.85))
    assert f"8 commits: {search.history.commits[17].short}, " in describe_outcome(search, state)
    assert describe_outcome(search, state).endswith("(95 % likely to include the cause)")


def test_an_unfinished_search_does_not_repeat_its_suspects() -> None:
    """The note on the most likely commits appears only if it narrows down the list."""
    search, _ = run_search(make_commit_range(30), simulate_failure_from(17))
    both = Suspects(0b11 << 17, 0.56)
    for likeliest, is_noted in ((both, False), (Suspects(1 << 17, 0.5), True)):
        notes = collect_search_notes(search, SearchState(outcome="unfinished", suspects=both, likeliest=likeliest))
        assert any(one.startswith("Most likely so far") for one in notes) == is_noted


def test_an_unfinished_search_reports_that_only_the_confirmation_remains() -> None:
    """Its certainty is already high enough, so "not finished" alone would puzzle the reader."""
    search, _ = run_search(make_commit_range(30), simulate_failure_from(17))
    state = SearchState(outcome="unfinished", suspects=Suspects(1 << 17, 0.99), likeliest=Suspects(1 << 17, 0.99))
    assert describe_outcome(search, state).endswith("(99 % certain), but has not confirmed that yet")


def test_search_reuses_offset_that_reproduces_failure() -> None:
    """Of two injection offsets from the history, the one that still fails gets all further runs."""
    stale, failing = InjectionPoint(seed=5, moment=1234), InjectionPoint(seed=6, moment=4321)
    settings = replace(SETTINGS, aims=(stale, failing))
    search, state = run_search(
        make_commit_range(20),
        lambda commit, aim: make_objective_result(6 if commit > 7 and aim == failing else 1),
        settings=settings,
    )
    assert (get_outcome_and_suspects(state), state.aim) == (("found", [8]), failing)
    assert {trial.aim for trial in search.trials[1:]} == {failing}


def test_unfinished_search_keeps_bad_commit_as_suspect() -> None:
    """The bad commit stays a suspect, and a machine of half the speed resumes without seeing a second regression."""
    first, state = run_search(make_commit_range(60), simulate_failure_from(41), runs=8)
    assert state.outcome == "unfinished"
    assert 41 in get_outcome_and_suspects(state)[1]
    assert len(get_outcome_and_suspects(state)[1]) < 60
    slow = simulate_times(lambda commit: 12 if commit >= 41 else 2)
    _, state = run_search(make_commit_range(60), slow, settings=replace(SETTINGS, machine="slow"), after=first)
    assert (get_outcome_and_suspects(state), state.steps) == (("found", [41]), ())


def test_commits_that_do_not_build_are_not_cleared(golden) -> None:
    """Unbuildable commits next to the change stay suspects with the next buildable one. Elsewhere they do no harm."""
    search, state = run_search(make_commit_range(20), simulate_failure_from(9), broken={8, 9})
    assert get_outcome_and_suspects(state) == ("one-of", [8, 9, 10])
    assert describe_search(search, state) == golden
    assert get_outcome_and_suspects(run_search(make_commit_range(20), simulate_failure_from(15), broken=range(5, 13))[1]) == (
        "found",
        [15],
    )


def test_a_run_without_a_verdict_is_no_pass(golden) -> None:
    """A commit whose system never starts is skipped like one that does not build."""
    mesh = simulate_failure_from(9)
    search, state = run_search(make_commit_range(20), lambda commit, aim: None if commit == 9 else mesh(commit, aim))
    assert get_outcome_and_suspects(state) == ("one-of", [9, 10])
    assert describe_search(search, state) == golden


@pytest.mark.parametrize("first", range(1, 8))
def test_busy_period_does_not_exclude_any_commit(first: int) -> None:
    """A dozen consecutive runs without a verdict are attributed to the machine, whenever they occur."""
    mesh, number = simulate_failure_from(9), itertools.count()
    search, state = run_search(
        make_commit_range(20), lambda commit, aim: None if first <= next(number) < first + 12 else mesh(commit, aim)
    )
    assert (get_outcome_and_suspects(state), search.undecidable) == (("found", [9]), 0)


@pytest.mark.parametrize(("culprit", "remark"), [(5, "was merged by c7"), (7, "This commit is a merge, and neither parent")])
def test_branches_are_searched_too(culprit: int, remark: str) -> None:
    """A commit on a merged branch is named directly, and a merge is named only if both its parents pass."""
    history = make_commit_range(10, parents={4: [1], 7: [3, 6]})
    search, state = run_search(history, simulate_times(lambda commit: 6 if history.contains(commit, culprit) else 1))
    assert get_outcome_and_suspects(state) == ("found", [culprit])
    assert remark in describe_search(search, state)


@pytest.mark.parametrize(("mistake", "revert"), [(1, 24), (4, 20), (10, 14), (2, 26)])
def test_a_failure_that_was_reverted_does_not_mislead(mistake: int, revert: int) -> None:
    """The search names the regression that the bad build still has, not an earlier one that was reverted."""
    mesh = simulate_times(lambda commit: 6 if mistake <= commit < revert or commit >= 27 else 1)
    search, state = run_search(make_commit_range(30, reverts={revert: mistake}), mesh)
    assert get_outcome_and_suspects(state) == ("found", [27])
    assert f"c{revert} reverted it" in describe_search(search, state)


def test_a_revert_can_be_the_culprit(golden) -> None:
    """If a revert is the bad commit, the result says which commit it reverted."""
    assert describe_search(*run_search(make_commit_range(12, reverts={9: 3}), simulate_failure_from(9))) == golden


@pytest.mark.parametrize(("times", "culprit", "step"), [((1, 2.2, 4), 20, 8), ((1.5, 2.1, 4), 20, 8), ((1, 4, 9), 8, 20)])
def test_a_regression_in_two_steps_names_both(times: tuple[float, ...], culprit: int, step: int, golden) -> None:
    """Both steps are reported, and the bad commit is the one that crossed the limit."""
    search, state = run_search(make_commit_range(30), simulate_times(lambda commit: times[(commit >= 8) + (commit >= 20)]))
    assert get_outcome_and_suspects(state) == ("found", [culprit])
    assert describe_search(search, state) == golden


@pytest.mark.parametrize("rate", [1, 0.5])
def test_no_commit_is_blamed_for_the_machine(rate: float, golden) -> None:
    """If every build fails equally often, the outcome says that the good commit fails too."""
    chance = random.Random(1)
    search, state = run_search(make_commit_range(30), simulate_times(lambda commit: 6 if chance.random() < rate else 1))
    assert get_outcome_and_suspects(state) == ("good-fails-too", [])
    assert describe_search(search, state) == golden


def test_search_gives_up_if_bad_build_passes() -> None:
    """The search gives up after the maximum number of runs at different offsets, without building other commits."""
    search, state = run_search(make_commit_range(30), simulate_times(lambda commit: 1))
    assert get_outcome_and_suspects(state) == ("not-reproduced", [])
    assert (len({trial.aim.moment for trial in search.trials}), len(search.builds)) == (MAX_REPRODUCE_RUNS, 2)


def test_another_limit_turns_a_slow_pass_into_a_failure() -> None:
    """With a lower limit, only a time that certainly exceeds it fails."""
    failed = [
        with_limit(make_trial(make_objective_result(seconds)), 2 * SECOND).results["leader"].failed
        for seconds in (1.5, 2.05, 2.5)
    ]
    assert failed == [False, False, True]


@pytest.mark.parametrize("culprit", [1, 9, 17, 29])
@pytest.mark.parametrize("jobs", [3, 8])
def test_runs_side_by_side_find_the_same_commit(culprit: int, jobs: int) -> None:
    """The runs that look ahead are evidence like any other."""
    _, state = run_search(make_commit_range(30), simulate_failure_from(culprit), jobs=jobs)
    assert get_outcome_and_suspects(state) == ("found", [culprit])


@pytest.mark.parametrize("build_cost", [0.5, 2])
def test_a_search_looks_ahead_to_other_commits_only_if_builds_are_cheap(build_cost: float) -> None:
    """The run that is needed anyway comes first."""
    begun, _ = run_search(make_commit_range(60), simulate_failure_from(41), runs=1)
    search = CulpritSearch(begun.history, begun.settings, trials=begun.trials, builds=begun.builds, build_cost=build_cost)
    first, *others = search.look_ahead(3)
    assert first == search.state().next_run
    assert any(run.commit not in {first.commit, *begun.builds} for run in others) == (build_cost < 1)
