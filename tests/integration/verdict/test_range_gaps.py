"""Tests that missed samples can make a range query unknown, but never change it between good and bad."""

import math
from dataclasses import replace
from random import Random

import pytest

from meshkit_chaos.slo import Band, Indicator
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.indicators import IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round
from meshkit_chaos.verdict.series import series_of
from tests.support.verdict.synthetic_run import MEMBERS, MS, T0, SyntheticRun

EVERY_MS, ROUNDS = 200, 70
QUERIES = {
    "a lower bound on a rate": ("sum(rate(done_total[3s]))", ">= 200"),
    "a rate within a range": ("sum(rate(done_total[2s]))", "between 250 and 330"),
    "an upper bound on a rate": ("sum(rate(errors_total[2s]))", "<= 130"),
    "no increase": ("sum(increase(errors_total[2s]))", "== 0"),
    "an instant rate": ("sum(irate(errors_total[2s]))", "<= 150"),
    "an error ratio": ("sum(rate(errors_total[2s])) / sum(rate(requests_total[2s]))", "<= 0.52"),
    "an average": ("min(avg_over_time(ok[2s]))", ">= 0.55"),
    "a minimum": ("min(min_over_time(ok[3s]))", "== 1"),
    "a maximum": ("max(max_over_time(queue[2s]))", "<= 100"),
    "a count of samples": ("min(count_over_time(ok[2s]))", ">= 9"),
    "a subquery": ("min_over_time(sum(ok)[2s:200ms])", ">= 3"),
    "a subquery over a rate": ("min_over_time(sum(rate(done_total[1s]))[2s:200ms])", ">= 170"),
    "a subquery over an increase": ("max_over_time(sum(increase(requests_total[1s]))[2s:200ms])", "<= 400"),
    "an alert on a subquery": ("min_over_time(sum(rate(requests_total[1s]))[2s:400ms]) < 200", ""),
    "an offset": ("sum(done_total - done_total offset 2s)", ">= 410"),
    "an alert on a rate": ("rate(done_total[2s]) < 65", ""),
    "an alert on changes": ("changes(requests_total[1s]) == 0", ""),
    "a number of changes": ("min(changes(requests_total[2s]))", ">= 7"),
    "an alert on flapping": ("changes(ok[3s]) > 0", ""),
}


def indicator_of(name):
    query, good = QUERIES[name]
    return Indicator(name="i", query=query, band=Band.parse(good or "== 0"), alert=not good)


def page(member, at_ms, outage):
    """Return the samples of a member that serves 100 requests per second, which fail during the outage."""
    failed = max(0, min(at_ms, outage[1]) - outage[0]) / 10
    down = outage[0] <= at_ms < outage[1]
    total = 1000 + at_ms / 10
    values = {
        "requests_total": total,
        "errors_total": failed,
        "done_total": total - failed,
        "ok": not down,
        "queue": 500 * down,
    }
    return [(make_labels(name, {"member": member}), float(value)) for name, value in values.items()]


def states(indicator, outage, trouble="", during=(0, 0)):
    """Return the state of each round after the first three seconds, keyed by its time in ms."""
    follower, recorder, facts, found = IndicatorTracker(indicator, {}), Recorder(), JournalFacts(), {}
    facts.scrape_every = EVERY_MS * MS
    for at in range(0, ROUNDS * EVERY_MS, EVERY_MS):
        troubled = trouble if during[0] <= at < during[1] else ""
        if troubled == "stall" or (troubled == "stall in a round" and at >= during[0] + EVERY_MS):
            continue
        read = during[1] - 1 if troubled == "stall in a round" else at
        failed = {"m2": "connection reset"} if troubled == "failed scrapes" else {}
        a_round = Round(source="scrape", tick=at * MS, start=at * MS, end=read * MS, failed=failed, stalled=(read - at) * MS)
        recorder.add(a_round, {member: page(member, read, outage) for member in MEMBERS if member not in failed})
        found[at] = follower.at(recorder, a_round, facts).state
    return {at: state for at, state in found.items() if at > 3000 and not (trouble == "stall in a round" and at == during[0])}


@pytest.mark.sample(5)
@pytest.mark.parametrize("trouble", ["stall", "stall in a round", "failed scrapes"])
@pytest.mark.parametrize("name", QUERIES)
def test_gap_gives_unknown_or_the_true_state(name, trouble):
    """A round is unknown or has the state it would have had without the gap, and is known again once the gap
    leaves the range.
    """
    rng, indicator = Random(f"{name}/{trouble}"), indicator_of(name)
    for _ in range(12):
        since, begun = rng.randrange(4000, 7000), rng.randrange(4000, 8000, EVERY_MS)
        outage = rng.choice([(0, 0), (since, since + rng.randrange(450, 1500)), (since, math.inf)])
        during = (begun, begun + rng.choice([200, 400, 1000, 1600, 3000]))
        truth, seen = states(indicator, outage), states(indicator, outage, trouble, during)
        wrong = {at: state for at, state in seen.items() if state not in {"unknown", truth[at]}}
        assert not wrong, (outage, during)
        assert all(state != "unknown" for at, state in seen.items() if at > during[1] + 3200)


