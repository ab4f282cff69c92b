"""Tests series that Prometheus writes less often than it scrapes the members: alerts, rules and a second job."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from msgspec import structs

from meshkit_chaos.environments.sampling.servers.interface import RawSeries
from meshkit_chaos.environments.sampling.servers.rounds import ClockMap, RoundAssembler, ScrapeSchedule
from meshkit_chaos.slo import Band, Duration, Indicator
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.objectives.dispatch import judge_objective
from meshkit_chaos.verdict.series import series_of
from tests.support.environments.sampling.staggered_server import HELD_FAULT, SERVER
from tests.support.environments.sampling.synthetic_outage_record import objectives_of, record_of
from tests.support.environments.sampling.synthetic_outages import MEMBERS, MS, SECOND

BROKEN = (11 * SECOND, 20 * SECOND + 500 * MS)
SLOWER = pytest.mark.parametrize(("every", "phase"), [(3, 250), (4, 1850), (5, 50)])


def record_with(indicator, *more, scraped=lambda member, at: True):
    """Return a record with the extra series ``more``, in which members are scraped once per second."""
    schedule = ScrapeSchedule(every=SECOND, lag=0, member_label="instance", members={one: one for one in MEMBERS})
    assembler, recorder = RoundAssembler(schedule, begin=0), Recorder()
    for member, phase in zip(MEMBERS, (100, 400, 700), strict=True):
        times = [at for at in range(phase * MS, HELD_FAULT.ended, SECOND) if scraped(member, at)]
        assembler.take(series(name, times, instance=member, job="mesh") for name in ("up", "serving"))
    assembler.take(more)
    for round_, samples in assembler.emit_due_rounds(HELD_FAULT.ended, ClockMap(offset=0, error=0)):
        recorder.add_timed(round_, samples)
    record = record_of(HELD_FAULT, SimpleNamespace(notes=(SERVER,), recorder=recorder))
    first, *others = record.entries
    plan = structs.replace(first.event.plan, scenario=structs.replace(first.event.plan.scenario, indicators=(indicator,)))
    return replace(record, entries=(structs.replace(first, event=structs.replace(first.event, plan=plan)), *others))


def series(name, times, values=None, **labels):
    return RawSeries(make_labels(name, labels), tuple(times), values or [1.0] * len(times))


def is_broken(at):
    return BROKEN[0] <= at < BROKEN[1]


@SLOWER
@pytest.mark.parametrize(("name", "states"), [("ALERTS", {"bad"}), ("node:broken", {"bad"}), ("broken", {"bad", "unknown"})])
def test_a_series_is_not_gone_between_two_evaluations(name, states, every, phase):
    """A series that exists only while a member is broken does not make the indicator good between two evaluations."""
    times = list(filter(is_broken, range(phase * MS, HELD_FAULT.ended, every * SECOND)))
    indicator = Indicator(name="i", query=f"count(serving unless on(instance) {name})", band=Band.parse("== 3"))
    record = record_with(indicator, series(name, times, instance="m2", job="mesh"))
    points = series_of(record, indicator)
    assert {one.state for one in points if times[0] + SECOND <= one.tick <= times[-1]} <= {"bad", "unknown"}
    assert {one.state for one in points if times[1] + SECOND <= one.tick <= times[-1]} <= states
    assert points[-1].state == "good"


@SLOWER
def test_the_interval_reaches_back_to_the_last_scrape_of_a_slower_job(every, phase):
    """The measured interval contains the true recovery time when a query reads both a slow and a fast job."""
    times = range(phase * MS, HELD_FAULT.ended, every * SECOND)
    healthy = [float(not is_broken(at)) for at in times]
    labels = {"instance": "m2", "job": "checks"}
    converge = structs.replace(objectives_of(HELD_FAULT)[0], within=Duration(15 * SECOND))
    indicator = Indicator(name="i", query="min(healthy) * min(serving)", band=Band.parse("== 1"))
    record = record_with(indicator, series("up", times, **labels), series("healthy", times, healthy, **labels))
    measured = judge_objective(record, converge, SimpleNamespace(indicators=(indicator,), objectives=(converge,))).measured
    assert measured.lo <= BROKEN[1] - HELD_FAULT.act[0] <= measured.hi


@pytest.mark.parametrize(("every", "phase"), [(2, 250), (2, 1450), (3, 1450)])
def test_the_absence_of_a_rule_reaches_back_to_its_last_evaluation(every, phase):
    """An absent rule series can return only at the next evaluation, so its absence is dated to the previous one."""
    times = [at for at in range(phase * MS, HELD_FAULT.ended, every * SECOND) if not is_broken(at)]
    indicator = Indicator(name="i", query="absent(job:healthy) or vector(0)", band=Band.parse("== 0"), missing="skip")
    points = series_of(record_with(indicator, series("job:healthy", times, job="mesh")), indicator)
    assert BROKEN[0] < max(one.start for one in points if one.state == "bad") < BROKEN[1]


@pytest.mark.parametrize(("every", "phase"), [(1, 250), (2, 1450), (3, 50)])
@pytest.mark.parametrize("query", ["absent(job:healthy) or vector(0)", "1 - job:healthy"])
def test_a_missed_evaluation_is_not_good(query, every, phase):
    """A gap that is too short for the series to count as ended is unknown."""
    times = list(range(phase * MS, HELD_FAULT.ended, every * SECOND))
    missed = times.pop(5)
    indicator = Indicator(name="i", query=query, band=Band.parse("== 0"), missing="skip")
    points = series_of(record_with(indicator, series("job:healthy", times, job="mesh")), indicator)
    assert {one.state for one in points if missed + 400 * MS < one.tick < times[5]} == {"unknown"}
    assert {one.state for one in points if one.tick > times[5] + 400 * MS} == {"good"}


@SLOWER
def test_a_series_ends_when_its_rule_writes_the_others(every, phase):
    """A series ends at the first evaluation that writes only the rule's other series, and no round is unknown."""
    times = list(range(phase * MS, HELD_FAULT.ended, every * SECOND))
    indicator = Indicator(name="i", query="count(node:serving)", band=Band.parse("== 2"), missing="skip")
    written = (series("node:serving", times[:3] if one == "m2" else times, instance=one, job="mesh") for one in MEMBERS)
    points = series_of(record_with(indicator, *written), indicator)
    assert {one.value for one in points if times[0] + SECOND < one.tick < times[3]} == {3}
    assert {one.value for one in points if one.tick > times[3] + 400 * MS} == {2}


