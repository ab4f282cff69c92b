"""A parser and evaluator for a subset of PromQL, over recorded samples. Start with ``evaluator``.

A library parses the query, and the evaluator computes it both during a run and afterwards. Anything outside the subset is
rejected when the file is read, because an approximated query would not be evidence. The record has monotonic time and our own
``member`` label; ``target_labels`` translates them during evaluation, so older records have the same meaning.
"""

from meshkit_chaos.slo.promql.errors import EvaluationError, PromQLError, UnsupportedPromQL
from meshkit_chaos.slo.promql.evaluator import Evaluator, evaluate
from meshkit_chaos.slo.promql.parser import parse
from meshkit_chaos.slo.promql.required_metrics import Export, RequiredMetrics
from meshkit_chaos.slo.promql.results import ManySeries, NoData, Sample, Scalar, Vector, format_labels, to_single_number
from meshkit_chaos.slo.promql.shape import (
    describe_default_value,
    describe_filtering_comparison,
    max_lookback_ns,
    range_windows,
    returns_at_most_one_series,
)
from meshkit_chaos.slo.promql.storage import (
    STALE,
    EvaluationSettings,
    Labels,
    Series,
    SeriesLike,
    Storage,
    is_stale,
    label,
    make_labels,
)
from meshkit_chaos.slo.promql.syntax_tree import Matcher, Query, Selector, referenced_names
from meshkit_chaos.slo.promql.value_ranges import explain_never_bad, explain_never_good

__all__ = [
    "STALE",
    "EvaluationError",
    "EvaluationSettings",
    "Evaluator",
    "Export",
    "Labels",
    "ManySeries",
    "Matcher",
    "NoData",
    "PromQLError",
    "Query",
    "RequiredMetrics",
    "Sample",
    "Scalar",
    "Selector",
    "Series",
    "SeriesLike",
    "Storage",
    "UnsupportedPromQL",
    "Vector",
    "describe_default_value",
    "describe_filtering_comparison",
    "evaluate",
    "explain_never_bad",
    "explain_never_good",
    "format_labels",
    "is_stale",
    "label",
    "make_labels",
    "max_lookback_ns",
    "parse",
    "range_windows",
    "referenced_names",
    "returns_at_most_one_series",
    "to_single_number",
]
