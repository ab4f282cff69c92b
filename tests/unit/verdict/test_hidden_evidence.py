"""What PromQL hides does not pass: counters that appear during the run, and quantiles in the +Inf bucket."""

import pytest

from tests.support.verdict.synthetic_queries import point_in_hold, query_states, record_of
from tests.support.verdict.synthetic_run import S, Value

NEW_COUNTER_PAGE: dict[str, Value] = {
    'errors_total{why="auth"}': lambda member, at: 0.0,
    'errors_total{why="lost"}': lambda member, at: 250.0 if member == "m2" and at >= 5 * S else None,
    "requests_total": lambda member, at: 100 * at / S,
}


@pytest.mark.parametrize(
    ("query", "good"),
    [
        ("sum(increase(errors_total[2s]))", "== 0"),
        ("sum(rate(errors_total[1s]))", "< 10"),
        ("max(irate(errors_total[1s]))", "< 10"),
        ("sum(delta(errors_total[2s]))", "== 0"),
        ("sum(idelta(errors_total[2s]))", "== 0"),
        ("sum(changes(errors_total[2s]))", "== 0"),
        ("sum(errors_total - errors_total offset 1s)", "== 0"),
        ("sum(rate(errors_total[1s])) / sum(rate(requests_total[1s]))", "< 0.01"),
        ("max_over_time(sum(rate(errors_total[1s]))[2s:200ms])", "== 0"),
    ],
)
def test_the_first_value_of_a_new_counter_counts(query: str, good: str) -> None:
    """A counter that a member creates during the run has risen from zero."""
    assert query_states(record_of(NEW_COUNTER_PAGE), query, good) == {"good", "bad"}


def test_a_new_counter_is_named_and_fires_an_alert() -> None:
    """The reason names the series, so that the difference from Prometheus can be understood."""
    point = point_in_hold(record_of(NEW_COUNTER_PAGE), "increase(errors_total[2s]) > 0", alert=True)
    assert point.state == "bad"
    assert 'why="lost"' in point.reason


@pytest.mark.parametrize(
    ("value", "query", "good", "expected"),
    [
        (lambda member, at: 9e6, "sum(increase(x_total[2s]))", "== 0", {"good"}),
        (lambda member, at: 0.0 if member == "m2" or at > 5 * S else None, "sum(increase(x_total[2s]))", "== 0", {"good"}),
        (
            lambda member, at: 0.0 if member == "m2" else 2.0 if at > 5 * S else None,
            "sum(increase(x_total[2s]))",
            "< 9",
            {"good"},
        ),
        # m1 was down for longer than the range.
        (
            lambda member, at: 40.0 if member != "m1" or at < 5 * S else 7.0,
            "sum(increase(x_total[1s]))",
            "== 0",
            {"good", "bad"},
        ),
        (
            lambda member, at: 40.0 if member != "m1" or at < 5 * S else 90.0,
            "sum(increase(x_total[1s]))",
            "== 0",
            {"good", "bad"},
        ),
        (lambda member, at: 40.0 if member != "m1" or at < 5 * S else 0.0, "sum(increase(x_total[1s]))", "== 0", {"good"}),
        (
            lambda member, at: 40.0 if member != "m1" or at < 5 * S else 47.0,
            "sum(changes(x_total[1s]))",
            "== 0",
            {"good", "bad"},
        ),
        (lambda member, at: 10 * at / S, "max(rate(x_total[1s]))", "< 11", {"good"}),
        # Its new process has counted at the usual rate since it was started.
        (
            lambda member, at: 10 * (at - 7 * S if member == "m1" and at > 7 * S else at) / S,
            "max(irate(x_total[1s]))",
            "< 11",
            {"good"},
        ),
    ],
)
def test_only_a_real_increase_is_added(value: Value, query: str, good: str, expected: set[str]) -> None:
    """Old counters, counters that start at zero and steady rates stay good; what was counted during a gap does not."""
    assert query_states(record_of({"x_total": value}), query, good) == expected


def test_an_increase_that_cannot_be_placed_is_unknown() -> None:
    """After failed scrapes, the time of an increase is unknown. With ``missing: skip``, a new series may really be old."""
    gap = record_of(NEW_COUNTER_PAGE, failed=lambda member, at: "timeout" if member == "m2" and 3 * S < at < 5 * S else "")
    assert point_in_hold(gap, "sum(increase(errors_total[1s]))", "== 0").state == "unknown"
    assert (
        point_in_hold(record_of(NEW_COUNTER_PAGE), "sum(increase(errors_total[1s]))", "== 0", missing="skip").state == "unknown"
    )


SLOW: dict[str, Value] = {
    'took_bucket{le="0.1"}': lambda member, at: 10 * min(at, 3 * S) / S,
    'took_bucket{le="1"}': lambda member, at: 10 * min(at, 3 * S) / S,
    'took_bucket{le="+Inf"}': lambda member, at: 10 * at / S,
}
P99 = "histogram_quantile(0.99, sum by (le) (rate(took_bucket[1s])))"


@pytest.mark.parametrize(
    ("query", "good", "expected"),
    [
        (P99, "<= 2", "unknown"),
        (P99, "<= 1", "bad"),
        (P99, "<= 0.5", "bad"),
        (P99, ">= 0.5", "good"),
        (P99, "between 0 and 5", "unknown"),
        (f"1000 * {P99}", "< 2000", "unknown"),
        (f"1000 * {P99}", "<= 1000", "bad"),
        (f"{P99} < bool 2", "== 1", "unknown"),
        (f"clamp_max({P99}, 1.5)", "<= 2", "good"),
        (f"max_over_time({P99}[1s:200ms])", "<= 2", "unknown"),
        ("max(histogram_quantile(0.99, rate(took_bucket[1s])))", "<= 2", "unknown"),
        ("max(histogram_quantile(0.99, took_bucket))", "<= 2", "unknown"),
        ("max(histogram_quantile(0.1, took_bucket))", "<= 2", "good"),
        (f"{P99} > 2", "", "unknown"),
        (f"{P99} > 1", "", "bad"),
    ],
)
def test_a_quantile_in_the_inf_bucket_is_a_lower_bound(query: str, good: str, expected: str) -> None:
    """The round is decided only if every value above the highest bucket gives the same answer."""
    point = point_in_hold(record_of(SLOW), query, good, alert=not good)
    assert point.state == expected
    assert expected != "unknown" or "+Inf" in point.reason
