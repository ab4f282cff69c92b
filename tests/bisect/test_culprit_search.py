"""Tests whole searches on synthetic histories: the planted commit is found, and unusual cases are reported accurately."""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable
from dataclasses import replace

import pytest
from made_up_histories import KINDS, SECOND, SETTINGS, Mesh, line_of, measured, planted, searched, trial_of

from meshkit_chaos.bisect.commit_range import iter_positions
from meshkit_chaos.bisect.commit_run_results import InjectionPoint, with_limit
from meshkit_chaos.bisect.search_algorithm import MAX_REPRODUCE_RUNS, CulpritSearch, SearchState
from meshkit_chaos.bisect.search_report import collect_search_notes, describe_outcome


def taking(seconds: Callable[[int], float]) -> Mesh:
    """Return a simulated system that takes ``seconds(commit)`` with some noise, against a limit of 3 s."""
    chance = random.Random(1)
    return lambda commit, aim: measured(seconds(commit) * chance.lognormvariate(0, 0.05))


def broken_from(first: int) -> Mesh:
    return taking(lambda commit: 6 if commit >= first else 1)


def named(state: SearchState) -> tuple[str, list[int]]:
    return state.outcome, list(iter_positions(state.suspects.commits if state.suspects else 0))


def told(search: CulpritSearch, state: SearchState) -> str:
    return "\n".join([describe_outcome(search, state), *collect_search_notes(search, state)])


@pytest.mark.parametrize(("count", "culprit"), [(1, 1), (2, 1), (2, 2), (30, 1), (30, 17), (30, 30), (2000, 1234)])
def test_a_failure_that_always_comes_is_found_wherever_it_began(count: int, culprit: int) -> None:
    """A failure that always occurs is found with few builds and without any notes."""
    search, state = searched(line_of(count), broken_from(culprit))
    assert named(state) == ("found", [culprit])
    assert len(search.builds) <= count.bit_length() + 4
    assert not list(collect_search_notes(search, state))


@pytest.mark.slow
@pytest.mark.parametrize("rate", [1, 0.5, 0.2])
def test_answers_given_with_95_percent_are_right_that_often(rate: float) -> None:
    """At least 95 of a hundred histories of all kinds get the right answer. bench/culprit_rates.py runs thousands."""
    worlds = [planted(kind, rate=rate, seed=seed) for kind in KINDS for seed in range(25)]
    assert sum(named(searched(one.history, one.mesh)[1]) == ("found", [one.culprit]) for one in worlds) >= 95


@pytest.mark.slow
def test_times_and_moments_save_runs() -> None:
    """A rare failure needs far fewer runs if passes are slower too, or if it occurs at a specific injection offset."""

    def runs(kind: str) -> int:
        worlds = [planted(kind, rate=0.2, seed=seed) for seed in range(30)]
        return sum(len(searched(one.history, one.mesh)[0].trials) for one in worlds)

    assert max(runs("slower"), runs("moment")) < 0.6 * runs("hangs")


def test_it_strikes_where_it_is_known_to_have_failed() -> None:
    """Of two injection offsets from the history, the one that still fails gets all further runs."""
    stale, sore = InjectionPoint(seed=5, moment=1234), InjectionPoint(seed=6, moment=4321)
    settings = replace(SETTINGS, aims=(stale, sore))
    search, state = searched(
        line_of(20), lambda commit, aim: measured(6 if commit > 7 and aim == sore else 1), settings=settings
    )
    assert (named(state), state.aim) == (("found", [8]), sore)
    assert {trial.aim for trial in search.trials[1:]} == {sore}


def test_a_budget_that_ends_leaves_the_culprit_among_what_remains() -> None:
    """The bad commit stays a suspect, and a machine of half the speed resumes without seeing a second regression."""
    first, state = searched(line_of(60), broken_from(41), runs=8)
    assert state.outcome == "unfinished"
    assert 41 in named(state)[1]
    assert len(named(state)[1]) < 60
    slow = taking(lambda commit: 12 if commit >= 41 else 2)
    _, state = searched(line_of(60), slow, settings=replace(SETTINGS, machine="slow"), after=first)
    assert (named(state), state.steps) == (("found", [41]), ())


