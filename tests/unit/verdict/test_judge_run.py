"""Tests evaluating whole records: a run passes only if all its evidence is present."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.faults import Lift, MemberState, Reading, Start, Unshape
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, fault_windows
from meshkit_chaos.verdict.journal.samples import Samples
from meshkit_chaos.verdict.model import Finding, Verdict
from tests.support.thoroughness import examples
from tests.support.verdict.synthetic_run import (
    CONVERGE,
    ERRORS,
    MS,
    ONE_LEADER,
    S,
    SyntheticRun,
    leader_killed,
    with_events,
    without_events,
)


def get_finding(verdict: Verdict, name: str) -> Finding:
    return next(finding for finding in verdict.findings if finding.id == name)


def test_a_leader_that_is_replaced_in_time_passes(golden) -> None:
    """A complete record passes, and the finding states the measured recovery time."""
    verdict = judge(SyntheticRun().record())
    assert verdict.verdict == "pass", verdict.findings
    assert (verdict.outcome, verdict.environment) == ("completed", "clean")
    assert get_finding(verdict, "converges").sentence == golden
    measured = get_finding(verdict, "converges").measured
    assert measured is not None
    assert measured.lo <= 1_500 * MS <= (measured.hi or 0)


def test_the_same_record_gives_the_same_bytes() -> None:
    """Evaluation is deterministic, byte for byte."""
    assert encode(judge(SyntheticRun().record())) == encode(judge(SyntheticRun().record()))


def test_no_strict_prefix_of_a_passing_journal_passes() -> None:
    """A journal that ends early, at any line, is never a pass."""
    record = SyntheticRun().record()
    for length in range(len(record.entries)):
        verdict = judge(replace(record, entries=record.entries[:length]))
        assert verdict.verdict != "pass", f"{length} lines: {verdict}"
        assert verdict.outcome == "crashed"


@pytest.mark.parametrize(
    "ending",
    [
        (),
        (ev.WriterChanged(writer="recover", pid=1, cut=0, reason="the runner had ended"),),
        (ev.WriterChanged(writer="watchdog", pid=1, cut=0, reason="the runner died"),),
        (ev.RunFinished(outcome="aborted"),),
    ],
)
def test_a_run_that_ends_before_the_effect_is_checked_is_inconclusive(ending) -> None:
    """Nobody looked for the effect, so its absence does not show that the fault failed."""
    record = SyntheticRun().record()
    last = record.first(ev.FaultInjected)[0]
    tail = [structs.replace(last, seq=last.seq + 1, event=event) for event in ending]
    verdict = judge(replace(record, entries=(*record.entries[: last.seq + 1], *tail)))
    assert verdict.verdict == "inconclusive"
    assert "the run ended before the effect" in get_finding(verdict, f"fault-bit-{last.event.node}").sentence


def test_no_event_that_carries_evidence_can_be_missing() -> None:
    """Leaving out any one kind of evidence leaves no pass."""
    for kind in (
        ev.RunStarted,
        ev.PrerequisiteChecked,
        ev.FaultIntended,
        ev.FaultInjected,
        ev.EffectObserved,
        ev.HoldDone,
        ev.RevertDone,
        ev.RunFinished,
        ev.PhaseEntered,
        ev.TeardownDone,
    ):
        assert judge(without_events(SyntheticRun().record(), kind)).verdict != "pass", kind.__name__


@settings(deadline=None, max_examples=examples(150))
@given(st.sets(st.integers(0, 24)), st.integers(0, 14 * S), st.integers(600 * MS, 14 * S))
def test_a_mangled_record_is_judged_and_a_missed_limit_never_passes(lost: set[int], begin: int, length: int) -> None:
    """Whatever lines and rounds are lost, the judge gives a verdict, and a run that recovered too late does not pass."""
    staged = SyntheticRun(series={"is_leader": leader_killed(6 * S)}, dropped=lambda at: begin <= at < begin + length)
    record = staged.record()
    kept = [entry for entry in record.entries if entry.seq not in lost]
    renumbered = tuple(structs.replace(entry, seq=seq) for seq, entry in enumerate(kept))
    verdict = judge(replace(record, entries=renumbered))
    assert verdict.verdict != "pass"
    assert not any("broke" in finding.sentence for finding in verdict.findings)


def test_a_record_with_a_hole_is_invalid() -> None:
    """Damage, a missing line and a foreign schema are invalid."""
    record = SyntheticRun().record()
    assert judge(replace(record, damage=("the sample block x was altered",))).verdict == "invalid"
    assert judge(replace(record, entries=record.entries[:5] + record.entries[6:])).verdict == "invalid"
    assert judge(Record(entries=())).verdict == "invalid"
    first = record.entries[0]
    newer = structs.replace(first, event=structs.replace(first.event, schema=99))
    assert judge(replace(record, entries=(newer, *record.entries[1:]))).verdict == "invalid"


def test_without_samples_nothing_passes(golden) -> None:
    """A record without any samples is inconclusive."""
    verdict = judge(replace(SyntheticRun().record(), samples=Samples()))
    assert verdict.verdict == "inconclusive"
    assert get_finding(verdict, "converges").sentence == golden


def test_removing_rounds_never_turns_a_late_recovery_into_a_pass() -> None:
    """From a run whose leader came back too late, no removal of three or more rounds in a row makes a pass."""
    for begin in range(2 * S, 14 * S, 300 * MS):
        for length in (600 * MS, 2 * S, 6 * S):

            def gone(at: int, begin: int = begin, length: int = length) -> bool:
                return begin <= at < begin + length

            staged = SyntheticRun(series={"is_leader": leader_killed(6 * S)}, dropped=gone)
            assert judge(staged.record()).verdict != "pass", (begin, length)


def test_a_late_recovery_fails(golden) -> None:
    """A recovery that certainly came after the limit fails, and the finding states the limit."""
    objective = structs.replace(CONVERGE, within=Duration(500 * MS))
    verdict = judge(SyntheticRun(objectives=(objective,)).record())
    assert verdict.verdict == "fail"
    assert get_finding(verdict, "converges").sentence == golden


def test_limit_inside_the_interval_is_inconclusive_with_a_hint(golden) -> None:
    """A limit inside the measured interval is inconclusive, and the hint suggests a sampling interval."""
    objective = structs.replace(CONVERGE, within=Duration(1_420 * MS))
    verdict = judge(SyntheticRun(objectives=(objective,)).record())
    assert verdict.verdict == "inconclusive"
    assert get_finding(verdict, "converges").hint == golden


def test_a_leader_that_never_comes_back_fails(golden) -> None:
    """An indicator that stays bad until the end fails with an open interval, and also fails the rollback verification."""
    verdict = judge(SyntheticRun(series={"is_leader": leader_killed(60 * S)}).record())
    assert verdict.verdict == "fail"
    assert get_finding(verdict, "converges").sentence == golden
    assert get_finding(verdict, "verify-one-leader").verdict == "fail"


def test_an_indicator_that_does_not_see_the_fault_is_inconclusive(golden) -> None:
    """Without a bad round, the result is inconclusive, or [0, resolution] if no disturbance is required."""
    calm = SyntheticRun(series={"is_leader": lambda member, at: float(member == "m2")})
    verdict = judge(calm.record())
    assert verdict.verdict == "inconclusive"
    assert get_finding(verdict, "converges").sentence == golden
    optional = structs.replace(CONVERGE, disturbance="optional")
    finding = get_finding(judge(replace(calm, objectives=(optional,)).record()), "converges")
    assert finding.verdict == "pass"
    assert finding.measured is not None
    assert (finding.measured.lo, finding.measured.hi) == (0, finding.measured.resolution)


def test_failed_scrape_of_an_untargeted_member_makes_rounds_unknown() -> None:
    """Failed scrapes around the recovery widen the interval. The absence of the killed member is expected."""
    staged = SyntheticRun(failed=lambda member, at: "time-out" if member == "m3" and 4_300 * MS < at < 6_000 * MS else "")
    measured = get_finding(judge(staged.record()), "converges").measured
    assert measured is not None
    assert measured.lo < 1_500 * MS
    assert measured.hi == 3_105 * MS


def test_empty_query_is_inconclusive_and_suggests_similar_metrics(golden) -> None:
    """An empty result is unknown, and the hint lists recorded metrics with similar names."""
    wrong = structs.replace(ONE_LEADER, name="misspelt", query="sum(is_leeder)")
    objective = structs.replace(CONVERGE, id="other", indicator="misspelt")
    finding = get_finding(
        judge(SyntheticRun(indicators=(ONE_LEADER, wrong), objectives=(CONVERGE, objective)).record()), "other"
    )
    assert finding.verdict == "inconclusive"
    assert finding.hint == golden


def test_nan_infinity_and_many_series_are_unknown() -> None:
    """NaN, infinity and a result with several series never count as good."""
    for value in (float("nan"), float("inf")):
        staged = SyntheticRun(
            series={"is_leader": lambda member, at, value=value: value if at > 3 * S else float(member == "m1")}
        )
        assert judge(staged.record()).verdict == "inconclusive"
    many = structs.replace(ONE_LEADER, query="is_leader")
    assert judge(SyntheticRun(indicators=(many,)).record()).verdict == "invalid"  # the baseline is unknown too


def test_a_steady_state_that_did_not_hold_is_invalid(golden) -> None:
    """Bad or wholly unknown rounds in the baseline make the run invalid, whatever came later."""
    staged = SyntheticRun(series={"is_leader": lambda m, at: 0.0 if 2 * S < at < 2_300 * MS else leader_killed()(m, at)})
    verdict = judge(staged.record())
    assert verdict.verdict == "invalid"
    assert get_finding(verdict, "steady-state-held-one-leader").sentence == golden
    refused = ev.SteadyStateChecked(indicator="one-leader", held=False, detail="one-leader was bad")
    assert judge(with_events(SyntheticRun().record(), (3 * S - 6 * MS, refused))).verdict == "invalid"


def test_an_unknown_round_in_the_baseline_is_inconclusive() -> None:
    """One unknown round in the baseline leaves the steady state unproven."""
    staged = SyntheticRun(failed=lambda member, at: "time-out" if member == "m3" and 2 * S < at < 2_200 * MS else "")
    assert get_finding(judge(staged.record()), "steady-state-held-one-leader").verdict == "inconclusive"
    gap = SyntheticRun(dropped=lambda at: 1_600 * MS < at < 2_600 * MS)
    assert get_finding(judge(gap.record()), "steady-state-held-one-leader").verdict == "inconclusive"


def test_only_the_last_stretch_before_a_delayed_injection_must_be_known() -> None:
    """With an injection offset, earlier missing samples do not affect the steady state, but earlier bad ones do."""
    for at, verdict in ((1_150 * MS, "pass"), (2_200 * MS, "inconclusive")):
        lost = SyntheticRun(moment=S, dropped=lambda now, at=at: at < now < at + 700 * MS)
        assert get_finding(judge(lost.record()), "steady-state-held-one-leader").verdict == verdict
        unknown = SyntheticRun(moment=S, failed=lambda _, now, at=at: "time-out" if at < now < at + 300 * MS else "")
        assert get_finding(judge(unknown.record()), "steady-state-held-one-leader").verdict == verdict
    bad = SyntheticRun(moment=S, series={"is_leader": lambda m, at: 0.0 if S < at < 1_400 * MS else leader_killed()(m, at)})
    assert get_finding(judge(bad.record()), "steady-state-held-one-leader").verdict == "invalid"


def test_fault_that_did_not_take_effect_is_invalid(golden) -> None:
    """A missing effect, an unverified effect and a failed injection all make the run invalid."""
    record = without_events(SyntheticRun().record(), ev.EffectObserved)
    assert judge(record).verdict == "invalid"
    blunt = ev.EffectObserved(node="leader-dies", member="m1", bit=False, detail="the same process is still running")
    verdict = judge(with_events(record, (3 * S + 20 * MS, blunt)))
    assert verdict.verdict == "invalid"
    assert [finding.sentence for finding in verdict.findings] == golden
    failed = ev.FaultFailed(node="leader-dies", reason="no leader")
    assert judge(with_events(without_events(record, ev.FaultInjected), (3 * S + 20 * MS, failed))).verdict == "invalid"


def test_a_false_prerequisite_is_not_run(golden) -> None:
    """A prerequisite that does not hold, and a deployment that failed, give not-run with the reason."""
    started = SyntheticRun().record().entries[:5]
    no = ev.PrerequisiteChecked(name="members", held=False, detail="2 are up, expected >= 3")
    verdict = judge(with_events(Record(entries=started), (S, no), (S + 1, ev.RunFinished(outcome="aborted"))))
    assert verdict.verdict == "not-run"
    assert get_finding(verdict, "prerequisites-held").sentence == golden
    failed = ev.DeployFailed(reason="no such program")
    assert judge(with_events(Record(entries=started[:3]), (S, failed))).verdict == "not-run"


def test_a_run_that_was_cut_short_is_at_best_inconclusive() -> None:
    """A signal, a guard rail, a takeover or the watchdog's death makes an otherwise passing run inconclusive."""
    for event in (
        ev.SignalReceived(signal="SIGTERM"),
        ev.GuardTripped(indicator="one-leader", detail="bad for 5 s"),
        ev.WriterChanged(writer="watchdog", pid=2, cut=0, reason="the runner died"),
        ev.WatchdogDied(pid=2),
        ev.AbortDecided(reason="time-out"),
        ev.MemberDied(member="m3", detail="its process exited"),
    ):
        assert judge(with_events(SyntheticRun().record(), (12 * S, event))).verdict == "inconclusive", event
    aborted = with_events(without_events(SyntheticRun().record(), ev.RunFinished), (15 * S, ev.RunFinished(outcome="aborted")))
    assert (judge(aborted).verdict, judge(aborted).outcome) == ("inconclusive", "aborted")


