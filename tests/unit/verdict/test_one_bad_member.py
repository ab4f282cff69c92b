"""Tests that one bad member cannot hide in an aggregation, and which series may legitimately be missing.

Every decision under "What is unknown" in the concept page has an example here.
"""

from __future__ import annotations

import math

import pytest
from msgspec import structs

from meshkit_chaos.slo import Band, Indicator, Missing
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.model import Verdict
from meshkit_chaos.verdict.series import series_of
from tests.support.verdict.synthetic_run import CONVERGE, ONE_LEADER, T0, S, SyntheticRun, Value, leader_killed

BACK = 10 * S  # all faults are over, and their members are back
GONE = "m3 responds but no longer exports health; set `missing: skip` if that is expected"


def healthy_except_m3(odd: float | None, *, since: int = BACK) -> Value:
    """Return a metric that is 1 on every member, except that m3 exports ``odd`` (None: nothing) from ``since`` on."""
    return lambda member, at: odd if member == "m3" and at >= since else 1.0


def points(query: str, *, band: str = "== 1", missing: Missing = "unknown", **series: Value) -> tuple[IndicatorPoint, ...]:
    indicator = Indicator(name="health", query=query, band=Band.parse(band), missing=missing)
    staged = SyntheticRun(indicators=(ONE_LEADER, indicator), series={"is_leader": leader_killed(), **series})
    return series_of(staged.record(), indicator)


def point_after_faults(found: tuple[IndicatorPoint, ...]) -> IndicatorPoint:
    """Return the last point, and assert that all rounds after the faults agree with it."""
    tail = [point for point in found if point.tick >= T0 + BACK + S]
    assert len({(point.state, point.value, point.reason) for point in tail}) == 1
    return tail[-1]


@pytest.mark.parametrize(
    "query",
    [
        "min(health)",
        "max(health)",
        "quantile(0.5, health)",
        "max(topk(1, health))",
        "count(health == 1) / count(health == 1)",
        "min(health > bool 0)",
        "min(max_over_time(health[1s]))",
        "sum(health) / count(health) >= 0",
        "scalar(min(health))",
        "max(max_over_time((max(health))[1s:200ms]))",
        "max(health and on (member) health)",
    ],
)
def test_nan_on_one_member_does_not_hide_in_an_aggregation(query: str) -> None:
    """Prometheus skips NaN in many places. Here it makes the round unknown, and the reason names the skipped series."""
    found = points(query, health=healthy_except_m3(math.nan))
    assert {point.state for point in found if 2 * S < point.tick - T0 < BACK} == {"good"}
    assert point_after_faults(found).state == "unknown"
    assert point_after_faults(found).reason in {
        'health{instance="m3"} is NaN',
        'health{instance="m3",member="m3"} is NaN',
        "the query returned NaN",
        "the query returned nothing",
    }


def test_nan_that_no_selector_matches_does_not_count() -> None:
    """A summary's quantiles are NaN while it is idle, and only the selected quantile matters."""
    idle = {'took{quantile="0.5"}': healthy_except_m3(1.0), 'took{quantile="0.99"}': healthy_except_m3(math.nan)}
    assert point_after_faults(points('max(took{quantile="0.5"})', **idle)).state == "good"
    assert point_after_faults(points('max(took{quantile="0.99"})', **idle)).state == "unknown"


@pytest.mark.parametrize("query", ["count(health)", "group(health)", "max(count_over_time(health[200ms]))"])
def test_where_presence_alone_is_read_nan_is_present(query: str) -> None:
    """``count(x)`` depends on which series exist, not on their values."""
    assert point_after_faults(points(query, band=">= 1", health=healthy_except_m3(math.nan))).state == "good"


def test_intermediate_nan_makes_the_round_unknown() -> None:
    """An idle member's error ratio is 0/0, so it is unknown whether its requests would have failed."""
    found = points("max(errors / requests)", band="== 0", errors=lambda member, at: 0.0, requests=healthy_except_m3(0.0))
    assert found[0].state == "good"
    assert (point_after_faults(found).state, point_after_faults(found).reason) == (
        "unknown",
        "{instance=\"m3\"} is NaN, from '/'",
    )


def test_comparison_with_a_missing_scalar_is_unknown(golden) -> None:
    """A comparison with ``scalar()`` of nothing is false for every member, which does not prove that none is over the limit."""
    found = points("sum(health > bool scalar(limit))", band="== 0", health=healthy_except_m3(1.0))
    assert point_after_faults(found).state == "unknown"
    assert point_after_faults(found).reason == golden


def test_series_dropped_by_an_untargeted_member_is_unknown() -> None:
    """The round is unknown if a responding member without a fault stops exporting a metric that it had in the baseline."""
    found = points("min(health)", health=healthy_except_m3(None))
    assert found[0].state == "good"
    assert (point_after_faults(found).state, point_after_faults(found).reason) == ("unknown", GONE)


def test_missing_series_of_a_killed_member_is_expected() -> None:
    """While the fault lasts, the killed member's series is absent and the other members decide."""
    found = points("min(health)", health=lambda member, at: None if member == "m1" and 3 * S < at < 7 * S else 1.0)
    assert {point.state for point in found} == {"good"}


