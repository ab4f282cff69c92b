"""Parsing, static checking and evaluation of PromQL over recorded samples, without clocks or I/O."""

from meshkit_chaos.promql.errors import EvaluationError, PromQLError, UnsupportedPromQL
from meshkit_chaos.promql.evaluator import Evaluator, evaluate
from meshkit_chaos.promql.parser import parse
from meshkit_chaos.promql.query_results import ManySeries, NoData, Sample, Scalar, Vector, format_labels, to_single_number
from meshkit_chaos.promql.query_shape_analysis import (
    describe_default_value,
    describe_filtering_comparison,
    max_lookback_ns,
    range_windows,
    returns_at_most_one_series,
)
from meshkit_chaos.promql.required_metrics_per_member import Export, RequiredMetrics
from meshkit_chaos.promql.series_and_storage_types import (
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
from meshkit_chaos.promql.syntax_tree import Matcher, Query, Selector, referenced_names
from meshkit_chaos.promql.value_range_analysis import explain_never_bad, explain_never_good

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