def test_a_dirty_environment_is_never_a_pass() -> None:
    """Differences after rollback, a failed revert and a teardown that left something are dirty."""
    record = without_events(SyntheticRun().record(), ev.EnvironmentVerified)
    differs = ev.EnvironmentVerified(clean=False, differences=("m1 is down",))
    failed = ev.RevertFailed(node="leader-dies", reason="it did not start")
    for dirty in (
        with_events(record, (14 * S + 100 * MS, differs)),
        with_events(without_events(record, ev.RevertDone), (7 * S + 300 * MS, failed)),
        with_events(without_events(record, ev.TeardownDone), (14_500 * MS, ev.TeardownDone(left=("pid 7",)))),
        without_events(record, ev.TeardownDone),
    ):
        verdict = judge(dirty)
        assert verdict.environment == "dirty"
        assert verdict.verdict == "inconclusive"


@pytest.mark.parametrize(
    ("undo", "left", "verdict"),
    [
        (
            Lift(member="m1", condition="limit-cpu", layer="leader-dies"),
            {"conditions": {"leader-dies": Reading(lever="limit-cpu")}},
            "inconclusive",
        ),
        (Lift(member="m1", condition="named-lever", layer="leader-dies"), None, "inconclusive"),
        (Unshape(member="m1", layer="leader-dies"), {"layers": ("leader-dies (in part)",)}, "inconclusive"),
        (Lift(member="m1", condition="limit-memory", layer="leader-dies"), {}, "fail"),
        (Start("m1"), None, "fail"),
    ],
)
def test_a_fault_that_was_not_lifted_is_not_blamed_on_the_system(undo, left, verdict) -> None:
    """A member that stays broken without the fault still fails. ``left`` is its final state, if that was observed."""
    early = structs.replace(CONVERGE, id="before-the-revert", within=Duration(2 * S))
    record = SyntheticRun(objectives=(CONVERGE, early), series={"is_leader": leader_killed(99 * S)}).record()
    _, intent = record.first(ev.FaultIntended)
    events = [(3 * S, structs.replace(intent, undo=(undo,))), (8 * S, ev.RevertFailed(node="leader-dies", reason="timeout"))]
    if left is not None:
        events.append((14 * S, ev.FingerprintTaken(when="after", members={"m1": MemberState(up=True, paused=False, **left)})))
    record = without_events(record, ev.FaultIntended, ev.RevertDone)
    record = replace(record, entries=tuple(one for one in record.entries if one.event != ev.PhaseEntered(phase="verify")))
    judged = judge(with_events(record, *events, (9 * S, ev.PhaseEntered(phase="verify"))))
    assert [get_finding(judged, name).verdict for name in ("verify-one-leader", "converges", early.id)] == [
        verdict,
        verdict,
        "fail",
    ]


