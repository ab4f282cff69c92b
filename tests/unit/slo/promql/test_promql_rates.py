"""Tests rate functions and their extrapolation against worked examples."""

import math

import pytest

from meshkit_chaos.slo.promql import STALE, EvaluationSettings
from tests.support.slo.promql.promql_literal_storage import eval_promql, evenly_spaced, make_storage

CLOSED = EvaluationSettings(range_boundaries="closed")


def test_a_window_full_of_samples_is_extrapolated_to_its_ends() -> None:
    """Three increments of 10 seen over 45 s of a minute count as 40."""
    data = make_storage({"x": evenly_spaced(15, [100, 110, 120, 130, 140])})
    assert eval_promql("increase(x[1m])", data, 60) == pytest.approx({"": 40})
    assert eval_promql("rate(x[1m])", data, 60) == pytest.approx({"": 40 / 60})
    assert eval_promql("delta(x[1m])", data, 60) == pytest.approx({"": 40})
    assert eval_promql("increase(x[1m])", data, 60, CLOSED) == pytest.approx({"": 40})
    assert eval_promql("increase(x[1m] offset 5s)", data, 65) == pytest.approx({"": 40})


def test_far_ends_get_half_a_spacing() -> None:
    """Samples at 60, 75 and 90 in (0, 120] cover 30 s, and are extrapolated by 7.5 s on each side."""
    data = make_storage({"x": [(60, 1000), (75, 1010), (90, 1020)]})
    assert eval_promql("increase(x[2m])", data, 120) == pytest.approx({"": 20 * 45 / 30})


def test_a_counter_is_not_extrapolated_below_zero() -> None:
    """A counter that starts at 2 and gains 10 in 15 s was zero 3 s before its first sample."""
    data = make_storage({"x": [(15, 2), (30, 12), (45, 22), (60, 32)]})
    assert eval_promql("increase(x[1m])", data, 60) == pytest.approx({"": 30 * (45 + 3) / 45})
    assert eval_promql("delta(x[1m])", data, 60) == pytest.approx({"": 30 * 60 / 45})
    born = make_storage({"x": [(15, 0), (30, 10), (45, 20), (60, 30)]})
    assert eval_promql("increase(x[1m])", born, 60) == pytest.approx({"": 30})


def test_zero_point_extrapolation_differs_between_versions() -> None:
    """With a distant window start and a zero point 0.5–1.1 spacings away, version 3 adds half a spacing and version 2 adds
    more.
    """
    data = make_storage({"x": [(105, 8), (120, 18)]})  # zero 12 s before the first sample, spacing 15
    assert eval_promql("increase(x[2m])", data, 120) == pytest.approx({"": 10 * (15 + 7.5) / 15})
    assert eval_promql("increase(x[2m])", data, 120, CLOSED) == pytest.approx({"": 10 * (15 + 12) / 15})


def test_counter_resets_are_added_back() -> None:
    """5, 8, 2, 4 is an increase of 3 + 2 + 2, whereas ``delta`` ignores the reset."""
    data = make_storage({"x": [(15, 5), (30, 8), (45, 2), (60, 4)]})
    assert eval_promql("increase(x[1m])", data, 60) == pytest.approx({"": 7 * 60 / 45})
    assert eval_promql("delta(x[1m])", data, 60) == pytest.approx({"": -1 * 60 / 45})
    assert eval_promql("resets(x[1m])", data, 60) == {"": 1}


def test_one_sample_has_no_rate() -> None:
    """With fewer than two samples there is no result, never a zero."""
    data = make_storage({"x": [(55, 5)]})
    for function in ("rate", "increase", "delta", "irate", "idelta", "deriv"):
        assert eval_promql(f"{function}(x[1m])", data, 60) == {}, function
        assert eval_promql(f"{function}(x[1m])", data, 500) == {}, function


def test_instant_rates_use_the_last_two_samples() -> None:
    """``irate`` handles resets, ``idelta`` does not, and neither extrapolates."""
    data = make_storage({"x": [(15, 100), (30, 7), (40, 12)]})
    assert eval_promql("irate(x[1m])", data, 60) == pytest.approx({"": 0.5})
    assert eval_promql("irate(x[1m])", data, 35) == pytest.approx({"": 7 / 15})
    assert eval_promql("idelta(x[1m])", data, 35) == {"": -93}


def test_deriv_is_a_regression() -> None:
    """The slope of 0, 2, 1 at 10 s intervals is 0.05 per second, and that of a constant is zero."""
    data = make_storage(
        {"x": [(10, 0), (20, 2), (30, 1)], "flat": evenly_spaced(10, [7, 7, 7, 7]), "top": evenly_spaced(10, [math.inf] * 4)}
    )
    assert eval_promql("deriv(x[1m])", data, 30) == pytest.approx({"": 0.05})
    assert eval_promql("deriv(flat[1m])", data, 30) == {"": 0}
    assert eval_promql("deriv(top[1m])", data, 30) == pytest.approx({"": math.nan}, nan_ok=True)


def test_staleness_markers_are_no_samples() -> None:
    """A marker between two samples changes no rate."""
    with_marker = make_storage({"x": [(15, 5), (30, STALE), (45, 8)]})
    without = make_storage({"x": [(15, 5), (45, 8)]})
    assert eval_promql("rate(x[1m])", with_marker, 60) == eval_promql("rate(x[1m])", without, 60)


def test_a_wide_window_hides_a_recovery() -> None:
    """With ``rate[5m]``, 20 s of errors stay visible for almost five minutes, which is why lint checks windows."""
    data = make_storage({"bad": evenly_spaced(15, [100, 100, 120, 120] + [120] * 40)})
    assert eval_promql("rate(bad[5m]) > bool 0", data, 310) == {"": 1}
    assert eval_promql("rate(bad[1m]) > bool 0", data, 110) == {"": 0}