@pytest.mark.parametrize(
    ("name", "gap_ms"),
    [
        ("no increase", 1000),
        ("a lower bound on a rate", 600),
        ("an error ratio", 1000),
        ("an average", 600),
        ("a maximum", 200),
    ],
)
def test_a_gap_that_cannot_change_the_state_leaves_it_known(name, gap_ms):
    """A short stall does not cost a healthy system its verdict."""
    assert set(states(indicator_of(name), (0, 0), "stall", (5000, 5000 + gap_ms)).values()) == {"good"}


def rounds_with(indicator, outage, schedule):
    """Return the states for a ``schedule`` of (tick, start, read time) in ms. A read time of None means no samples."""
    follower, recorder, facts, found = IndicatorTracker(indicator, {}), Recorder(), JournalFacts(), {}
    facts.scrape_every = EVERY_MS * MS
    for tick, start, read in schedule:
        a_round = Round(source="scrape", tick=tick * MS, start=start * MS, end=max(tick, read or 0) * MS)
        if read is None:
            recorder.add_timed(a_round, {})
        else:
            recorder.add(a_round, {member: page(member, read, outage) for member in MEMBERS})
        found[tick] = follower.at(recorder, a_round, facts).state
    return {tick: state for tick, state in found.items() if tick > 3000}


@pytest.mark.parametrize("late", [15, 40, 70, 99])
@pytest.mark.parametrize("query", ["rate(requests_total[600ms])", "irate(requests_total[1s])", "increase(requests_total[1s])"])
@pytest.mark.parametrize("good", [">= 96", "<= 104", "<= 96", ">= 104"])
def test_slightly_late_sample_does_not_change_a_steady_rate(query, good, late):
    """With exactly 100 requests per second, a late sample never gives the wrong state."""
    indicator = Indicator(name="i", query=f"min({query})", band=Band.parse(good))
    ticks = range(0, 8000, EVERY_MS)
    found = rounds_with(indicator, (0, 0), [(at, at + late * (at == 5000), at + late * (at == 5000)) for at in ticks])
    assert set(found.values()) - {"unknown"} == {indicator.band.assess(100)}


@pytest.mark.parametrize("name", ["a subquery", "an offset", "a minimum"])
@pytest.mark.parametrize("outage", [(3000, 5050), (5050, 9000), (4000, 5150)])
def test_a_round_in_which_a_prometheus_has_no_new_sample_is_a_gap(name, outage):
    """A round that only repeats the previous samples counts as a gap, and gives no wrong state later."""
    complete = [(at, at, at) for at in range(0, 10_000, EVERY_MS)]
    stalled = [(5200, 5000, None) if at == 5200 else (at, at, at) for at, _, _ in complete]
    truth, seen = (rounds_with(indicator_of(name), outage, one) for one in (complete, stalled))
    assert not {at for at, state in seen.items() if at != 5200 and state not in {"unknown", truth[at]}}


def states_after_the_baseline(query, good, *, deployed):
    """Return the states for members that have counted 100 requests per second and no errors since long before the run."""
    indicator = Indicator(name="i", query=query, band=Band.parse(good or "== 0"), alert=not good)
    series = {"requests_total": lambda _, at: 1e6 + at / 1e7, "errors_total": lambda *_: 0.0, "ok": lambda *_: 1.0}
    record = SyntheticRun(objectives=(), indicators=(indicator,), series=series, verify=(), fault="pause").record()
    entries = tuple(one for one in record.entries if deployed or not isinstance(one.event, ev.DeployIntended))
    return {one.state for one in series_of(replace(record, entries=entries), indicator) if one.tick > T0 + 10_000 * MS}


@pytest.mark.parametrize(
    ("query", "good", "state"),
    [
        ("sum(rate(requests_total[1m]))", ">= 150", "unknown"),
        ("increase(requests_total[1m]) > 3000", "", "unknown"),
        ("min(avg_over_time(ok[1m]))", ">= 0.8", "unknown"),
        ("increase(errors_total[5m]) > 0", "", "good"),
        ("resets(max(ok)[30s:1s])", "== 0", "good"),
        ("sum(rate(requests_total[2s]))", ">= 150", "good"),
    ],
)
def test_range_from_before_the_run_is_unknown_on_a_running_system(query, good, state):
    """The range is unknown unless the earlier samples cannot matter. A system that the run deployed has no earlier samples."""
    assert states_after_the_baseline(query, good, deployed=False) == {state}
    assert "unknown" not in states_after_the_baseline(query, good, deployed=True)