def test_a_crash_with_a_fault_in_force_is_dirty_until_torn_down() -> None:
    """A journal that ends during the hold is crashed and dirty. After the watchdog's teardown, it is clean."""
    crashed = replace(SyntheticRun().record(), entries=SyntheticRun().record().entries[:14])
    assert (judge(crashed).outcome, judge(crashed).environment) == ("crashed", "dirty")
    undone = with_events(
        crashed,
        (8 * S, ev.WriterChanged(writer="watchdog", pid=9, cut=3, reason="the runner died")),
        (9 * S, ev.TeardownDone(left=())),
    )
    assert (judge(undone).verdict, judge(undone).environment) == ("inconclusive", "clean")


RECOVER = ev.WriterChanged(writer="recover", pid=9, cut=0, reason="the runner had ended")


@pytest.mark.parametrize(
    ("cleanup", "state", "expected"),
    [
        (ev.EnvironmentVerified(clean=True, differences=()), "clean", "inconclusive"),
        (ev.EnvironmentVerified(clean=False, differences=("m2 is down",)), "dirty", "inconclusive"),
        (ev.SecretLeaked(secret="token", file="logs/m1.log"), "dirty", "invalid"),
    ],
)
def test_a_later_recovery_keeps_the_outcome_and_the_measurements(cleanup, state, expected) -> None:
    """The run left its environment dirty, so it still cannot pass. Only a leak makes the verdict worse."""
    differs = ev.EnvironmentVerified(clean=False, differences=("m1 is down",))
    record = without_events(SyntheticRun().record(), ev.EnvironmentVerified, ev.DeployIntended, ev.TeardownDone)
    finished = with_events(
        without_events(record, ev.RunFinished), (20 * S, differs), (21 * S, ev.RunFinished(outcome="completed"))
    )
    recovered = with_events(finished, (60 * S, RECOVER), (61 * S, ev.RevertDone(node="leader-dies")), (62 * S, cleanup))
    before, after = judge(finished), judge(recovered)
    assert (after.outcome, after.environment, after.verdict) == ("completed", state, expected)
    assert get_finding(after, "converges") == get_finding(before, "converges")
    assert "m1 is down" in get_finding(after, "environment").sentence
    assert bool(get_finding(after, "environment").hint) == (state == "dirty")


