"""Tests indicator points over a record: one point per round, and counters tracked per member."""

from msgspec import structs

from meshkit_chaos.slo import Band, Duration, Probe, TcpCheck
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.series import distance_outside, missing_metrics_hint, series_of
from tests.support.verdict.synthetic_run import ERRORS, MS, ONE_LEADER, T0, S, SyntheticRun, Value, leader_killed


def counter_points(value: Value, *, fault: str = "kill", **staged: object) -> tuple[IndicatorPoint, ...]:
    run = SyntheticRun(
        indicators=(ONE_LEADER, ERRORS),
        series={"is_leader": leader_killed(), "errors_total": value},
        fault=fault,
        **staged,  # type: ignore[arg-type]  # passed through
    )
    return series_of(run.record(), ERRORS)


def test_each_round_is_a_point_with_its_value_and_state() -> None:
    """A state indicator has one point per round, with that round's times."""
    points = series_of(SyntheticRun().record(), ONE_LEADER)
    assert len(points) == 68
    assert points[0] == IndicatorPoint(tick=T0 + S // 2, start=T0 + 501 * MS, end=T0 + 505 * MS, value=1.0, state="good")
    bad = [point for point in points if point.state == "bad"]
    assert (bad[0].tick - T0, bad[-1].tick - T0) == (3_100 * MS, 4_300 * MS)
    assert {point.state for point in points} == {"good", "bad"}


def test_the_reason_of_an_unknown_point_names_the_member(golden) -> None:
    """If the scrape of an untargeted member fails, the reason names the member and the cause."""
    staged = SyntheticRun(failed=lambda member, at: "time-out" if member == "m2" and at == S // 2 else "")
    first = series_of(staged.record(), ONE_LEADER)[0]
    assert (first.state, first.value) == ("unknown", None)
    assert first.reason == golden


def test_a_query_that_cannot_be_evaluated_is_unknown_throughout() -> None:
    """Neither an invalid nor an ambiguous query raises an exception, and every point gives the reason."""
    record = SyntheticRun().record()
    broken = series_of(record, structs.replace(ONE_LEADER, query="sum("))
    assert broken
    assert all(point.state == "unknown" and "cannot be evaluated" in point.reason for point in broken)
    ambiguous = series_of(record, structs.replace(ONE_LEADER, query="is_leader * on () is_leader"))
    assert ambiguous[0].state == "unknown"


def test_a_source_without_rounds_has_no_points() -> None:
    """A probe that never ran has no points, so it cannot count as good."""
    probe = Probe(name="writes", check=TcpCheck(address="x:1"), every=Duration(S), timeout=Duration(S))
    writes = structs.replace(ONE_LEADER, query='min(probe_success{probe="writes"})', source="writes", probe=probe)
    assert series_of(SyntheticRun().record(), writes) == ()


def test_unrecorded_metric_is_unknown_and_not_absent() -> None:
    """A query that tests for the absence of a metric that was never recorded is unknown in every round."""
    absence = structs.replace(ONE_LEADER, query="sum(is_leader) - (count(errors_total) or 0 * sum(is_leader))")
    points = series_of(SyntheticRun().record(), absence)
    outcomes = {(point.state, point.reason) for point in points}
    assert outcomes == {("unknown", "errors_total was not recorded, because no indicator of the run used it")}
    known = SyntheticRun(indicators=(ONE_LEADER, ERRORS)).record()
    assert {point.state for point in series_of(known, absence)} == {"good", "bad"}


def test_a_paused_members_counter_goes_on_where_it_was() -> None:
    """A paused member keeps its counter, so resuming is not an increase."""
    points = counter_points(lambda member, at: 40.0, fault="pause")
    assert {point.state for point in points} == {"good"}


def test_a_killed_members_counter_begins_at_zero_again() -> None:
    """A restarted member's counter value counts in full as new events."""
    points = counter_points(lambda member, at: 5.0 if member == "m1" and at > 5 * S else 8.0)
    risen = [point for point in points if point.state == "bad"]
    assert [point.value for point in risen] == [5.0]
    assert 7 * S <= risen[0].tick - T0 <= 7_600 * MS


def test_a_counter_that_appears_has_risen_from_zero() -> None:
    """A counter created with its first event shows that event."""
    points = counter_points(lambda member, at: 1.0 if member == "m3" and at >= 9 * S else 0.0 if member == "m2" else None)
    assert [(point.value, (point.tick - T0) // S) for point in points if point.state == "bad"] == [(1.0, 9)]


def test_a_counter_that_vanishes_is_unknown_from_then_on() -> None:
    """If an untargeted member stops exporting a counter, no later span is known to be good."""
    points = counter_points(lambda member, at: None if member == "m3" and at >= 9 * S else 1.0 if member == "m3" else 0.0)
    unknown = [point for point in points if point.state == "unknown"]
    assert unknown == list(points[-len(unknown) :])
    assert (unknown[0].tick - T0) // MS == 9_100
    assert {point.reason for point in unknown} == {
        "m3 responds but no longer exports errors_total; set `missing: skip` if that is expected"
    }


def test_increase_is_bad_even_if_another_counter_is_missing() -> None:
    """An observed increase is evidence, because a missing counter could only add to it."""
    points = counter_points(lambda member, at: (None if at >= 9 * S else 1.0) if member == "m3" else at // S * 1.0)
    late = [point for point in points if point.tick > T0 + 10 * S]
    assert {point.state for point in late} == {"bad", "unknown"}


def test_a_counter_that_was_never_in_the_baseline_leaves_one_span_unknown(golden) -> None:
    """For a counter that appeared and disappeared after the baseline, only the span in which it disappeared is unknown."""
    points = counter_points(lambda member, at: (1.0 if 8 * S <= at < 9 * S else None) if member == "m3" else 0.0)
    unknown = [point for point in points if point.state == "unknown"]
    assert [point.reason for point in unknown] == golden


def test_no_counter_at_all_is_unknown(golden) -> None:
    """An empty result is no proof that nothing happened."""
    points = counter_points(lambda member, at: None)
    assert {point.state for point in points} == {"unknown"}
    assert points[0].reason == golden


def test_distance_outside_the_threshold() -> None:
    """Overshoot is the distance to the nearer edge."""
    assert distance_outside(Band.parse("== 1"), 3.0) == 2.0
    assert distance_outside(Band.parse("between 1 and 3"), 5.5) == 2.5
    assert distance_outside(Band.parse("between 1 and 3"), 0.5) == 0.5
    assert distance_outside(Band.parse("<= 1"), 0.5) == 0.0
    assert distance_outside(Band.parse("== 1"), None) == 0.0


def test_hint_suggests_similar_names_for_unrecorded_metrics(golden) -> None:
    """The hint mentions only metrics that were never recorded, together with similar recorded names."""
    record = SyntheticRun().record()
    assert missing_metrics_hint(record, "sum(is_leader)") == ""
    assert missing_metrics_hint(record, "sum(is_leadr)") == golden
    assert missing_metrics_hint(record, "sum(") == ""
