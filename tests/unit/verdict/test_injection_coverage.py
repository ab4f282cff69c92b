"""Tests the summary of injection offsets: the offsets covered, the recovery times and the longest untested gap."""

from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.verdict.model import Finding, Measurement, Verdict, VerdictName
from meshkit_chaos.verdict.repeats.injection_offsets import longest_gap, summarize_injections
from meshkit_chaos.verdict.repeats.scenario import combine_runs
from tests.support.verdict.synthetic_injections import SECOND, WINDOW, make_injection_verdict


def test_summary_names_offsets_times_and_the_longest_gap(golden) -> None:
    """The summary of five injections gives the shortest and longest time, the worst offset and the longest gap."""
    runs = [make_injection_verdict(at, took=took) for at, took in ((6.2, 3.2), (2.4, 7.9), (8.6, 5.2), (4.6, 4.0), (0.5, 5.1))]
    found = summarize_injections(runs)
    assert found is not None
    assert [one.moment for one in found.strikes] == sorted(one.moment for one in found.strikes)
    assert found.sentence == golden


def test_pass_reports_the_untested_part_of_the_window(golden) -> None:
    """One injection covers one offset, and the combined verdict states what remains untested."""
    joined = combine_runs("x", [make_injection_verdict(6.2, took=3.2)], Repeats())
    assert joined.verdict == "pass"
    assert joined.struck is not None
    assert joined.struck.sentence == golden


def test_runs_that_decided_nothing_cover_nothing() -> None:
    """Neither an invalid run nor a run without a window counts as an injection."""
    undecided = structs.replace(make_injection_verdict(5, took=1), verdict="invalid")
    outside = structs.replace(make_injection_verdict(5, took=1), moment=None, spread=None)
    assert summarize_injections([undecided, outside]) is None
    found = summarize_injections([undecided, make_injection_verdict(1, took=1)])
    assert found is not None
    assert len(found.strikes) == 1


def test_offsets_of_inconclusive_runs_are_reported(golden) -> None:
    """Inconclusive runs are replaced by runs at other offsets, but their own offsets may be the worst ones."""
    open_one = structs.replace(make_injection_verdict(0.5, took=5.1), verdict="inconclusive")
    found = summarize_injections([open_one, make_injection_verdict(3, took=3)])
    assert found is not None
    assert found.sentence == golden


def test_a_mesh_that_never_came_back_is_the_worst(golden) -> None:
    """A recovery that was never observed is reported as a lower bound."""
    found = summarize_injections([make_injection_verdict(1, took=3), make_injection_verdict(4, took=6, seen=False)])
    assert found is not None
    assert found.sentence == golden


def test_summary_uses_and_names_the_tightest_objective(golden) -> None:
    """Of several measured objectives, the one closest to its limit represents the scenario."""
    looser = Finding(
        about="objective", id="writes", verdict="pass", sentence="s",
        measured=Measurement(lo=0, hi=6 * SECOND, limit=60 * SECOND, resolution=1, window=(0, 1)),
    )  # fmt: skip
    found = summarize_injections(
        [
            structs.replace(run, findings=(looser, *run.findings))
            for run in (make_injection_verdict(1, took=3), make_injection_verdict(2, took=3))
        ]
    )
    assert found is not None
    assert (found.objective, found.limit) == ("converge-one-leader", 5 * SECOND)
    assert found.sentence == golden


def test_offset_dependence_is_reported_only_for_random_offsets(golden) -> None:
    """The sawtooth of a 5 s lease is reported, unless the offsets were chosen based on earlier results."""
    runs = [
        make_injection_verdict(number * 0.61803 % 1 * 10, took=8 - (number * 0.61803 % 1 * 10) % 5) for number in range(1, 13)
    ]
    found = summarize_injections(runs)
    assert found is not None
    assert found.depends
    assert found.sentence == golden
    chosen = summarize_injections([structs.replace(run, aimed=True) for run in runs])
    assert chosen is not None
    assert not chosen.depends


@given(st.lists(st.integers(0, WINDOW - 1), min_size=1, max_size=30))
def test_longest_gap_contains_no_injection(moments: list[int]) -> None:
    """No injection lies within the longest gap, which is at least an even share of the window."""
    start, end = longest_gap(sorted(moments), window=WINDOW)
    assert not any(start < moment < end for moment in moments)
    assert (end - start) * (len(moments) + 1) >= WINDOW


def test_verdict_without_a_window_has_no_injection_summary() -> None:
    """Without an injection window, the combined verdict lists no injections."""
    verdicts: list[VerdictName] = ["pass", "fail"]
    runs: list[Verdict] = [
        structs.replace(make_injection_verdict(1, took=1), moment=None, spread=None, verdict=one) for one in verdicts
    ]
    assert combine_runs("x", runs, Repeats(up_to=2, fail_at=1)).struck is None
