"""An alert expression is bad when it returns anything, and good only when it returns nothing and its series are present."""

import math

import pytest

from meshkit_chaos.slo import Band, Duration, Indicator, Objective
from meshkit_chaos.verdict.evaluation import judge
from tests.support.verdict.synthetic_queries import point_in_hold, record_of
from tests.support.verdict.synthetic_run import ONE_LEADER, S, SyntheticRun, Value, leader_killed

PAGE: dict[str, Value] = {
    "ready": lambda member, at: 1.0,
    "lag": lambda member, at: 9.0 if member == "m2" else 0.0,
    "broken": lambda member, at: math.nan if member == "m3" else 0.0,
    "dropped": lambda member, at: None if member == "m3" and at > 4 * S else 1.0,
    "gone": lambda member, at: None if at > 4 * S else 1.0,
    'requests_total{code="200"}': lambda member, at: at / S,
    "idle_total": lambda member, at: 0.0,
}
RATIO = 'sum(rate(requests_total{code="500"}[1s])) / sum(rate(requests_total[1s])) > 0.1'


@pytest.mark.parametrize(
    ("alert", "expected"),
    [
        ("ready == 0", "good"),
        ("lag > 5", "bad"),
        ("lag > 5 and ready == 0", "good"),
        ("(lag > 20) * ready", "good"),
        ("lag > 5 unless ready", "good"),
        ("lag > 20 unless in_maintenance", "good"),
        ("rate(idle_total[1s]) / rate(idle_total[1s]) > 0.1", "good"),
        # A series that the alert reads is missing.
        ("redy == 0", "unknown"),
        ('ready{job="etcd"} == 0', "unknown"),
        ("ready == 0 or redy == 0", "unknown"),
        ("ready == 0 and redy", "unknown"),
        ("count(redy) < 2", "unknown"),
        ("lag > scalar(redy)", "unknown"),
        ("lag > scalar(ready)", "unknown"),
        ("(sum(redy) or vector(0)) > 1", "unknown"),
        ("max_over_time((redy == 0)[1s:200ms])", "unknown"),
        ("ready > requests_total", "unknown"),
        ("rate(requests_total[100ms]) > 5", "unknown"),
        ("ready < ready offset 1h", "unknown"),
        (RATIO, "unknown"),
        ("broken > 5", "unknown"),
        ("dropped == 0", "unknown"),
        ("dropped == 1", "bad"),
        # Tests for absence.
        ("absent(ready)", "good"),
        ("absent(redy)", "bad"),
        ("absent(dropped)", "good"),
        ("gone == 0 or absent(gone)", "bad"),
        ("absent_over_time(gone[1s])", "bad"),
        # m1 is down because of the fault.
        ("up == 0", "bad"),
        ("count(ready) < 3", "bad"),
        ('absent(ready{instance="m1"})', "bad"),
        ('ready{instance="m1"} == 0', "unknown"),
    ],
)
def test_alert_state_follows_the_documented_rules(alert: str, expected: str) -> None:
    """Every rule of the manual's table holds while one member is killed."""
    assert point_in_hold(record_of(PAGE), alert, alert=True).state == expected


@pytest.mark.parametrize(
    ("alert", "expected"),
    [
        ("ready == 0", "unknown"),
        ("lag > 5", "bad"),
        ("max by (instance) (lag) > 5", "bad"),
        ("sum(up) < 2", "bad"),
        ("sum(ready) < 2", "unknown"),
        ('absent(ready{instance="m3"})', "unknown"),
    ],
)
def test_alert_is_never_good_while_a_scrape_fails_without_a_fault(alert: str, expected: str) -> None:
    """The alert is never good, and is bad only if the missing series cannot be the reason why it fires."""
    record = record_of(PAGE, failed=lambda member, at: "timeout" if member == "m3" and at > 4 * S else "")
    assert point_in_hold(record, alert, alert=True).state == expected


@pytest.mark.parametrize(
    ("alert", "expected"),
    [
        (RATIO, "good"),
        (RATIO.replace("1s", "100ms"), "unknown"),
        ("dropped == 0", "good"),
        ("broken > 5", "good"),
        ("redy == 0", "unknown"),
        ("ready > requests_total", "unknown"),
    ],
)
def test_missing_skip_needs_only_some_series(alert: str, expected: str) -> None:
    """With `missing: skip` an alert is good as long as it reads anything."""
    assert point_in_hold(record_of(PAGE), alert, alert=True, missing="skip").state == expected


def test_absent_names_a_matcher_that_selects_nothing() -> None:
    """A wrong label makes ``absent()`` fire, and the reason names the matcher."""
    assert 'matches job="etcd"' in point_in_hold(record_of(PAGE), 'absent(up{job="etcd"})', alert=True).reason


@pytest.mark.parametrize(("down_s", "verdict"), [(1, "pass"), (3, "fail")])
def test_an_alert_is_timed_like_the_equivalent_query(down_s: int, verdict: str) -> None:
    """An alert gives the same convergence time as the query with the opposite threshold."""
    alert = Indicator(name=ONE_LEADER.name, query="sum(is_leader) != 1", band=Band.parse("== 0"), alert=True)
    objective = Objective(id="back", form="converge", indicator=alert.name, within=Duration(2 * S))
    series = {"is_leader": leader_killed(down_s * S)}
    verdicts = [
        judge(SyntheticRun(indicators=(one,), objectives=(objective,), series=series).record()) for one in (alert, ONE_LEADER)
    ]
    times = [next(one.measured for one in found.findings if one.id == "back") for found in verdicts]
    assert [found.verdict for found in verdicts] == [verdict, verdict]
    assert len({(one.lo, one.hi) for one in times if one is not None}) == 1