def test_a_cleanup_does_not_move_a_finished_revert() -> None:
    """After a crash, the cleanup repeats the revert. Recovery and readiness times still count from the first one."""
    crashed = without_events(SyntheticRun().record(), ev.RunFinished)
    (first,) = fault_windows(crashed)
    (second,) = fault_windows(with_events(crashed, (60 * S, RECOVER), (61 * S, ev.RevertDone(node="leader-dies"))))
    assert (second.reverted, second.undone) == (first.reverted, first.undone) != (None, None)


def test_other_thresholds_are_a_what_if() -> None:
    """A verdict with a different limit is marked as a what-if, and one with the recorded scenario is not."""
    record = SyntheticRun().record()
    stricter = structs.replace(SyntheticRun().scenario, objectives=(structs.replace(CONVERGE, within=Duration(S)),))
    assert judge(record, scenario=SyntheticRun().scenario).what_if is False
    verdict = judge(record, scenario=stricter)
    assert (verdict.verdict, verdict.what_if) == ("fail", True)


def test_informational_objectives_are_measured_and_do_not_count() -> None:
    """A missed informational objective is shown without affecting the verdict.

    A scenario with no other objective is inconclusive.
    """
    informational = structs.replace(CONVERGE, id="strict", within=Duration(MS), informational=True)
    verdict = judge(SyntheticRun(objectives=(CONVERGE, informational)).record())
    assert verdict.verdict == "pass"
    assert get_finding(verdict, "strict").verdict == "fail"
    assert judge(SyntheticRun(objectives=(informational,)).record()).verdict == "inconclusive"
    assert judge(SyntheticRun(objectives=()).record()).verdict == "inconclusive"


