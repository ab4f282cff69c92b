"""Tests that missed samples can make a range query unknown, but never change it between good and bad."""

from dataclasses import replace

import pytest

from meshkit_chaos.slo import Band, Indicator
from meshkit_chaos.verdict.indicators import IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round
from meshkit_chaos.verdict.series import series_of
from tests.support.verdict.range_queries import EVERY_MS, indicator_of, page, states
from tests.support.verdict.synthetic_run import MEMBERS, MS, T0, SyntheticRun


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
