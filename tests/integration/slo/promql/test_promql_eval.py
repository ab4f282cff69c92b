"""Tests PromQL evaluation against values worked out from the documented semantics of Prometheus."""

import pytest

from meshkit_chaos.slo.promql import (
    EvaluationError,
    EvaluationSettings,
)
from tests.support.slo.promql.promql_literal_storage import eval_promql, evenly_spaced, make_storage


def test_work_is_bounded(golden) -> None:
    """A query over too many samples is rejected instead of hanging."""
    data = make_storage({"x": evenly_spaced(0.001, [1.0] * 6000)})
    with pytest.raises(EvaluationError) as raised:
        eval_promql("sum_over_time(sum_over_time(x[10s])[10s:1ms])", data, 6)
    assert str(raised.value) == golden
    with pytest.raises(EvaluationError, match="steps"):
        eval_promql("count_over_time(x[1h:])", data, 6, EvaluationSettings(subquery_step_ns=10**6))