def test_exception_in_one_objective_becomes_a_finding(golden) -> None:
    """An error while evaluating one objective gives an inconclusive finding, and the others are still evaluated."""
    broken = structs.replace(CONVERGE, id="broken", settle=None)  # no scenario file can produce this
    verdict = judge(SyntheticRun(objectives=(CONVERGE, broken)).record())
    assert verdict.verdict == "inconclusive"
    assert get_finding(verdict, "broken").sentence == golden
    assert get_finding(verdict, "converges").verdict == "pass"


def test_recovery_before_the_revert_takes_no_time(golden) -> None:
    """A recovery before the revert measures [0, 0]. A fault that was never reverted has no recovery time."""
    recover = structs.replace(CONVERGE, form="recover")
    finding = get_finding(judge(SyntheticRun(objectives=(recover,)).record()), "converges")
    assert finding.measured is not None
    assert (finding.verdict, finding.measured.lo, finding.measured.hi) == ("pass", 0, 0)
    late = SyntheticRun(objectives=(recover,), series={"is_leader": leader_killed(5 * S)})
    measured = get_finding(judge(late.record()), "converges").measured
    assert measured is not None
    assert measured.lo <= 1 * S <= (measured.hi or 0)
    never = get_finding(judge(without_events(SyntheticRun(objectives=(recover,)).record(), ev.RevertDone)), "converges")
    assert never.verdict == "inconclusive"
    assert never.sentence == golden


