"""Static analysis of a query: its range windows, its lookback, its filters and the size of its result."""

from meshkit_chaos.slo.promql.storage import EvaluationSettings
from meshkit_chaos.slo.promql.syntax_tree import (
    COMPARISONS,
    SET_OPERATORS,
    Aggregation,
    Binary,
    Call,
    Negation,
    Node,
    Query,
    Selector,
    Subquery,
    children,
    kind_of,
    series_argument,
    walk,
)

_DEFAULT_SETTINGS = EvaluationSettings()


def range_windows(query: Query) -> tuple[int, ...]:
    """Return the length in ns of every range and subquery window in the query, outermost first."""
    spans = (node.range_ns for node in walk(query.root) if isinstance(node, Selector | Subquery))
    return tuple(span for span in spans if span is not None)


def max_lookback_ns(query: Query, settings: EvaluationSettings = _DEFAULT_SETTINGS) -> int:
    """Return how far before the evaluation time a query can read samples, including nested ranges and offsets."""
    return max(0, _node_lookback_ns(query.root, settings))


def _node_lookback_ns(node: Node, settings: EvaluationSettings) -> int:
    """Return how far before the evaluation time an expression can read samples."""
    inner = max((_node_lookback_ns(child, settings) for child in children(node)), default=0)
    match node:
        case Selector():
            return node.offset_ns + (settings.lookback_ns if node.range_ns is None else node.range_ns)
        case Subquery():
            return node.offset_ns + node.range_ns + inner
        case _:
            return inner


def blind_time_ns(query: Query, settings: EvaluationSettings) -> int:
    """Return how long a change must last for a query to be certain to see it, because of subquery steps and offsets."""

    def blind(node: Node) -> int | None:
        if isinstance(node, Selector):
            return max(node.offset_ns, 0)
        inner = [time for time in map(blind, children(node)) if time is not None]
        if not inner:
            return None
        if isinstance(node, Subquery):
            return inner[0] + max(node.offset_ns, 0) + (node.step_ns or settings.subquery_step_ns)
        # `a or b` fires for either side, but a comparison with the past sees a change at once.
        return max(inner) if any(isinstance(part, Subquery) for part in walk(node)) or _is_union(node) else min(inner)

    return blind(query.root) or 0


def _is_union(node: Node) -> bool:
    return isinstance(node, Binary) and node.op == "or"


def describe_filtering_comparison(query: Query) -> str | None:
    """Return a warning if the query's outermost comparison lacks ``bool``, and None otherwise.

    Such a query returns nothing when the comparison is false, so a threshold sees only the series that satisfy it.
    """
    node = query.root
    while isinstance(node, Binary) and node.op in {"and", "unless"}:
        node = node.left
    if not isinstance(node, Binary) or node.op not in COMPARISONS or node.returns_bool or kind_of(node) == "scalar":
        return None
    return (
        f"'{node.op}' without bool is a filter: it drops series that do not satisfy it, so the query returns nothing instead "
        f"of a bad value; move the comparison to `good`, or write '{node.op} bool'"
    )


def describe_default_value(query: Query) -> str | None:
    """Return a warning if the query returns a value without any data, as with ``or vector(0)``, and None otherwise.

    Such a query has a value when nothing was measured, so meeting its threshold is no evidence.
    """
    for node in walk(query.root):
        if isinstance(node, Binary) and node.op == "or" and _reads_no_series(node.right):
            return "'or vector(...)' returns a number when nothing was measured, so missing data looks like a measured value"
    if _reads_no_series(query.root):
        return "the query reads no series, so its value does not depend on the system under test"
    return None


def _reads_no_series(node: Node) -> bool:
    """Return whether a PromQL expression contains no series selector, as in ``vector(0)``."""
    return not any(isinstance(inner, Selector) for inner in walk(node))


def returns_at_most_one_series(query: Query) -> bool:
    """Return whether the query's result can never have more than one element, whatever the data."""
    return _is_single_series(query.root)


def _is_single_series(node: Node) -> bool:
    """Return whether an expression can never return more than one series."""
    if kind_of(node) == "scalar" or _possible_labels(node) == frozenset():
        return True
    match node:
        case Negation() | Subquery():
            return _is_single_series(node.body)
        case Aggregation():
            return _is_single_series(node.body)
        case Binary():
            return _is_single_series_binary(node)
        case Call(function="absent" | "absent_over_time" | "vector"):
            return True
        case Call():
            return _is_single_series(series_argument(node))
        case _:
            return False


def _is_single_series_binary(node: Binary) -> bool:
    """Return whether a binary operation can never return more than one series.

    One-to-one matching returns at most as many series as its smaller side, and group_left and filters as many as their left
    side.
    """
    if kind_of(node.left) == "scalar" or node.matching.cardinality == "one-to-many":
        return _is_single_series(node.right)
    if node.op in SET_OPERATORS:
        return node.op != "or" and _is_single_series(node.left)
    if kind_of(node.right) == "scalar" or node.matching.cardinality == "many-to-one":
        return _is_single_series(node.left)
    return _is_single_series(node.left) or _is_single_series(node.right)


def _possible_labels(node: Node) -> frozenset[str] | None:
    """Return the label names that an expression's results can have; None if they are unknown."""
    match node:
        case Aggregation():
            return _possible_aggregation_labels(node)
        case Negation() | Subquery():
            return _possible_labels(node.body)
        case Call(function="vector"):
            return frozenset()
        case Call(function="label_replace" | "label_join"):
            inner = _possible_labels(node.args[0])
            return None if inner is None else inner | _destination_label(node)
        case Call(function="histogram_quantile"):
            inner = _possible_labels(node.args[1])
            return None if inner is None else inner - {"le"}
        case Call() if node.args and node.function not in {"absent", "absent_over_time"}:
            return _possible_labels(series_argument(node))
        case Binary():
            return _possible_binary_labels(node)
        case _:
            return None


def _destination_label(node: Call) -> frozenset[str]:
    """Return the label that a ``label_replace`` or ``label_join`` call writes, as a set."""
    return frozenset(getattr(arg, "value", "") for arg in node.args[1:2])


def _possible_aggregation_labels(node: Aggregation) -> frozenset[str] | None:
    """Return the label names that an aggregation's results can have; None if they are unknown."""
    inner = _possible_labels(node.body)
    if node.op == "count_values":
        return None
    if node.op in {"topk", "bottomk"}:
        return inner
    if node.by:
        return frozenset(node.labels) if inner is None else inner & frozenset(node.labels)
    return None if inner is None else inner - frozenset(node.labels)


def _possible_binary_labels(node: Binary) -> frozenset[str] | None:
    """Return the label names that a binary operation's results can have; None if they are unknown."""
    if node.op == "or":
        left, right = _possible_labels(node.left), _possible_labels(node.right)
        return None if left is None or right is None else left | right
    if kind_of(node.left) == "scalar":
        return _possible_labels(node.right)
    if kind_of(node.right) == "scalar" or node.op in SET_OPERATORS:
        return _possible_labels(node.left)
    many = _possible_labels(node.right if node.matching.cardinality == "one-to-many" else node.left)
    if node.matching.cardinality == "one-to-one" and node.matching.on:
        on = frozenset(node.matching.labels)
        return on if many is None else many & on
    return None if many is None else many | frozenset(node.matching.include)
