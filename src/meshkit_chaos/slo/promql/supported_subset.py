"""The supported PromQL functions and aggregations, and alternatives to the unsupported ones."""

from typing import Final

AGGREGATIONS: Final = frozenset(
    {"sum", "min", "max", "avg", "count", "group", "quantile", "stddev", "stdvar", "topk", "bottomk", "count_values"}
)
RANGE_FUNCTIONS: Final = frozenset(
    {"rate", "increase", "irate", "delta", "idelta", "deriv", "resets", "changes", "absent_over_time", "predict_linear"}
    | {f"{name}_over_time" for name in ("avg", "min", "max", "sum", "count", "last", "quantile", "stddev", "stdvar", "present")}
)
MATHS_FUNCTIONS: Final = frozenset({"abs", "ceil", "floor", "sgn", "exp", "ln", "log2", "log10", "sqrt"})
OTHER_FUNCTIONS: Final = frozenset(
    {"round", "clamp", "clamp_min", "clamp_max", "timestamp", "time", "scalar", "vector", "absent"}
    | {"histogram_quantile", "label_join", "label_replace", "sort", "sort_desc"}
)
DATE_FUNCTIONS: Final = frozenset(
    {"minute", "hour", "day_of_week", "day_of_month", "day_of_year", "days_in_month", "month", "year"}
)
FUNCTIONS: Final = RANGE_FUNCTIONS | MATHS_FUNCTIONS | DATE_FUNCTIONS | OTHER_FUNCTIONS

_TRIGONOMETRIC: Final = frozenset(
    {"acos", "acosh", "asin", "asinh", "atan", "atanh", "cos", "cosh", "sin", "sinh", "tan", "tanh", "deg", "rad"}
)
_NATIVE_HISTOGRAM: Final = frozenset(
    {f"histogram_{name}" for name in ("avg", "count", "fraction", "stddev", "stdvar", "sum", "quantiles")}
)
_SORTING: Final = frozenset({"sort_by_label", "sort_by_label_desc"})
_ALTERNATIVES: Final = {
    "holt_winters": "use avg_over_time()",
    "double_exponential_smoothing": "use avg_over_time()",
    "mad_over_time": "use stddev_over_time() or quantile_over_time()",
    "first_over_time": "use an offset",
    "info": "use * on (...) group_left (...) with the info metric",
    "pi": "write the number",
    "step": "an indicator is an instant query; write the duration",
    "start": "an indicator is an instant query; use time()",
    "end": "an indicator is an instant query; use time()",
    "ts_of_first_over_time": "use timestamp()",
    "ts_of_last_over_time": "use timestamp()",
    "ts_of_max_over_time": "use max_over_time()",
    "ts_of_min_over_time": "use min_over_time()",
}


def function_hint(name: str) -> str:
    """Return what to use instead of an unsupported Prometheus function; empty for an unknown name."""
    groups = (
        (_TRIGONOMETRIC, "trigonometric functions are not useful in an indicator"),
        (_NATIVE_HISTOGRAM, "native histograms are not collected; use histogram_quantile() or the _sum and _count series"),
        (_SORTING, "an indicator is a single number, so remove the sorting"),
    )
    return next((hint for names, hint in groups if name in names), _ALTERNATIVES.get(name, ""))


def aggregation_hint() -> str:
    return "use topk() or quantile()"


def operator_hint() -> str:
    return "use + - * / % ^, a comparison, or and/or/unless"
