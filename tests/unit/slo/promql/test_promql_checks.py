"""Tests the static analysis of queries, and the conversion of results to a single number."""

import math

import pytest

from meshkit_chaos.slo import Band
from meshkit_chaos.slo.promql import (
    EvaluationSettings,
    ManySeries,
    NoData,
    Sample,
    Scalar,
    Vector,
    describe_default_value,
    describe_filtering_comparison,
    evaluate,
    explain_never_bad,
    explain_never_good,
    format_labels,
    max_lookback_ns,
    parse,
    range_windows,
    returns_at_most_one_series,
    to_single_number,
)
from tests.support.slo.promql.promql_literal_storage import SECOND, make_storage


@pytest.mark.parametrize(
    ("query", "band"),
    [
        ("x == 0", "== 0"),
        ("0 == x", "== 0"),
        ("max(x == 0)", "== 0"),
        ("sum(x == 0)", "== 0"),
        ("-(x == 1)", "== -1"),
        ("x == 0 and on (a) y", "== 0"),
        ("x > 5", ">= 5"),
        ("5 < x", "> 5"),
        ("avg(x < 3)", "< 3"),
        ("x != 0", "!= 0"),
        ("absent(x)", "== 1"),
        ("count(x)", ">= 1"),
        ("x == bool 0", "between 0 and 1"),
        ("max_over_time((x > 3)[1m:5s])", "> 3"),
        ("vector(1) == 1", "== 1"),
    ],
)
def test_objectives_that_cannot_fail(query: str, band: str) -> None:
    """A filter that keeps only values within the threshold turns every bad case into an empty result."""
    explanation = explain_never_bad(parse(query), Band.parse(band))
    assert explanation is not None
    assert explanation.startswith("this objective cannot fail: ")


@pytest.mark.parametrize(
    ("query", "band"),
    [
        ("x", "== 0"),
        ("x == bool 0", "== 1"),
        ("x > 5", "> 10"),
        ("x == 0", "== 1"),
        ("count(x)", ">= 3"),
        ("count(up == 1)", ">= 3"),
        ("sum(x > 1)", "> 1"),
        ("x == y", "== 0"),
        ("x < 3", ">= -100"),
    ],
)
def test_objectives_that_can_fail(query: str, band: str) -> None:
    """A sound objective is never reported as unable to fail."""
    assert explain_never_bad(parse(query), Band.parse(band)) is None


def test_objectives_that_cannot_hold() -> None:
    """``absent(x) == 0`` and ``count(x == 0) == 0`` are never good, because their good case is an empty result."""
    assert explain_never_good(parse("absent(x)"), Band.parse("== 0")) is not None
    assert explain_never_good(parse("count(x == 0)"), Band.parse("== 0")) is not None
    assert explain_never_good(parse("x == 1"), Band.parse("== 0")) is not None
    assert explain_never_good(parse("x == bool 0"), Band.parse("== 0")) is None
    assert explain_never_good(parse("x"), Band.parse("== 0")) is None


def test_filters_are_described() -> None:
    """A top-level comparison without ``bool`` is reported.

    One with ``bool``, inside an aggregation or between scalars is not.
    """
    for text in ("x == 0", "x > y", "(x != 1) and y", "x <= 1 unless y"):
        assert "without bool" in (describe_filtering_comparison(parse(text)) or ""), text
    for text in ("x", "x == bool 0", "count(x == 0)", "1 == bool 1", "y and (x == 0)"):
        assert describe_filtering_comparison(parse(text)) is None, text


def test_default_values_are_described() -> None:
    """``or vector(0)`` and queries without any series are reported, because they are no evidence."""
    assert describe_default_value(parse("sum(x) or vector(0)")) is not None
    assert describe_default_value(parse("1 - (sum(x) or on () vector(0))")) is not None
    assert describe_default_value(parse("vector(1)")) is not None
    assert describe_default_value(parse("x or y")) is None
    assert describe_default_value(parse("sum(x) + 1")) is None


