"""Tests that the shortcuts for counters give the results of a calculation over all samples."""

import math

from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.slo.promql import STALE, EvaluationSettings, Evaluator, make_labels, parse
from meshkit_chaos.slo.promql.range_functions import OUTLINE_FUNCTIONS, OVER_TIME, RATES
from meshkit_chaos.slo.promql.selection import select_window
from meshkit_chaos.verdict.journal.sample_store import GrowingSeries, RecorderView
from tests.support.thoroughness import examples

SECOND = 10**9
VALUES = st.sampled_from([0.0, 0.0, 0.0, 1.0, 2.0, 3.0, 7.5, STALE, math.nan, math.inf])


@settings(max_examples=examples(500))
@given(
    idle=st.lists(st.sampled_from([0.0, 0.0, STALE]), max_size=8),
    later=st.lists(VALUES, max_size=20),
    function=st.sampled_from(sorted(OUTLINE_FUNCTIONS)),
    seconds=st.integers(1, 12),
    closed=st.booleans(),
)
def test_shortcuts_equal_the_full_calculation(idle, later, function, seconds, closed) -> None:
    """One evaluator follows a growing counter with resets, gaps and NaN, and now and then looks back."""
    series = GrowingSeries(make_labels("calls_total", {}))
    storage = RecorderView({"calls_total": (series,)}, {})
    options = EvaluationSettings(range_boundaries="closed" if closed else "left-open")
    evaluator = Evaluator(parse(f"{function}(calls_total[{seconds}s])"), options)
    for index, value in enumerate([*idle, *later]):
        series.append(index * SECOND, value)
        for end in (index * SECOND, *([index // 2 * SECOND] if index % 7 == 6 else [])):
            window = select_window(series, (), end - seconds * SECOND, end, closed=closed)
            full = window and (RATES[function](window, options) if function in RATES else OVER_TIME[function](window.values))
            found = [repr(sample.value) for sample in evaluator.at(storage, end).samples]
            assert found == ([] if full is None else [repr(full)])