def test_a_restarted_member_must_export_its_gauges_again() -> None:
    """A restarted member is not known to be healthy until it exports its gauges again."""
    found = points("min(health)", health=lambda member, at: None if member == "m1" and 3 * S < at < 9 * S else 1.0)
    states = [(point.state, (point.tick - T0) / S) for point in found if point.state == "unknown"]
    assert states[0][1] >= 7.2
    assert states[-1][1] == pytest.approx(8.9)


@pytest.mark.parametrize("query", ["sum(rate(fails_total[1s]))", "sum(fails_total)", "sum(rate(fails[1s]))"])
def test_a_restarted_member_need_not_have_counted_yet(query: str) -> None:
    """Counters often appear with their first event, so a new process may legitimately have none."""
    name = "fails" if "fails[" in query else "fails_total"
    found = points(query, band="== 0", **{name: lambda member, at: None if member == "m1" and at > 3 * S else 0.0})
    assert point_after_faults(found).state == "good"


def test_a_counter_of_a_member_that_was_not_restarted_must_stay(golden) -> None:
    """A running process does not lose its counters, so a missing one makes the round unknown."""
    found = points(
        "sum(rate(fails_total[1s]))", band="== 0", fails_total=lambda member, at: healthy_except_m3(None)(member, at) and 0.0
    )
    assert point_after_faults(found).state == "unknown"
    assert point_after_faults(found).reason == golden


def test_labels_may_come_and_go() -> None:
    """A member whose labels change, such as for a new leader or role, still exports the metric."""
    series: dict[str, Value] = {
        'leader_info{leader="m1"}': lambda member, at: None if at >= 4 * S else 1.0,
        'leader_info{leader="m2"}': lambda member, at: 1.0 if at >= 4 * S else None,
    }
    assert point_after_faults(points("count(count by (leader) (leader_info))", **series)).state == "good"
    assert point_after_faults(points('min(leader_info{leader="m2"})', **series)).state == "good"


def test_series_absent_from_the_baseline_is_not_required() -> None:
    """A metric that only a leader exports may appear on the new leader and disappear again."""
    found = points(
        "max(queue)", queue=lambda member, at: 1.0 if member == "m2" or (member == "m3" and 8 * S < at < 9 * S) else None
    )
    assert {point.state for point in found} == {"good"}


@pytest.mark.parametrize(
    ("query", "band"), [("count(health)", "== 3"), ("count(health) / 3", "== 1"), ("3 - count(health)", "== 0")]
)
def test_where_presence_is_measured_its_loss_is_bad(query: str, band: str) -> None:
    """``count(x) == 3`` requires three series, so two are bad and not unknown."""
    assert point_after_faults(points(query, band=band, health=healthy_except_m3(None))).state == "bad"


def test_absent_can_be_good_for_a_missing_series() -> None:
    """``absent(x)`` is 1 if no series is left, and that value is used as it is."""
    found = points('absent(health{member="m3"})', health=healthy_except_m3(None))
    assert point_after_faults(found).state == "good"


def test_missing_skip_ignores_nan_and_missing_series() -> None:
    """With ``missing: skip``, both NaN and missing series are left out, as in Prometheus."""
    for odd in (math.nan, None):
        assert point_after_faults(points("min(health)", missing="skip", health=healthy_except_m3(odd))).state == "good"


def test_a_series_that_flickers_in_the_baseline_is_no_steady_state() -> None:
    """A series that disappears for a round of the baseline makes that round unknown, so the steady state is inconclusive."""
    health = Indicator(name="health", query="min(health)", band=Band.parse("== 1"))
    blinking: Value = lambda member, at: None if member == "m3" and 2 * S <= at < 2 * S + S // 4 else 1.0  # noqa: E731  # one example
    found = _verdict((health, ONE_LEADER), health=blinking)
    steady = next(one for one in found.findings if one.id == "steady-state-held-health")
    assert steady.verdict == "inconclusive"
    assert GONE in steady.sentence


@pytest.mark.parametrize("odd", [math.nan, None])
def test_run_does_not_pass_on_the_visible_members_alone(odd: float | None) -> None:
    """An objective that looks met only because one member is skipped is inconclusive, unless ``missing: skip`` is set."""
    lowest = Indicator(name="one-leader", query="min(health) * sum(is_leader)", band=Band.parse("== 1"))
    assert _verdict((lowest,), health=healthy_except_m3(1.0)).verdict == "pass"
    assert _verdict((lowest,), health=healthy_except_m3(odd, since=5 * S)).verdict == "inconclusive"
    skipping = structs.replace(lowest, missing="skip")
    assert _verdict((skipping,), health=healthy_except_m3(odd, since=5 * S)).verdict == "pass"


def _verdict(indicators: tuple[Indicator, ...], *, health: Value) -> Verdict:
    series = {"is_leader": leader_killed(), "health": health}
    return judge(SyntheticRun(indicators=indicators, objectives=(CONVERGE,), series=series).record())