def test_a_relapse_that_the_revert_caused_is_not_counted_as_convergence() -> None:
    """An outage after the revert is attributed to the revert if it ends, and counts against convergence if it does not."""
    objective = structs.replace(CONVERGE, within=Duration(2 * S))

    def blip(until: int) -> SyntheticRun:
        def value(member: str, at: int) -> float:
            return 0.0 if 7_300 * MS < at < until else leader_killed()(member, at) or 0.0

        return SyntheticRun(objectives=(objective,), series={"is_leader": value})

    healed = judge(blip(8 * S).record())
    assert healed.verdict == "pass"
    assert "turned bad again" in get_finding(healed, "converges").hint
    assert judge(blip(60 * S).record()).verdict == "fail"


@pytest.mark.parametrize(("fault", "verdict"), [("kill", "inconclusive"), ("restart", "pass")])
def test_a_momentary_fault_has_no_revert_that_ends_the_outage(fault: str, verdict: str) -> None:
    """A restart cannot be held for longer, so the finding does not attribute the recovery to the revert."""
    objective = structs.replace(CONVERGE, within=Duration(9 * S))
    late = SyntheticRun(objectives=(objective,), series={"is_leader": leader_killed(5 * S)}, fault=fault, settle_end=20 * S)
    assert get_finding(judge(late.record()), "converges").verdict == verdict


def test_a_relapse_while_the_fault_is_held_counts(golden) -> None:
    """The last bad sample counts, not the first good one, so an early recovery followed by a relapse is late."""

    def value(member: str, at: int) -> float:
        return 0.0 if 6 * S < at < 6_500 * MS else leader_killed(500 * MS)(member, at) or 0.0

    within = structs.replace(CONVERGE, within=Duration(2 * S))
    finding = get_finding(judge(SyntheticRun(objectives=(within,), series={"is_leader": value}).record()), "converges")
    assert finding.verdict == "fail"
    assert finding.measured is not None
    assert finding.measured.flaps == 1
    assert finding.sentence == golden
    allowed = structs.replace(within, flaps="allowed")
    assert (
        get_finding(judge(SyntheticRun(objectives=(allowed,), series={"is_leader": value}).record()), "converges").verdict
        == "pass"
    )
    neither = structs.replace(within, within=Duration(100 * MS))
    sentence = get_finding(
        judge(SyntheticRun(objectives=(neither,), series={"is_leader": value}).record()), "converges"
    ).sentence
    assert sentence == golden


def test_a_counter_that_rises_is_timed_by_its_last_rise() -> None:
    """An event indicator is timed by its last increase.

    A killed member's counter restarts at zero without counting as a drop.
    """

    def value(member: str, at: int) -> float:
        if member == "m1":
            return 40.0 if at < 3 * S else 0.0
        return 7.0 + (max(0, min(at, 4_100 * MS) - 3 * S) // (100 * MS) if member == "m3" else 0)

    objective = structs.replace(CONVERGE, indicator="errors")
    staged = SyntheticRun(
        indicators=(ONE_LEADER, ERRORS),
        objectives=(objective,),
        series={"is_leader": leader_killed(), "errors_total": value},
    )
    finding = get_finding(judge(staged.record()), "converges")
    assert finding.verdict == "pass", finding
    assert finding.measured is not None
    assert finding.measured.lo <= 1_100 * MS <= (finding.measured.hi or 0)
    assert (finding.measured.hi or 0) - finding.measured.lo <= 220 * MS


def test_a_reset_of_a_counter_that_no_fault_explains_is_unknown() -> None:
    """A reset counter of an untargeted member may have lost events, so the objective is inconclusive."""

    def value(member: str, at: int) -> float:
        if member == "m3" and 3 * S < at < 3_600 * MS:
            return 8.0
        return 7.0 if at < 9 * S else 0.0

    objective = structs.replace(CONVERGE, indicator="errors")
    staged = SyntheticRun(
        indicators=(ONE_LEADER, ERRORS),
        objectives=(objective,),
        series={"is_leader": leader_killed(), "errors_total": value},
    )
    assert get_finding(judge(staged.record()), "converges").verdict == "inconclusive"
