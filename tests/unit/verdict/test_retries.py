"""Tests of which runs are retried, and of what clears an excused miss."""

from itertools import chain, repeat

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.report.labels import find_key_measurement, list_attempts
from meshkit_chaos.run.campaign import choose_next_run, may_be_retried, without_objectives
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.slo import Duration, Objective
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.repeats.excused_misses import Attempt, uncleared_misses
from meshkit_chaos.verdict.repeats.scenario import combine_runs
from tests.support.verdict.synthetic_run import MS, S, SyntheticRun, leader_killed, with_events

HEALTHY, SLOW = SyntheticRun(), SyntheticRun(series={"is_leader": leader_killed(6 * S)})
GAP = SyntheticRun(dropped=lambda at: 4 * S < at < 9 * S)
STALL = (6 * S, ev.RunnerStalled(since=HEALTHY.record().entries[0].t + 5 * S))
RUNS = {
    "pass": judge(HEALTHY.record()),
    "busy": structs.replace(judge(HEALTHY.record()), busy=True),
    "fail": judge(SLOW.record()),
    "excused": judge(with_events(SLOW.record(), STALL)),
    "gap": judge(GAP.record()),
    "straddle": judge(SyntheticRun(series={"is_leader": leader_killed(5000 * MS)}).record()),
    "abort": judge(with_events(GAP.record(), (8 * S, ev.AbortDecided(reason="a guard rail")))),
    "exit": judge(with_events(GAP.record(), (8 * S, ev.MemberDied(member="m2", detail="code 1")))),
    "dirty": structs.replace(judge(GAP.record()), environment="dirty"),
}


def play(script, repeats=Repeats(), retries=2):  # noqa: B008  # it is frozen
    """Run a scenario whose runs go as scripted, and afterwards pass. Return the runs and the scenario's result."""
    runs, seed = [], 0
    for name in chain(script, repeat("pass")):
        runs.append(structs.replace(RUNS[name], seed=seed, moment=(seed + 1) * S))
        if (following := choose_next_run(repeats, runs, retries=retries)) == "stop":
            break
        seed += following == "repeat"
    return runs, combine_runs("leader-killed", runs, repeats)


@pytest.mark.parametrize(
    ("script", "count", "verdict"),
    [
        ("gap", 2, "pass"),
        ("gap gap", 3, "pass"),
        ("gap gap gap", 3, "inconclusive"),
        ("gap fail", 2, "fail"),
        ("excused", 2, "pass"),
        ("excused busy busy busy", 4, "pass"),
        ("excused busy busy excused busy busy busy", 7, "pass"),
        ("excused busy busy fail", 4, "fail"),
        ("excused busy straddle", 3, "inconclusive"),
        ("excused excused excused", 3, "inconclusive"),
        ("fail", 1, "fail"),
        ("straddle", 1, "inconclusive"),
        ("abort", 1, "inconclusive"),
        ("exit", 1, "inconclusive"),
        ("dirty", 1, "inconclusive"),
    ],
)
def test_a_single_run_is_retried_at_its_offset(script, count, verdict):
    """Only missing evidence and excused misses are retried, and never with ``--retries 0``."""
    runs, result = play(script.split())
    assert (len(runs), result.verdict, {run.moment for run in runs}) == (count, verdict, {S})
    assert len(play(script.split(), retries=0)[0]) == 1


@pytest.mark.parametrize(("name", "following"), [("excused", "retry"), ("gap", "retry"), ("pass", "stop"), ("fail", "stop")])
def test_a_known_failure_neither_prevents_nor_causes_a_retry(name, following):
    """Only the other objectives decide."""
    failed = next(finding for finding in RUNS["fail"].findings if finding.verdict == "fail")
    run = structs.replace(RUNS[name], verdict="fail", findings=(*RUNS[name].findings, structs.replace(failed, id="known")))
    assert choose_next_run(Repeats(), [run], retries=2) == "stop"
    assert choose_next_run(Repeats(), [without_objectives(run, {"known"})], retries=2) == following


def test_several_stalls_in_one_outage_allow_for_one_election():
    """Three stalls of 0.6 s cannot explain a miss of 4.5 s."""
    start = HEALTHY.record().entries[0].t
    stalls = [(at + 600 * MS, ev.RunnerStalled(since=start + at)) for at in (3500 * MS, 5500 * MS, 7500 * MS)]
    record = SyntheticRun(series={"is_leader": leader_killed(9500 * MS)}, settle_end=20 * S).record()
    assert judge(with_events(record, *stalls)).verdict == "fail"


