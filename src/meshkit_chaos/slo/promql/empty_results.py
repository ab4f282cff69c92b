"""Explanations of empty query results: which matcher, range or join left the query without series.

A comparison that filters out every series is a valid result. Any other empty part of a query means that nothing was measured.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from meshkit_chaos.slo.promql.evaluator import Corrections, Evaluator
from meshkit_chaos.slo.promql.query_text import find_variables
from meshkit_chaos.slo.promql.selection import latest_sample
from meshkit_chaos.slo.promql.storage import Labels, Storage
from meshkit_chaos.slo.promql.syntax_tree import (
    COMPARISONS,
    SET_OPERATORS,
    Binary,
    Call,
    Node,
    Selector,
    children,
    kind_of,
    walk,
)
from meshkit_chaos.slo.promql.target_labels import AS_STORED, LabelView
from meshkit_chaos.slo.quantities import Duration

ABSENCE_TESTS: Final = frozenset({"absent", "absent_over_time"})
JOB_HINT: Final = "set `job` under `metrics` in the environment file"
_MAX_SHOWN_VALUES: Final = 6


def is_filter(node: Node) -> bool:
    """Return whether a PromQL operation, such as a comparison, can return nothing although its series are present."""
    if isinstance(node, Binary):
        return node.op in {"and", "unless"} or (node.op in COMPARISONS and not node.returns_bool)
    return isinstance(node, Call) and node.function in ABSENCE_TESTS


def find_measured_parts(node: Node) -> Iterator[Node]:
    """Yield the largest subexpressions of a PromQL query that are empty only if data is missing, not by filtering.

    The argument of ``absent()`` and the right side of ``unless`` are left out, because the query expects them to be empty.
    """
    if isinstance(node, Call) and node.function in ABSENCE_TESTS:
        return
    operands = (node.left,) if isinstance(node, Binary) and node.op == "unless" else children(node)
    if kind_of(node) == "vector" and all(map(_is_unfiltered, operands)) and not _is_set_operation(node):
        # With `bool`, a comparison returns every pair that it compares.
        yield replace(node, returns_bool=True) if isinstance(node, Binary) and is_filter(node) else node
        yield from filter(_is_scalar_call, walk(node))
        return
    if _is_scalar_call(node) and _is_unfiltered(node):
        yield node
    for child in operands:
        yield from find_measured_parts(child)


def _is_scalar_call(node: Node) -> bool:
    """Return whether a node calls ``scalar()``, which turns missing data into NaN instead of an empty result."""
    return isinstance(node, Call) and node.function == "scalar"


def _is_set_operation(node: Node) -> bool:
    return isinstance(node, Binary) and node.op in SET_OPERATORS


def _is_unfiltered(node: Node) -> bool:
    """Return whether a PromQL expression contains no filtering comparison, ``absent()``, ``and``, ``or`` or ``unless``."""
    return not any(is_filter(inner) or _is_set_operation(inner) for inner in walk(node))


def explain_empty(
    evaluator: Evaluator, node: Node, storage: Storage, at_ns: int, corrections: Corrections | None = None
) -> str:
    """Explain why a PromQL subexpression that should have data returns no series at a time; "" if it returns some.

    ``node`` comes from ``find_measured_parts``. Raises EvaluationError.
    """
    if isinstance(node, Selector):
        return _explain_empty_selector(evaluator, node, storage, at_ns)
    if kind_of(node) == "vector" and evaluator.part(node, storage, at_ns, corrections):
        return ""
    if _is_scalar_call(node) and (count := len(evaluator.part(children(node)[0], storage, at_ns, corrections))) > 1:
        return f"scalar() gets {count} series instead of one"
    inner = (explain_empty(evaluator, child, storage, at_ns, corrections) for child in children(node))
    if (cause := next(filter(None, inner), "")) or kind_of(node) != "vector":
        return cause
    return _explain_empty_operation(node)


def _explain_empty_operation(node: Node) -> str:
    """Explain why a PromQL operation returns no series although its operands have some."""
    if isinstance(node, Binary):
        return f"no series on the left of '{node.op}' has the same labels as a series on the right"
    if isinstance(node, Call) and any(kind_of(arg) == "matrix" for arg in node.args):
        return f"the range of {node.function}() contains too few samples"
    if isinstance(node, Call) and node.function == "histogram_quantile":
        return "histogram_quantile() gets no series with an `le` label"
    return "a part of the query has no value"


def _explain_empty_selector(evaluator: Evaluator, selector: Selector, storage: Storage, at_ns: int) -> str:
    """Explain why a selector has no sample at a time; "" if it has one."""
    settings = evaluator.settings
    if any(
        latest_sample(one, at_ns - selector.offset_ns, settings)
        for _, one in evaluator.selections[selector].matching_series(storage)
    ):
        return ""
    present = [one.labels for one in storage.named(selector.metric) if latest_sample(one, at_ns, settings)]
    if not present:
        return f"there is no series {selector}"
    return (
        explain_failed_matcher(selector, present, evaluator.view)
        or f"{selector} has no sample from {Duration(selector.offset_ns)} ago"
    )


def explain_failed_matcher(selector: Selector, series: Sequence[Labels], view: LabelView = AS_STORED) -> str:
    """Explain which label matcher of a PromQL selector excludes the last of the ``series``; "" if a series matches.

    The explanation lists the values that the label does have.
    """
    for index, matcher in enumerate(selector.matchers):
        remaining = [labels for labels in series if view.accepts(matcher, labels)]
        if series and not remaining:
            subject = str(Selector(selector.metric, selector.matchers[:index]))
            sentence = f"no series{f' of {subject}' if subject else ''} matches {matcher}"
            if variables := find_variables(matcher.value):
                return f"{sentence} ({variables[0]} is an unfilled Grafana variable)"
            values = sorted({value for labels in series for value in view.matchable_values(labels, matcher.name) if value})
            shown = ", ".join(f'"{value}"' for value in values[:_MAX_SHOWN_VALUES]) + (
                ", …" if values[_MAX_SHOWN_VALUES:] else ""
            )
            found = f"{matcher.name} is {shown}" if values else f"there is no label {matcher.name}"
            return f"{sentence} ({found}; {JOB_HINT})" if matcher.name == "job" and view.adds_job else f"{sentence} ({found})"
        series = remaining
    return ""