@pytest.mark.parametrize("name", ["ALERTS", "job:broken"])
def test_an_alert_that_fired_once_does_not_fire_for_five_minutes(name):
    """Nothing shows when an alert with a single sample ended, so the objective is inconclusive instead of failed."""
    converge = structs.replace(objectives_of(HELD_FAULT)[0], within=Duration(5 * SECOND))
    indicator = Indicator(name="i", query=f"count({name}) or vector(0)", band=Band.parse("== 0"), missing="skip")
    record = record_with(indicator, series(name, [BROKEN[0] + 250 * MS], instance="m2", job="mesh"))
    finding = judge_objective(record, converge, SimpleNamespace(indicators=(indicator,), objectives=(converge,)))
    assert finding.verdict == "inconclusive"


@pytest.mark.parametrize("stale_at", [18_950, 19_250, 19_550], ids=["no member", "one member", "two members"])
@pytest.mark.parametrize("name", ["job:broken", "ALERTS"])
def test_rule_evaluated_after_a_stall_is_dated_to_earlier_scrapes(name, stale_at):
    """Prometheus stalls from 13 s to 19 s, and evaluates the rule before it has scraped every member again."""
    times = [at for at in range(stale_at * MS % SECOND, HELD_FAULT.ended, SECOND) if at < 13 * SECOND or at >= stale_at * MS]
    values = [float(BROKEN[0] <= at <= stale_at * MS) for at in times]
    indicator = Indicator(name="i", query=name, band=Band.parse("== 0"))
    rule = series(name, times, values, job="mesh")
    record = record_with(indicator, rule, scraped=lambda _, at: not 13 * SECOND < at < 19 * SECOND)
    assert max(one.start for one in series_of(record, indicator) if one.state == "bad") < 13 * SECOND
    assert {one.state for one in series_of(record, indicator) if one.tick > 20 * SECOND} == {"unknown"}


def test_a_target_that_is_gone_does_not_age_a_rule():
    """A rule's samples stay current while the remaining members are still scraped."""
    times = range(250 * MS, HELD_FAULT.ended, SECOND)
    indicator = Indicator(name="i", query="job:broken", band=Band.parse("== 0"))
    rule = series("job:broken", times, [float(is_broken(at)) for at in times], job="mesh")
    record = record_with(indicator, rule, scraped=lambda member, at: member != "m1" or at < HELD_FAULT.hit)
    assert max(one.start for one in series_of(record, indicator) if one.state == "bad") > BROKEN[1] - 2 * SECOND


@pytest.mark.parametrize(
    ("every", "tolerate", "verdict"),
    [(1, None, "pass"), (2, None, "pass"), (5, None, "inconclusive"), (8, 3, "inconclusive"), (5, 6, "pass")],
)
def test_stay_does_not_pass_on_a_rule_that_could_miss_an_outage(every, tolerate, verdict):
    """Even if every evaluation is good, ``stay`` is inconclusive if a disallowed outage could fit between two of them."""
    indicator = Indicator(name="i", query="job:healthy", band=Band.parse("== 1"))
    stay = next(one for one in objectives_of(HELD_FAULT) if one.form == "stay")
    stay = structs.replace(stay, tolerate=tolerate and Duration(tolerate * SECOND))
    record = record_with(indicator, series("job:healthy", range(850 * MS, HELD_FAULT.ended, every * SECOND), job="mesh"))
    assert judge_objective(record, stay, SimpleNamespace(indicators=(indicator,), objectives=(stay,))).verdict == verdict


@pytest.mark.parametrize(("took", "state"), [(1.0, "bad"), (1.7, "unknown"), (4.0, "unknown")])
def test_scrape_that_outlasts_its_timeout_is_unknown(took, state):
    """A timeout is at most the 1 s interval, so a longer failed scrape is not the member's fault."""
    times = range(400 * MS, HELD_FAULT.ended, SECOND)
    indicator = Indicator(name="i", query="up == 0", band=Band.parse("== 0"), alert=True)
    up = series("up", times, [float(at != times[5]) for at in times], instance="m2", job="mesh")
    durations = [took if at == times[5] else 0.01 for at in times]
    record = record_with(
        indicator,
        up,
        series("scrape_duration_seconds", times, durations, instance="m2", job="mesh"),
        scraped=lambda member, _: member != "m2",
    )
    assert {one.state for one in series_of(record, indicator) if times[5] <= one.tick < times[6]} == {state}
