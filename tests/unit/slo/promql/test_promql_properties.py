"""Property tests of PromQL evaluation that hold for any data."""

import math
from collections.abc import Callable
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.slo.promql import STALE, EvaluationSettings, NoData, Series, evaluate, make_labels, parse, to_single_number
from tests.support.slo.promql.promql_literal_storage import SECOND, LiteralStorage, eval_promql

CLOSED = EvaluationSettings(range_boundaries="closed")
_values = st.floats(-1e6, 1e6) | st.integers(0, 5).map(float)
_odd = st.sampled_from([math.nan, math.inf, -math.inf, STALE])


@st.composite
def _series(draw: Callable[..., object], name: str = "x", *, values: st.SearchStrategy[float] = _values) -> LiteralStorage:
    """Up to four series ``x{m, z}`` with up to ten samples each."""
    out = []
    for member in draw(st.sets(st.sampled_from("abcd"), max_size=4)):
        times = sorted(draw(st.sets(st.integers(0, 120), max_size=10)))
        points = draw(st.lists(values, min_size=len(times), max_size=len(times)))
        labels = make_labels(name, {"m": member, "z": "left" if member in "ab" else "right"})
        out.append(Series(labels, tuple(time * SECOND for time in times), tuple(points)))
    return LiteralStorage(tuple(out))


_instants = st.integers(-10, 500)


@settings(deadline=None)
@given(start=st.integers(0, 100), slope=st.integers(0, 50), every=st.integers(1, 15), at=st.integers(200, 230))
def test_the_rate_of_a_straight_counter_is_its_slope(start: int, slope: int, every: int, at: int) -> None:
    """Extrapolation neither adds to nor takes from a counter that rises evenly and is far from zero."""
    times = range(0, 300, every)
    data = LiteralStorage(
        (Series(make_labels("x", {}), tuple(t * SECOND for t in times), tuple(1e6 + start + slope * t for t in times)),)
    )
    for chosen in (EvaluationSettings(), CLOSED):
        assert eval_promql("rate(x[2m])", data, at, chosen) == pytest.approx({"": slope}, abs=1e-6)
        assert eval_promql("increase(x[2m]) / 120", data, at, chosen) == pytest.approx({"": slope}, abs=1e-6)
        assert eval_promql("deriv(x[2m])", data, at, chosen) == pytest.approx({"": slope}, abs=1e-6)


@settings(deadline=None)
@given(_series(values=_values | _odd), _instants)
def test_a_sum_is_the_sum_of_its_parts(data: LiteralStorage, at: int) -> None:
    """``sum``, ``count``, ``min``, ``max`` and ``group`` over a partition combine to the value for the whole."""
    for op in ("sum", "count"):
        whole, parts = eval_promql(f"{op}(x)", data, at), eval_promql(f"sum({op} by (z) (x))", data, at)
        assert parts == pytest.approx(whole, rel=1e-9, abs=1e-6, nan_ok=True)
    for op in ("min", "max", "group"):
        whole, parts = eval_promql(f"{op}(x)", data, at), eval_promql(f"{op}({op} by (z) (x))", data, at)
        assert parts == pytest.approx(whole, nan_ok=True)


@settings(deadline=None)
@given(_series(values=_values | _odd), _instants)
def test_set_operators_follow_set_algebra(data: LiteralStorage, at: int) -> None:
    """``x unless x`` is empty; ``x and x`` and ``x or x`` are x; filters split x in two."""
    whole = eval_promql("x", data, at)
    assert eval_promql("x unless x", data, at) == {}
    assert eval_promql("x and x", data, at) == pytest.approx(whole, nan_ok=True)
    assert eval_promql("x or x", data, at) == pytest.approx(whole, nan_ok=True)
    assert eval_promql("(x > 2) or (x unless (x > 2))", data, at) == pytest.approx(whole, nan_ok=True)
    assert isinstance(whole, dict)
    above, below = eval_promql("x > 2", data, at), eval_promql("x <= 2", data, at)
    assert isinstance(above, dict)
    assert isinstance(below, dict)
    assert above.keys() | below.keys() == {labels for labels, value in whole.items() if not math.isnan(value)}


