"""Tests the summary of injection offsets: the offsets covered, the recovery times and the longest untested gap."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs
from staged_strikes import SECOND, WINDOW, strike

from meshkit_chaos.judge.injection_offset_coverage import longest_gap, summarize_injections
from meshkit_chaos.judge.repeated_run_verdicts import combine_runs
from meshkit_chaos.judge.verdict import Finding, Measurement, Verdict, VerdictName
from meshkit_chaos.scenario.model import Repeats


def test_the_sentence_names_moments_times_and_what_was_left_out(golden) -> None:
    """The summary of five injections gives the shortest and longest time, the worst offset and the longest gap."""
    runs = [strike(at, took=took) for at, took in ((6.2, 3.2), (2.4, 7.9), (8.6, 5.2), (4.6, 4.0), (0.5, 5.1))]
    found = summarize_injections(runs)
    assert found is not None
    assert [one.moment for one in found.strikes] == sorted(one.moment for one in found.strikes)
    assert found.sentence == golden


def test_a_pass_names_what_it_says_nothing_of(golden) -> None:
    """One injection covers one offset, and the combined verdict states what remains untested."""
    joined = combine_runs("x", [strike(6.2, took=3.2)], Repeats())
    assert joined.verdict == "pass"
    assert joined.struck is not None
    assert joined.struck.sentence == golden


def test_runs_that_decided_nothing_cover_nothing() -> None:
    """Neither an invalid run nor a run without a window counts as an injection."""
    undecided = structs.replace(strike(5, took=1), verdict="invalid")
    outside = structs.replace(strike(5, took=1), moment=None, spread=None)
    assert summarize_injections([undecided, outside]) is None
    found = summarize_injections([undecided, strike(1, took=1)])
    assert found is not None
    assert len(found.strikes) == 1


def test_moments_that_were_struck_without_a_verdict_are_told(golden) -> None:
    """Inconclusive runs are replaced by runs at other offsets, but their own offsets may be the worst ones."""
    open_one = structs.replace(strike(0.5, took=5.1), verdict="inconclusive")
    found = summarize_injections([open_one, strike(3, took=3)])
    assert found is not None
    assert found.sentence == golden


def test_a_mesh_that_never_came_back_is_the_worst(golden) -> None:
    """A recovery that was never observed is reported as a lower bound."""
    found = summarize_injections([strike(1, took=3), strike(4, took=6, seen=False)])
    assert found is not None
    assert found.sentence == golden


def test_the_tightest_objective_is_told_and_named_where_there_are_several(golden) -> None:
    """Of several measured objectives, the one closest to its limit represents the scenario."""
    looser = Finding(
        about="objective", id="writes", verdict="pass", sentence="s",
        measured=Measurement(lo=0, hi=6 * SECOND, limit=60 * SECOND, resolution=1, window=(0, 1)),
    )  # fmt: skip
    found = summarize_injections(
        [structs.replace(run, findings=(looser, *run.findings)) for run in (strike(1, took=3), strike(2, took=3))]
    )
    assert found is not None
    assert (found.objective, found.limit) == ("converge-one-leader", 5 * SECOND)
    assert found.sentence == golden


def test_a_sawtooth_depends_on_the_moment_and_chosen_moments_are_no_evidence(golden) -> None:
    """The sawtooth of a 5 s lease is reported, unless the offsets were chosen based on earlier results."""
    runs = [strike(number * 0.61803 % 1 * 10, took=8 - (number * 0.61803 % 1 * 10) % 5) for number in range(1, 13)]
    found = summarize_injections(runs)
    assert found is not None
    assert found.depends
    assert found.sentence == golden
    chosen = summarize_injections([structs.replace(run, aimed=True) for run in runs])
    assert chosen is not None
    assert not chosen.depends


@given(st.lists(st.integers(0, WINDOW - 1), min_size=1, max_size=30))
def test_no_stretch_is_longer(moments: list[int]) -> None:
    """No injection lies within the longest gap, which is at least an even share of the window."""
    start, end = longest_gap(sorted(moments), window=WINDOW)
    assert not any(start < moment < end for moment in moments)
    assert (end - start) * (len(moments) + 1) >= WINDOW


def test_verdicts_without_a_window_are_as_before() -> None:
    """Without an injection window, the combined verdict lists no injections."""
    verdicts: list[VerdictName] = ["pass", "fail"]
    runs: list[Verdict] = [structs.replace(strike(1, took=1), moment=None, spread=None, verdict=one) for one in verdicts]
    assert combine_runs("x", runs, Repeats(up_to=2, fail_at=1)).struck is None
