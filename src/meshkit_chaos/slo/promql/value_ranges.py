"""Static analysis of the values that a query can return, to detect objectives that can never fail or never pass.

Only the structure of the query counts: a filter (``x == 0`` is 0 or nothing), a comparison with ``bool`` (0 or 1), ``absent``
(1 or nothing) and ``count`` (at least 1 or nothing). An empty result is unknown and never bad, so a query that returns nothing
in its bad case cannot fail.
"""

import math
from typing import Final

from msgspec import Struct

from meshkit_chaos.slo.promql.syntax_tree import (
    COMPARISONS,
    Aggregation,
    Binary,
    Call,
    Negation,
    Node,
    Number,
    Query,
    Subquery,
    kind_of,
)
from meshkit_chaos.slo.threshold import Band

_FLIPPED: Final = {"<": ">", "<=": ">=", ">": "<", ">=": "<=", "==": "==", "!=": "!="}
_SELECTING_AGGREGATIONS: Final = frozenset({"min", "max", "topk", "bottomk"})
_AVERAGING_AGGREGATIONS: Final = frozenset({"avg"})
_SELECTING_RANGE_FUNCTIONS: Final = frozenset({"min_over_time", "max_over_time", "last_over_time"})


class ValueRange(Struct, frozen=True):
    """The values that a PromQL query can return: discrete ``points``, or an interval that may exclude one value (``hole``)."""

    low: float
    high: float
    open_low: bool = False
    open_high: bool = False
    points: frozenset[float] | None = None
    hole: float | None = None

    def sample_values(self, edges: tuple[float, ...]) -> list[float]:
        """Return enough values of this range to test whether a query can meet or violate a threshold.

        They lie at and around the threshold's boundaries (``edges``) and the ends of the range. A discrete range gives all its
        points.
        """
        if self.points is not None:
            return sorted(self.points)
        near = [value for edge in (*edges, self.low, self.high) for value in _values_around(edge)]
        return [value for value in near if self._contains(value)]

    def _contains(self, value: float) -> bool:
        """Return whether a number lies in this interval, and is neither infinite nor the excluded value."""
        if value == self.hole or math.isinf(value):
            return False
        above = value > self.low or (value == self.low and not self.open_low)
        return above and (value < self.high or (value == self.high and not self.open_high))


def explain_never_bad(query: Query, band: Band) -> str | None:
    """Explain why the query's value can never violate the threshold; None if it can."""
    return _explain_unreachable_state(query, band, state="bad", verb="fail")


def explain_never_good(query: Query, band: Band) -> str | None:
    """Explain why the query's value can never meet the threshold; None if it can."""
    return _explain_unreachable_state(query, band, state="good", verb="hold")


def _explain_unreachable_state(query: Query, band: Band, *, state: str, verb: str) -> str | None:
    """Explain why a query's value can never be ``state`` (good or bad) under the threshold ``band``; None if it can.

    ``verb`` says what the objective then cannot do: "fail" or "hold".
    """
    found = _infer_range(query.root)
    if found is None:
        return None
    values, why = found
    edges = (band.value,) if band.upper is None else (band.value, band.upper)
    if any(band.assess(value) == state for value in values.sample_values(edges)):
        return None
    return f"this objective cannot {verb}: {why}, and the threshold is '{band}'"


def _values_around(edge: float) -> tuple[float, ...]:
    """Return a finite boundary value, with test values just below and above it."""
    if math.isinf(edge):
        return ()
    step = max(abs(edge) * 1e-9, 1e-9)
    return edge - 1 - step, edge - step, edge, edge + step, edge + 1 + step


def _infer_range(node: Node) -> tuple[ValueRange, str] | None:
    """Return the values that an expression can have, with an explanation; None if nothing can be inferred."""
    match node:
        case Number():
            return ValueRange(node.value, node.value, points=frozenset({node.value})), f"it is always {node.value:g}"
        case Negation():
            return _negate_range(_infer_range(node.body))
        case Binary(op="and" | "unless"):
            return _infer_range(node.left)
        case Binary():
            return _infer_comparison_range(node)
        case Aggregation():
            return _infer_aggregation_range(node)
        case Call():
            return _infer_call_range(node)
        case _:
            return None


def _infer_call_range(node: Call) -> tuple[ValueRange, str] | None:
    """Return the values that a function call can have, with an explanation; None if nothing can be inferred."""
    if node.function in {"absent", "absent_over_time", "present_over_time"}:
        return ValueRange(1, 1, points=frozenset({1.0})), f"{node.function}() returns 1 or nothing"
    if node.function == "count_over_time":
        return ValueRange(1, math.inf), "count_over_time() returns at least 1, or nothing"
    if node.function in _SELECTING_RANGE_FUNCTIONS and isinstance(node.args[-1], Subquery):
        return _infer_range(node.args[-1].body)
    return None


def _negate_range(inferred: tuple[ValueRange, str] | None) -> tuple[ValueRange, str] | None:
    """Return the possible values of ``-x``, given the possible values of a PromQL expression ``x`` and their explanation."""
    if inferred is None:
        return None
    values, why = inferred
    points = None if values.points is None else frozenset(-point for point in values.points)
    hole = None if values.hole is None else -values.hole
    return ValueRange(-values.high, -values.low, values.open_high, values.open_low, points, hole), why


def _infer_comparison_range(node: Binary) -> tuple[ValueRange, str] | None:
    """Return the values that a comparison can have, with an explanation; None if nothing can be inferred."""
    if node.op not in COMPARISONS:
        return None
    if node.returns_bool or kind_of(node) == "scalar":
        return ValueRange(0, 1, points=frozenset({0.0, 1.0})), f"'{node.op} bool' returns 0 or 1"
    left, right, op = node.left, node.right, node.op
    if isinstance(left, Number):
        left, right, op = right, left, _FLIPPED[op]
    if not isinstance(right, Number) or math.isnan(right.value):
        return None
    return _range_of_filter(
        op, right.value
    ), f"'{op} {right.value:g}' without bool returns only values that satisfy it, or nothing"


def _range_of_filter(op: str, limit: float) -> ValueRange:
    """Return the values that pass the comparison ``value <op> limit``."""
    match op:
        case "==":
            return ValueRange(limit, limit, points=frozenset({limit}))
        case "!=":
            return ValueRange(-math.inf, math.inf, hole=limit)
        case "<" | "<=":
            return ValueRange(-math.inf, limit, open_high=op == "<")
        case _:
            return ValueRange(limit, math.inf, open_low=op == ">")


def _infer_aggregation_range(node: Aggregation) -> tuple[ValueRange, str] | None:
    """Return the values that an aggregation can have, with an explanation; None if nothing can be inferred."""
    if node.op in {"count", "count_values"}:
        return ValueRange(1, math.inf), f"{node.op}() returns at least 1, or nothing if there is nothing to count"
    if node.op == "group":
        return ValueRange(1, 1, points=frozenset({1.0})), "group() returns 1 or nothing"
    found = _infer_range(node.body)
    if node.op in _SELECTING_AGGREGATIONS or found is None:
        return found if node.op in _SELECTING_AGGREGATIONS else None
    values, why = found
    if node.op == "sum" and values.points == frozenset({0.0}):
        return found
    if node.op in _AVERAGING_AGGREGATIONS and values.hole is None:
        if values.points is not None and len(values.points) > 1:
            return ValueRange(min(values.points), max(values.points)), why
        return values, why
    return None