@pytest.mark.parametrize(
    "text",
    [
        "sum(x)",
        "count by () (x)",
        "absent(x)",
        "vector(1)",
        "time()",
        "scalar(x)",
        "-max(x)",
        "max(x) / min(y)",
        "max(x) > 3",
        "3 < max(x)",
        "x / on () sum(y)",
        "max_over_time(sum(x)[1m:])",
        "rate(sum(x)[1m:])",
        "histogram_quantile(0.9, sum by (le) (rate(x_bucket[1m])))",
        "label_replace(sum(x), 'a', 'b', '', '')",
        "sum(x) or vector(0)",
        "sum(x) and y",
        "topk(1, sum(x))",
        "clamp(sum(x), 0, 1)",
    ],
)
def test_single_series_queries_are_recognised(text: str) -> None:
    """A query whose shape allows at most one series is recognised as such."""
    assert returns_at_most_one_series(parse(text))


@pytest.mark.parametrize(
    "text",
    [
        "x",
        "sum by (a) (x)",
        "topk(1, x)",
        "x or sum(y)",
        "x and sum(y)",
        "x * on (a) group_left sum by (a) (y)",
        "rate(x[1m])",
        "histogram_quantile(0.9, sum by (le, a) (x))",
        "sum without (a) (x)",
        "absent(x) or sum(y)",
    ],
)
def test_queries_that_may_return_several_series(text: str) -> None:
    """A query that can return several series is never reported as returning at most one."""
    assert not returns_at_most_one_series(parse(text))


def test_range_windows_and_maximum_lookback() -> None:
    """Windows are listed outermost first. The maximum lookback adds up nested windows, offsets and the lookback setting."""
    query = parse("max_over_time(rate(x[1m])[5m:10s] offset 30s) + y")
    assert range_windows(query) == (300 * SECOND, 60 * SECOND)
    assert max_lookback_ns(query) == (30 + 300 + 60) * SECOND
    assert max_lookback_ns(parse("x offset 1m")) == 360 * SECOND
    assert max_lookback_ns(parse("x"), EvaluationSettings(lookback_ns=7)) == 7
    assert max_lookback_ns(parse("time()")) == 0


@pytest.mark.parametrize("number", [math.nan, math.inf, -math.inf])
def test_what_is_not_finite_is_no_data(number: float) -> None:
    """NaN and the infinities never reach a threshold comparison as numbers."""
    for value in (Scalar(number), Vector((Sample((), number),))):
        assert isinstance(to_single_number(value), NoData)


def test_one_finite_value_is_a_number() -> None:
    """A scalar or a single element gives its value."""
    assert to_single_number(Scalar(2.5)) == 2.5
    assert to_single_number(Vector((Sample((("a", "b"),), 0.0),))) == 0.0


def test_an_empty_result_is_no_data() -> None:
    """The reason states that the query returned nothing."""
    assert to_single_number(Vector(())) == NoData("the query returned nothing")


def test_several_series_are_listed_with_a_suggestion(golden) -> None:
    """All label sets are carried, the differing label is named, and an aggregation is suggested."""
    data = make_storage({'x{m="a",z="1"}': [(0, 1)], 'x{m="b",z="1"}': [(0, 1)]})
    found = to_single_number(evaluate(parse("x"), data, 0), text="x")
    assert isinstance(found, ManySeries)
    assert isinstance(found, NoData)
    assert len(found.labels) == 2
    assert found.reason == golden
    assert "max(x)" in found.suggestion
    assert 'x{m="a",z="1"}' in found.reason


def test_label_sets_are_shown_as_promql_writes_them() -> None:
    """Label sets are formatted in PromQL syntax with a metric name, without one, and when empty."""
    assert format_labels((("__name__", "x"), ("a", "b"))) == 'x{a="b"}'
    assert format_labels((("a", "b"),)) == '{a="b"}'
    assert format_labels((("__name__", "x"),)) == "x"
    assert format_labels(()) == "{}"