def test_commits_that_do_not_build_are_not_cleared(golden) -> None:
    """Unbuildable commits next to the change stay suspects with the next buildable one. Elsewhere they do no harm."""
    search, state = searched(line_of(20), broken_from(9), broken={8, 9})
    assert named(state) == ("one-of", [8, 9, 10])
    assert told(search, state) == golden
    assert named(searched(line_of(20), broken_from(15), broken=range(5, 13))[1]) == ("found", [15])


def test_a_run_without_a_verdict_is_no_pass(golden) -> None:
    """A commit whose system never starts is skipped like one that does not build."""
    mesh = broken_from(9)
    search, state = searched(line_of(20), lambda commit, aim: None if commit == 9 else mesh(commit, aim))
    assert named(state) == ("one-of", [9, 10])
    assert told(search, state) == golden


@pytest.mark.parametrize("first", range(1, 8))
def test_a_busy_spell_costs_no_commit_its_place(first: int) -> None:
    """A dozen consecutive runs without a verdict are attributed to the machine, whenever they occur."""
    mesh, number = broken_from(9), itertools.count()
    search, state = searched(line_of(20), lambda commit, aim: None if first <= next(number) < first + 12 else mesh(commit, aim))
    assert (named(state), search.undecidable) == (("found", [9]), 0)


@pytest.mark.parametrize(("culprit", "remark"), [(5, "was merged by c7"), (7, "This commit is a merge, and neither parent")])
def test_branches_are_searched_too(culprit: int, remark: str) -> None:
    """A commit on a merged branch is named directly, and a merge is named only if both its parents pass."""
    history = line_of(10, parents={4: [1], 7: [3, 6]})
    search, state = searched(history, taking(lambda commit: 6 if history.contains(commit, culprit) else 1))
    assert named(state) == ("found", [culprit])
    assert remark in told(search, state)


@pytest.mark.parametrize(("mistake", "revert"), [(1, 24), (4, 20), (10, 14), (2, 26)])
def test_a_failure_that_was_reverted_does_not_mislead(mistake: int, revert: int) -> None:
    """The search names the regression that the bad build still has, not an earlier one that was reverted."""
    mesh = taking(lambda commit: 6 if mistake <= commit < revert or commit >= 27 else 1)
    search, state = searched(line_of(30, reverts={revert: mistake}), mesh)
    assert named(state) == ("found", [27])
    assert f"c{revert} reverted it" in told(search, state)


def test_a_revert_can_be_the_culprit(golden) -> None:
    """If a revert is the bad commit, the result says which commit it reverted."""
    assert told(*searched(line_of(12, reverts={9: 3}), broken_from(9))) == golden


@pytest.mark.parametrize(("times", "culprit", "step"), [((1, 2.2, 4), 20, 8), ((1.5, 2.1, 4), 20, 8), ((1, 4, 9), 8, 20)])
def test_a_regression_in_two_steps_names_both(times: tuple[float, ...], culprit: int, step: int, golden) -> None:
    """Both steps are reported, and the bad commit is the one that crossed the limit."""
    search, state = searched(line_of(30), taking(lambda commit: times[(commit >= 8) + (commit >= 20)]))
    assert named(state) == ("found", [culprit])
    assert told(search, state) == golden


@pytest.mark.parametrize("rate", [1, 0.5])
def test_no_commit_is_blamed_for_the_machine(rate: float, golden) -> None:
    """If every build fails equally often, the outcome says that the good commit fails too."""
    chance = random.Random(1)
    search, state = searched(line_of(30), taking(lambda commit: 6 if chance.random() < rate else 1))
    assert named(state) == ("good-fails-too", [])
    assert told(search, state) == golden


def test_a_bad_build_that_passes_is_given_up() -> None:
    """The search gives up after the maximum number of runs at different offsets, without building other commits."""
    search, state = searched(line_of(30), taking(lambda commit: 1))
    assert named(state) == ("not-reproduced", [])
    assert (len({trial.aim.moment for trial in search.trials}), len(search.builds)) == (MAX_REPRODUCE_RUNS, 2)


def test_another_limit_turns_a_slow_pass_into_a_failure() -> None:
    """With a lower limit, only a time that certainly exceeds it fails."""
    failed = [with_limit(trial_of(measured(seconds)), 2 * SECOND).results["leader"].failed for seconds in (1.5, 2.05, 2.5)]
    assert failed == [False, False, True]