@settings(deadline=None)
@given(_series(values=_values | _odd), _instants)
def test_absent_is_the_opposite_of_present(data: LiteralStorage, at: int) -> None:
    """``absent`` and ``absent_over_time`` give 1 exactly if there are no series."""
    assert bool(eval_promql("absent(x)", data, at)) == (eval_promql("x", data, at) == {})
    assert bool(eval_promql("absent_over_time(x[30s])", data, at)) == (eval_promql("count_over_time(x[30s])", data, at) == {})


@settings(deadline=None)
@given(_series(), _instants)
def test_a_marker_removes_a_series_until_its_next_sample(data: LiteralStorage, at: int) -> None:
    """Nothing is seen at or after a staleness marker that ends every series."""
    ended = LiteralStorage(tuple(Series(one.labels, (*one.times, 130 * SECOND), (*one.values, STALE)) for one in data.series))
    expected = {} if at >= 130 else eval_promql("x", data, at)
    assert eval_promql("x", ended, at) == expected


@settings(deadline=None)
@given(st.lists(_values | st.just(math.nan), min_size=1, max_size=20))
def test_changes_and_resets_are_counted(values: list[float]) -> None:
    """``changes`` and ``resets`` agree with a direct count over adjacent samples."""
    data = LiteralStorage((Series(make_labels("x", {}), tuple(range(1, len(values) + 1)), tuple(values)),))
    pairs = list(pairwise(values))
    changes = sum(1 for a, b in pairs if a != b and not (math.isnan(a) and math.isnan(b)))
    assert eval_promql("changes(x[1s])", data, 1) == {"": changes}
    assert eval_promql("resets(x[1s])", data, 1) == {"": sum(1 for a, b in pairs if b < a)}


@settings(deadline=None)
@given(_series(values=_values | _odd), st.floats(0, 1), _instants)
def test_a_quantile_lies_between_the_extremes(data: LiteralStorage, q: float, at: int) -> None:
    """A quantile of finite values lies between their minimum and maximum."""
    found = evaluate(parse(f"quantile({q}, x)"), data, at * SECOND)
    values = [sample.value for sample in evaluate(parse("x"), data, at * SECOND).samples]
    if not values:
        assert isinstance(to_single_number(found), NoData)
    elif all(map(math.isfinite, values)):
        number = to_single_number(found)
        assert isinstance(number, float)
        assert min(values) - 1e-6 <= number <= max(values) + 1e-6


@settings(deadline=None)
@given(_series(values=_values | _odd), _instants)
def test_no_samples_never_become_a_number(data: LiteralStorage, at: int) -> None:
    """Queries over series that do not exist give no data, never a number."""
    for text in (
        "sum(nothing)",
        "count(nothing)",
        "rate(nothing[1m])",
        "max(x) - max(nothing)",
        "histogram_quantile(0.9, nothing)",
        "scalar(nothing)",
        "sum(x) / scalar(nothing)",
        "max_over_time(nothing[1m])",
        "avg_over_time(sum(nothing)[1m:10s])",
        "topk(1, nothing)",
        "count(x > 0 and nothing)",
    ):
        assert isinstance(to_single_number(evaluate(parse(text), data, at * SECOND)), NoData), text


@settings(deadline=None)
@given(_series(values=_values | _odd), _instants, st.integers(0, 60))
def test_an_offset_is_another_instant(data: LiteralStorage, at: int, offset: int) -> None:
    """``x offset d`` at t is x at t - d."""
    shift = f" offset {offset}s" if offset else ""
    assert eval_promql(f"x{shift}", data, at) == pytest.approx(eval_promql("x", data, at - offset), nan_ok=True)
    assert eval_promql(f"sum_over_time(x[40s]{shift})", data, at) == pytest.approx(
        eval_promql("sum_over_time(x[40s])", data, at - offset), nan_ok=True
    )


@settings(deadline=None)
@given(_series(values=_values | _odd), _instants)
def test_a_shifted_time_line_changes_nothing(data: LiteralStorage, at: int) -> None:
    """Shifting all samples and the query time by a day does not change the result."""
    day = 86_400
    moved = LiteralStorage(tuple(Series(s.labels, tuple(t + day * SECOND for t in s.times), s.values) for s in data.series))
    for text in ("x", "rate(x[1m])", "deriv(x[1m])", "stddev_over_time(x[1m])", "max_over_time(sum(x)[1m:10s])"):
        assert eval_promql(text, moved, at + day) == pytest.approx(
            eval_promql(text, data, at), nan_ok=True, rel=1e-9, abs=1e-9
        ), text