@pytest.mark.parametrize("passes", [0, 1])
def test_passes_in_different_undecided_runs_do_not_add_up(passes):
    """Each of two objectives has enough passes, but too few whole runs have passed."""
    met = next(finding for finding in RUNS["pass"].findings if finding.about == "objective")

    def run(first, second):
        findings = (structs.replace(met, verdict=first), structs.replace(met, id="other", verdict=second))
        return structs.replace(RUNS["pass"], findings=findings, verdict="pass" if first == second else "inconclusive")

    runs = [*[run("pass", "pass")] * passes, run("pass", "inconclusive"), run("inconclusive", "pass")]
    repeats = Repeats(up_to=passes + 1, fail_at=1)
    assert combine_runs("leader-killed", runs, repeats).verdict == "inconclusive"
    result = combine_runs("leader-killed", [*runs, run("pass", "pass")], repeats)
    assert (result.verdict, "2 more runs neither passed nor failed" in result.sentence) == ("pass", True)


def test_a_gap_inside_an_outage_is_an_excused_miss():
    """Each half of the outage would be tolerated, and the whole of it would not."""
    limit = Objective(id="always", form="always", indicator=HEALTHY.objectives[0].indicator, tolerate=Duration(3 * S))
    split = SyntheticRun(series={"is_leader": leader_killed(5 * S)}, objectives=(limit,), dropped=lambda at: 5 * S < at < 6 * S)
    found = next(finding for finding in judge(split.record()).findings if finding.id == "always")
    assert (found.verdict, bool(found.excused)) == ("inconclusive", True)


def test_a_cleared_miss_stays_in_the_result():
    """The result gives the time of the miss, and counts the retry at the same offset once."""
    runs = [structs.replace(run, spread=5 * S) for run in play(["excused", "busy", "busy", "busy"])[0]]
    result = combine_runs("leader-killed", runs, Repeats())
    assert "the worst miss took 5." in result.sentence
    assert result.struck.sentence.startswith("injected only at one offset")


def test_the_passes_that_clear_a_miss_count_as_one_repeat():
    """Three repeats still test three offsets."""
    runs, result = play(["excused", *["busy"] * 9], Repeats(up_to=3, fail_at=1))
    assert (result.verdict, [run.moment // S for run in runs]) == ("pass", [1, 1, 1, 1, 2, 3])


def test_a_straddling_repeat_is_not_replaced():
    """The other repeats run, because they may find a failure, but they cannot make up for it."""
    runs, result = play(["straddle"], Repeats(up_to=3, fail_at=1))
    assert (len(runs), result.verdict) == (3, "inconclusive")


@given(st.lists(st.sampled_from(list(RUNS)), max_size=12), st.integers(1, 4), st.integers(1, 4), st.integers(0, 3))
def test_retries_end_and_hide_nothing(script, up_to, fail_at, retries):
    """The number of runs is bounded, every failure counts, and a pass leaves no excused miss behind."""
    repeats = Repeats(up_to=up_to, fail_at=min(fail_at, up_to))
    runs, result = play(script, repeats, retries)
    assert len(runs) <= 4 * (up_to + retries + repeats.fail_at)
    assert (result.verdict == "fail") == (script[: len(runs)].count("fail") >= repeats.fail_at)
    for index, name in enumerate(script[: len(runs)]):
        if name == "excused" and result.verdict == "pass":
            later = [run for run in runs[index:] if run.moment == runs[index].moment and run.verdict == "pass"]
            assert len(later) >= 3 or any(not run.busy for run in later)


def test_a_pass_at_another_offset_clears_nothing():
    """A pass before the miss does not count either."""
    passed, missed = Attempt(1, passed=True, excused=False, busy=False), Attempt(1, passed=False, excused=True, busy=True)
    assert uncleared_misses([passed, missed, passed._replace(offset=2), passed._replace(busy=True)]) == {1: 2}


def test_the_headline_shows_the_excused_miss():
    """A later pass that does not clear the miss does not replace its time, and every run is listed."""
    runs, result = play(["excused", "busy", "straddle"])
    assert find_key_measurement(result, runs).measured.lo > 5 * S
    assert len(list_attempts(runs)) == 3
    assert not may_be_retried(runs[-1])


@pytest.mark.parametrize(
    ("busy", "had_neighbours", "following"), [(True, True, "retry"), (True, False, "stop"), (False, True, "stop")]
)
def test_a_time_next_to_its_limit_is_retried_only_after_load_from_neighbours(busy, had_neighbours, following):
    """Otherwise `--jobs` would turn a verdict into none."""
    findings = tuple(
        structs.replace(finding, verdict="inconclusive") for finding in RUNS["fail"].findings if finding.verdict == "fail"
    )
    run = structs.replace(RUNS["fail"], verdict="inconclusive", findings=findings, busy=busy)
    assert choose_next_run(Repeats(), [run], retries=2, had_neighbours=had_neighbours) == following
