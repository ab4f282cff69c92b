"""Tests counters with staggered scrapes, where a round without a new sample of a member does not mean zero errors."""

from collections.abc import Iterable
from dataclasses import replace
from types import SimpleNamespace

import pytest
from msgspec import structs

from meshkit_chaos.environments.sampling.servers.interface import RawSeries
from meshkit_chaos.environments.sampling.servers.rounds import ClockMap, RoundAssembler, ScrapeSchedule
from meshkit_chaos.slo import Band, Indicator, Ratio
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.objectives.stay import judge_stay
from meshkit_chaos.verdict.series import series_of
from tests.support.environments.sampling.synthetic_outage_record import objectives_of, record_of
from tests.support.environments.sampling.synthetic_outages import MEMBERS, MS, SECOND, generate_outage

ERRORS = Indicator(name="i", query="mesh_errors_total", band=Band.parse("== 0"), kind="event")
HELD_FAULT = replace(
    generate_outage(0),
    shape="errors",
    every=SECOND,
    act=(10 * SECOND,) * 2,
    reverting=30 * SECOND,
    restored=31 * SECOND,
    ended=40 * SECOND,
)
STAY_OBJECTIVE = objectives_of(HELD_FAULT)[1]


def record_counters(*, reset: str = "", slow_ms: int = 0, **errors_ms: Iterable[int]) -> Record:
    """Return a record in which members are scraped 100, 400 and 700 ms after each second, with a fault from 10 s to 30 s.

    From 17 s to 20 s, members wait for ``slow_ms`` before they read their counters.
    """
    schedule = ScrapeSchedule(every=SECOND, lag=0, member_label="instance", members={one: one for one in MEMBERS})
    assembler, recorder = RoundAssembler(schedule, begin=0), Recorder()
    for member, phase in zip(MEMBERS, (100, 400, 700), strict=True):
        times = tuple(range(phase * MS, HELD_FAULT.ended, SECOND))
        waits = [slow_ms * MS * (17 * SECOND < time < 20 * SECOND) for time in times]
        reads = [time + wait for time, wait in zip(times, waits, strict=True)]
        counts = [1000.0 + sum(at * MS <= read for at in errors_ms.get(member, ())) for read in reads]
        if member == reset:
            counts[18:] = [0.0] * len(counts[18:])
        columns = {"up": [1.0] * len(times), "scrape_duration_seconds": [wait / SECOND for wait in waits], ERRORS.query: counts}
        assembler.take(RawSeries(make_labels(name, {"instance": member}), times, values) for name, values in columns.items())
    for round_, samples in assembler.emit_due_rounds(HELD_FAULT.ended, ClockMap(offset=0, error=0)):
        recorder.add_timed(round_, samples)
    return record_of(HELD_FAULT, SimpleNamespace(notes=(), recorder=recorder))


def states(record: Record, good: str) -> set[str]:
    points = series_of(record, structs.replace(ERRORS, band=Band.parse(good)))
    return {point.state for point in points if 14 * SECOND < point.tick < 22 * SECOND}


def test_continuous_errors_are_bad_in_every_round() -> None:
    """Continuous errors give no good round in between. Guard rails and ``until`` read the same points."""
    record = record_counters(m2=range(12_500, 22_400, 50))
    assert states(record, "== 0") == {"bad"}
    found = judge_stay(record, structs.replace(STAY_OBJECTIVE, allowed=Ratio.parse("30%")), ERRORS)
    assert (found.verdict, found.share.bad) == ("fail", 10 * SECOND)


@pytest.mark.parametrize(("good", "state"), [("<= 5", "bad"), ("<= 6", "good"), (">= 6", "good"), (">= 7", "bad")])
def test_threshold_applies_to_all_members_over_one_interval(good: str, state: str) -> None:
    """Three members that each count two errors per second give a value of six."""
    assert states(record_counters(**dict.fromkeys(MEMBERS, range(0, 40_000, 500))), good) == {state}


@pytest.mark.parametrize("member", MEMBERS)
def test_error_near_a_phase_boundary_is_never_put_in_the_wrong_phase(member: str) -> None:
    """An error is seen up to one interval late, after other members were scraped, so the verdict near a boundary may be
    inconclusive.
    """
    for at in (*range(7_950, 12_500, 300), *range(27_850, 33_000, 300)):
        right = "fail" if 10_000 < at < 30_000 else "pass"
        near = min(abs(at - 10_000), abs(at - 30_000)) < 2_000
        assert judge_stay(record_counters(**{member: [at]}), STAY_OBJECTIVE, ERRORS).verdict in {
            right,
            "inconclusive" if near else right,
        }, at


@pytest.mark.parametrize("moved_ms", [17_000, 17_250, 17_550, 17_850])
@pytest.mark.parametrize(("old", "new"), [("m1", "m3"), ("m3", "m1"), ("m2", "m1")])
@pytest.mark.parametrize(("good", "state"), [("<= 24", "good"), (">= 16", "good"), ("<= 16", "bad"), (">= 24", "bad")])
def test_load_that_moves_between_members_is_not_counted_twice_or_missed(
    good: str, state: str, old: str, new: str, moved_ms: int
) -> None:
    """The members together count 20 per second throughout, and no round shows another rate."""
    record = record_counters(**{old: range(0, moved_ms, 50), new: range(moved_ms, 40_000, 50)})
    assert states(record, good) - {"unknown"} == {state}


@pytest.mark.parametrize("slow_ms", [300, 600, 900])
@pytest.mark.parametrize(("good", "state"), [("<= 24", "good"), (">= 16", "good"), ("<= 16", "bad"), (">= 24", "bad")])
def test_slow_response_does_not_change_the_rate(good: str, state: str, slow_ms: int) -> None:
    """A sample has the start time of its scrape, although the member kept counting until it responded."""
    assert states(record_counters(slow_ms=slow_ms, m2=range(0, 40_000, 50)), good) - {"unknown"} == {state}


def test_a_reset_is_unknown_until_the_next_scrape_of_its_member() -> None:
    """New samples from other members do not make up for the increments that a reset may have lost (trap 9)."""
    found = judge_stay(record_counters(reset="m2"), STAY_OBJECTIVE, ERRORS)
    assert (found.verdict, found.share.unknown) == ("inconclusive", SECOND)
