"""Tests ``stay`` objectives: the share of a phase in which an indicator was bad."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.slo import Duration, Goodness, Objective, Ratio
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import PhaseSpan
from meshkit_chaos.verdict.journal.samples import Samples
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.stay import SampleSpan, Tolerance, measure_state_share, share_verdict
from tests.support.thoroughness import examples
from tests.support.verdict.synthetic_run import MS, S, SyntheticRun, Value, to_entries


def bad_between(start: int, end: int) -> Value:
    """Return a leader metric with one leader, except from ``start`` to ``end``."""
    return lambda member, at: float(member == "m2" and not start <= at < end)


def evaluate_stay(series: Value, objective: Objective, **staged: object) -> Finding:
    run = SyntheticRun(objectives=(objective,), series={"is_leader": series}, **staged)  # type: ignore[arg-type]  # passed through
    return next(finding for finding in judge(run.record()).findings if finding.id == objective.id)


STAY = Objective(id="stays", form="stay", indicator="one-leader", during="hold")


def test_a_hand_over_within_two_rounds_is_tolerated(golden) -> None:
    """Two bad rounds are consistent with a clean handover, but three are counted."""
    assert evaluate_stay(bad_between(4 * S, 4_400 * MS), STAY).verdict == "pass"
    finding = evaluate_stay(bad_between(4 * S, 4_600 * MS), STAY)
    assert finding.verdict == "fail"
    assert finding.share is not None
    assert finding.share.bad == finding.share.longest == 600 * MS
    assert finding.sentence == golden


def test_samples_from_before_the_phase_do_not_prove_it() -> None:
    """A recording rule that was last evaluated before the phase gives no pass, however often it is read."""
    record = SyntheticRun(objectives=(STAY,), series={"is_leader": bad_between(0, 0)}).record()
    assert judge(record).verdict == "pass"
    old = tuple(structs.replace(one, start=one.start - 5 * S) for one in record.samples.rounds["scrape"])
    aged = replace(record, samples=Samples(rounds={"scrape": old}, series=record.samples.series))
    assert next(found.verdict for found in judge(aged).findings if found.id == "stays") == "inconclusive"


def test_an_allowed_share_is_allowed() -> None:
    """A bad stretch passes if the objective allows that share of the phase, and fails with a tolerance of zero."""
    lenient = Objective(id="stays", form="stay", indicator="one-leader", during="hold", allowed=Ratio(0.25))
    assert evaluate_stay(bad_between(4 * S, 4_600 * MS), lenient).verdict == "pass"
    strict = Objective(id="stays", form="stay", indicator="one-leader", during="hold", tolerate=Duration(0))
    assert evaluate_stay(bad_between(4 * S, 4_200 * MS), strict).verdict == "fail"


def test_unknown_time_hides_nothing() -> None:
    """Unknown rounds beyond the tolerance prevent a pass, and bad rounds still fail."""

    def silent(member: str, at: int) -> str:
        return "time-out" if member == "m3" and 5 * S <= at < 6 * S else ""

    assert evaluate_stay(bad_between(0, 0), STAY, failed=silent).verdict == "inconclusive"
    assert evaluate_stay(bad_between(4 * S, 4_600 * MS), STAY, failed=silent).verdict == "fail"


def test_missing_rounds_and_phases_are_inconclusive() -> None:
    """A phase that has no rounds, has a gap or never happened is inconclusive."""
    assert evaluate_stay(bad_between(0, 0), STAY, dropped=lambda at: 3 * S < at < 7 * S).verdict == "inconclusive"
    assert evaluate_stay(bad_between(0, 0), STAY, dropped=lambda at: 5 * S < at < 6 * S).verdict == "inconclusive"
    assert evaluate_stay(bad_between(0, 0), STAY, dropped=lambda at: True).verdict == "inconclusive"
    never = Objective(id="stays", form="stay", indicator="one-leader", during="teardown")
    assert evaluate_stay(bad_between(0, 0), never).verdict == "inconclusive"


def test_a_stretch_that_began_before_the_phase_counts_inside_it() -> None:
    """A bad stretch longer than tolerated counts with its part inside the phase, however short that is."""
    finding = evaluate_stay(bad_between(2_400 * MS, 3_400 * MS), STAY)
    assert finding.verdict == "fail"
    assert finding.share is not None
    assert finding.share.bad < 600 * MS


def test_a_short_outage_between_slow_rounds_decides_nothing(golden) -> None:
    """A 2 s outage seen by one round at a 5 s interval may have lasted 0–10 s, which is inconclusive for a 3 s tolerance."""
    stay = Objective(id="stays", form="stay", indicator="one-leader", during="settle", tolerate=Duration(3 * S))
    finding = evaluate_stay(bad_between(19 * S, 21 * S), stay, every=5 * S, settle_end=40 * S)
    assert finding.verdict == "inconclusive"
    assert finding.sentence == golden
    longer = evaluate_stay(bad_between(14 * S, 26 * S), stay, every=5 * S, settle_end=40 * S)
    assert longer.verdict == "fail"


@settings(max_examples=examples(500))
@given(
    begin=st.integers(8 * S, 20 * S),
    lasting=st.integers(1, 9 * S),
    every=st.sampled_from([200 * MS, S, 5 * S]),
    tolerate=st.sampled_from([0, S, 3 * S]),
)
def test_reported_bounds_contain_the_true_outage_length(begin: int, lasting: int, every: int, tolerate: int) -> None:
    """For an observed outage, ``least`` and ``most`` contain the true length, and no verdict contradicts it."""
    stay = Objective(id="stays", form="stay", indicator="one-leader", during="settle", tolerate=Duration(tolerate))
    finding = evaluate_stay(bad_between(begin, begin + lasting), stay, every=every, settle_end=40 * S)
    share = finding.share
    assert share is not None
    if share.longest:
        assert share.least <= lasting
        assert share.most >= lasting or lasting <= tolerate
        assert finding.verdict != ("fail" if lasting <= tolerate else "pass")


_STATES = st.lists(st.sampled_from(["good", "bad", "unknown"]), min_size=1, max_size=30)


@settings(deadline=None, max_examples=examples(300))
@given(_STATES, st.integers(0, 5), st.sampled_from([0.0, 0.1, 0.5]))
def test_knowing_more_never_contradicts_a_decision(states: list[Goodness], tolerate: int, allowed: float) -> None:
    """A pass or a failure stays the same whether the unknown rounds turn out to be good or bad."""

    def verdict(known: list[Goodness]) -> str:
        cells = [SampleSpan(i * 10, i * 10 + 10, state, (i * 10, i * 10 + 1)) for i, state in enumerate(known)]
        spans = [PhaseSpan(phase="hold", start=0, end=len(known) * 10, seq=0)]
        share = measure_state_share(cells, spans, tolerance=Tolerance(given=tolerate * 10, every=10), allowed=allowed)
        return share_verdict(share, any_good="good" in known)

    first = verdict(states)
    all_good: list[Goodness] = ["good" if state == "unknown" else state for state in states]
    all_bad: list[Goodness] = ["bad" if state == "unknown" else state for state in states]
    if first == "pass":
        assert verdict(all_good) == verdict(all_bad) == "pass"
    if first == "fail":
        assert verdict(all_good) == verdict(all_bad) == "fail"


@pytest.mark.parametrize("ending", ["aborted", "crashed"])
@pytest.mark.parametrize(
    ("cut_at", "allowed", "verdict"),
    [(5, "30%", "inconclusive"), (5, "5%", "fail"), (5, "0%", "fail"), (10, "15%", "fail"), (10, "40%", "pass")],
)
def test_a_share_is_of_the_planned_phase_if_the_run_is_cut_short(cut_at: int, allowed: str, verdict: str, ending: str) -> None:
    """In a run that ends early, a 1 s outage is measured against the planned hold from 3 s to 7 s."""
    objective = structs.replace(STAY, allowed=Ratio.parse(allowed))
    run = SyntheticRun(objectives=(objective,), series={"is_leader": bad_between(3_400 * MS, 4_400 * MS)})
    end = [ev.AbortDecided(reason="SIGTERM received"), *[ev.RunFinished(outcome="aborted")] * (ending == "aborted")]
    events = [*(one for one in run.events() if one[0] < cut_at * S), *((cut_at * S, event) for event in end)]
    record = replace(run.record(), entries=to_entries(events))
    assert next(one for one in judge(record).findings if one.id == objective.id).verdict == verdict


@pytest.mark.parametrize(("tolerate", "verdict"), [("500ms", "fail"), ("1s", "inconclusive"), ("2s", "pass")])
def test_the_hint_gives_the_length_of_a_borderline_outage(tolerate: str, verdict: str) -> None:
    """The outage lasts one second, and is sampled every 200 ms."""
    finding = evaluate_stay(bad_between(4 * S, 5 * S), structs.replace(STAY, tolerate=Duration.parse(tolerate)))
    assert (finding.verdict, "0.796–1.2" in finding.hint) == (verdict, verdict == "inconclusive")


def test_a_failure_reports_the_unknown_time() -> None:
    """Missing samples split one outage of three seconds, so the bad time alone would understate it."""
    finding = evaluate_stay(bad_between(3_400 * MS, 6_400 * MS), STAY, dropped=lambda at: 4_400 * MS < at < 5_400 * MS)
    assert finding.verdict == "fail"
    assert "unknown for 1 s" in finding.sentence
