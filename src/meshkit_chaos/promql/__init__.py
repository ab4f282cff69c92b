"""Parsing, static checking and evaluation of PromQL over recorded samples, without clocks or I/O."""

from meshkit_chaos.promql.bounds import never_bad, never_good
from meshkit_chaos.promql.checks import fills_missing, filtering_comparison, range_windows, reach_ns, surely_single
from meshkit_chaos.promql.errors import EvaluationError, PromQLError, UnsupportedPromQL
from meshkit_chaos.promql.evaluate import Evaluator, evaluate
from meshkit_chaos.promql.inputs import Export, Inputs
from meshkit_chaos.promql.parse import parse
from meshkit_chaos.promql.series import STALE, Labels, Series, SeriesLike, Storage, is_stale, label, labels_of
from meshkit_chaos.promql.settings import EvaluationSettings
from meshkit_chaos.promql.syntax import Matcher, Query, Selector, names_in
from meshkit_chaos.promql.value import ManySeries, NoData, Sample, Scalar, Vector, show, single

__all__ = [
    "STALE",
    "EvaluationError",
    "EvaluationSettings",
    "Evaluator",
    "Export",
    "Inputs",
    "Labels",
    "ManySeries",
    "Matcher",
    "NoData",
    "PromQLError",
    "Query",
    "Sample",
    "Scalar",
    "Selector",
    "Series",
    "SeriesLike",
    "Storage",
    "UnsupportedPromQL",
    "Vector",
    "evaluate",
    "fills_missing",
    "filtering_comparison",
    "is_stale",
    "label",
    "labels_of",
    "names_in",
    "never_bad",
    "never_good",
    "parse",
    "range_windows",
    "reach_ns",
    "show",
    "single",
    "surely_single",
]
