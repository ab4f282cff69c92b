"""Tests the search for the worst injection offset: which offset it tries next, and its overall result."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.plan import seeded_injection_offset
from meshkit_chaos.run.searches.worst_algorithm import WorstOffsetSearch, find_worst_run
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import Finding, Measurement, Verdict, VerdictName
from meshkit_chaos.verdict.repeats.scenario import decide_offset_search
from tests.support.run.virtual_runs import SECOND
from tests.support.thoroughness import examples

WINDOW = Duration(10 * SECOND)
LIMIT = 6 * SECOND


def make_offset_verdict(moment: Duration, took: int) -> Verdict:
    """Return the verdict of a run with this injection offset and a recovery time of ``took`` ns."""
    verdict: VerdictName = "fail" if took > LIMIT else "pass"
    time = Measurement(lo=took - SECOND // 10, hi=took + SECOND // 10, limit=LIMIT, resolution=SECOND // 5, window=(0, 1))
    finding = Finding(about="objective", id="converge", verdict=verdict, sentence="", measured=time)
    return Verdict(
        run="", scenario="s", title="", verdict=verdict, outcome="completed", environment="clean", findings=(finding,),
        moment=moment.ns,
    )  # fmt: skip


def search_through(search: WorstOffsetSearch, *, cycle: int, offset: int, each: int = SECOND) -> list[Verdict]:
    """Run a search on a system that needs 8 s just after a renewal and 3 s just before the next. Each run lasts ``each``."""
    done: list[Verdict] = []
    while (moment := search.next_offset(WINDOW, done, elapsed_ns=len(done) * each)) is not None:
        done.append(make_offset_verdict(moment, 8 * SECOND - 5 * SECOND * ((moment.ns + offset) % cycle) // cycle))
    return done


@settings(max_examples=examples(200))
@given(seed=st.integers(0, 10**9), cycle=st.integers(4, 10), offset=st.integers(0, 10**10))
def test_worst_offset_is_found_for_any_cycle(seed: int, cycle: int, offset: int) -> None:
    """Twenty runs come within about half a second of the longest possible outage, for any cycle and phase."""
    done = search_through(WorstOffsetSearch(seed=seed, runs=20), cycle=cycle * SECOND, offset=offset)
    worst = find_worst_run(done)
    assert len(done) == 20
    assert worst is not None
    assert worst[1].measured is not None
    assert worst[1].measured.lo > 7.4 * SECOND


def test_a_budget_of_time_ends_the_search() -> None:
    """No run starts after the time budget is used up."""
    done = search_through(
        WorstOffsetSearch(seed=1, runs=1000, time_budget=Duration(60 * SECOND)), cycle=5 * SECOND, offset=0, each=5 * SECOND
    )
    assert len(done) == 12


def test_undecided_runs_are_never_the_worst() -> None:
    """An invalid or inconclusive run is not the worst, and without another result the search continues with evenly spread
    offsets.
    """
    broken = structs.replace(make_offset_verdict(Duration(SECOND), 9 * SECOND), verdict="invalid")
    assert find_worst_run([broken]) is None
    unseen = structs.replace(make_offset_verdict(Duration(SECOND), SECOND), verdict="inconclusive")
    time = Measurement(lo=SECOND, hi=None, limit=LIMIT, resolution=SECOND // 5, window=(0, 1))
    assert find_worst_run([structs.replace(unseen, findings=(structs.replace(unseen.findings[0], measured=time),))]) is None
    assert WorstOffsetSearch(seed=1, runs=4).next_offset(WINDOW, [broken] * 3, elapsed_ns=0) == seeded_injection_offset(
        WINDOW, seed=4
    )


@pytest.mark.parametrize(
    ("verdicts", "expected"),
    [
        (["pass"] * 12, "pass"),
        ([*["inconclusive"] * 5, "fail"], "fail"),
        ([*["pass"] * 6, *["inconclusive"] * 2], "pass"),
        ([*["pass"] * 5, *["inconclusive"] * 2], "inconclusive"),
        (["invalid"] * 3, "invalid"),
        ([], "inconclusive"),
    ],
)
def test_search_fails_on_one_failure_and_needs_coverage_to_pass(verdicts: list[VerdictName], expected: VerdictName) -> None:
    """If more than one run in four is undecided, too little of the window was covered to pass."""
    assert decide_offset_search(verdicts).verdict == expected


def test_an_imprecise_undecided_time_is_not_the_worst() -> None:
    """An undecided time counts with its lower bound, so missing samples do not attract the search."""
    slow, quick = (make_offset_verdict(Duration(took), took) for took in (5 * SECOND, SECOND))
    (finding,) = quick.findings
    vague = structs.replace(finding, verdict="inconclusive", measured=structs.replace(finding.measured, hi=17 * SECOND))
    assert find_worst_run([slow, structs.replace(quick, verdict="inconclusive", findings=(vague,))])[0] is slow
