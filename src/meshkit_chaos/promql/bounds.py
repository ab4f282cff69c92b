"""Static analysis of the values that a query can return, to detect objectives that can never fail or never pass.

Only the structure of the query counts: a filter (``x == 0`` is 0 or nothing), a comparison with ``bool`` (0 or 1), ``absent``
(1 or nothing) and ``count`` (at least 1 or nothing). An empty result is unknown and never bad, so a query that returns nothing
in its bad case cannot fail.
"""

from __future__ import annotations

import math
from typing import Final

from msgspec import Struct

from meshkit_chaos.promql.syntax import COMPARISONS, Aggregation, Binary, Call, Negation, Node, Number, Query, Subquery, kind_of
from meshkit_chaos.slo.band import Band

_FLIPPED: Final = {"<": ">", "<=": ">=", ">": "<", ">=": "<=", "==": "==", "!=": "!="}
_CHOOSES: Final = frozenset({"min", "max", "topk", "bottomk"})
_BETWEEN: Final = frozenset({"avg"})
_WITHIN_TIME: Final = frozenset({"min_over_time", "max_over_time", "last_over_time"})


class ValueRange(Struct, frozen=True):
    """The values that a query can return: discrete ``points``, or an open or closed interval minus one ``hole``."""

    low: float
    high: float
    open_low: bool = False
    open_high: bool = False
    points: frozenset[float] | None = None
    hole: float | None = None

    def witnesses(self, edges: tuple[float, ...]) -> list[float]:
        """Return values in the range that cover both sides of each of the ``edges`` that the range crosses."""
        if self.points is not None:
            return sorted(self.points)
        near = [value for edge in (*edges, self.low, self.high) for value in _around(edge)]
        return [value for value in near if self._has(value)]

    def _has(self, value: float) -> bool:
        if value == self.hole or math.isinf(value):
            return False
        above = value > self.low or (value == self.low and not self.open_low)
        return above and (value < self.high or (value == self.high and not self.open_high))


def never_bad(query: Query, band: Band) -> str | None:
    """Explain why the query's value can never violate the threshold; None if it can."""
    return _against(query, band, wanted="bad", cannot="fail")


def never_good(query: Query, band: Band) -> str | None:
    """Explain why the query's value can never meet the threshold; None if it can."""
    return _against(query, band, wanted="good", cannot="hold")


def _against(query: Query, band: Band, *, wanted: str, cannot: str) -> str | None:
    """Explain why the query can never reach ``state`` (good or bad) under the threshold; None if it can."""
    found = _reach(query.root)
    if found is None:
        return None
    reach, why = found
    edges = (band.value,) if band.upper is None else (band.value, band.upper)
    if any(band.assess(value) == wanted for value in reach.witnesses(edges)):
        return None
    return f"this objective cannot {cannot}: {why}, and the threshold is '{band}'"


def _around(edge: float) -> tuple[float, ...]:
    """Return a finite boundary value, with test values just below and above it."""
    if math.isinf(edge):
        return ()
    step = max(abs(edge) * 1e-9, 1e-9)
    return edge - 1 - step, edge - step, edge, edge + step, edge + 1 + step


def _reach(node: Node) -> tuple[ValueRange, str] | None:
    """Return the values that an expression can have, with an explanation; None if nothing can be inferred."""
    match node:
        case Number():
            return ValueRange(node.value, node.value, points=frozenset({node.value})), f"it is always {node.value:g}"
        case Negation():
            return _negated(_reach(node.body))
        case Binary(op="and" | "unless"):
            return _reach(node.left)
        case Binary():
            return _comparison(node)
        case Aggregation():
            return _aggregation(node)
        case Call():
            return _call(node)
        case _:
            return None


def _call(node: Call) -> tuple[ValueRange, str] | None:
    """Return the values that a function call can have, with an explanation; None if nothing can be inferred."""
    if node.function in {"absent", "absent_over_time", "present_over_time"}:
        return ValueRange(1, 1, points=frozenset({1.0})), f"{node.function}() returns 1 or nothing"
    if node.function == "count_over_time":
        return ValueRange(1, math.inf), "count_over_time() returns at least 1, or nothing"
    if node.function in _WITHIN_TIME and isinstance(node.args[-1], Subquery):
        return _reach(node.args[-1].body)
    return None


def _negated(found: tuple[ValueRange, str] | None) -> tuple[ValueRange, str] | None:
    """Return the range of an expression after unary minus, with the same explanation."""
    if found is None:
        return None
    reach, why = found
    points = None if reach.points is None else frozenset(-point for point in reach.points)
    hole = None if reach.hole is None else -reach.hole
    return ValueRange(-reach.high, -reach.low, reach.open_high, reach.open_low, points, hole), why


def _comparison(node: Binary) -> tuple[ValueRange, str] | None:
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
    return _filtered(op, right.value), f"'{op} {right.value:g}' without bool returns only values that satisfy it, or nothing"


def _filtered(op: str, limit: float) -> ValueRange:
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


def _aggregation(node: Aggregation) -> tuple[ValueRange, str] | None:
    """Return the values that an aggregation can have, with an explanation; None if nothing can be inferred."""
    if node.op in {"count", "count_values"}:
        return ValueRange(1, math.inf), f"{node.op}() returns at least 1, or nothing if there is nothing to count"
    if node.op == "group":
        return ValueRange(1, 1, points=frozenset({1.0})), "group() returns 1 or nothing"
    found = _reach(node.body)
    if node.op in _CHOOSES or found is None:
        return found if node.op in _CHOOSES else None
    reach, why = found
    if node.op == "sum" and reach.points == frozenset({0.0}):
        return found
    if node.op in _BETWEEN and reach.hole is None:
        if reach.points is not None and len(reach.points) > 1:
            return ValueRange(min(reach.points), max(reach.points)), why
        return reach, why
    return None
