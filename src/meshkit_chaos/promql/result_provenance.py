"""Tracking of which series and subexpression produced each result, for collision checks and error messages.

A result that two series would share raises an EvaluationError that shows both.
"""

from __future__ import annotations

from meshkit_chaos.promql.errors import EvaluationError
from meshkit_chaos.promql.query_results import format_labels
from meshkit_chaos.promql.series_and_storage_types import Labels
from meshkit_chaos.promql.syntax_tree import Aggregation, Binary, Call, Node, Selector


class ResultOrigins:
    """A record of which input series produced each result of a PromQL expression, to detect duplicate results.

    It spans all subquery steps at which the expression is evaluated. Entries are keyed by node identity, because the same text
    elsewhere in the query has its own steps.
    """

    def __init__(self) -> None:
        self._known: dict[int, dict[Labels, Labels]] = {}

    def reject_collision(self, node: Node, result: Labels, source: Labels, operation: str) -> None:
        """Record that the series ``source`` gave a PromQL expression's result the label set ``result``.

        Raises EvaluationError if a different series has already produced those labels, at this or an earlier subquery step.
        """
        before = self._known.setdefault(id(node), {}).setdefault(result, source)
        if before != source:
            raise EvaluationError(
                f"{operation} produces two series with the same labels {format_labels(result)}: {format_labels(before)} and "
                f"{format_labels(source)}; "
                "aggregate over the label that distinguished them, or select one"
            )


def describe_origin(node: Node) -> str:
    """Return an error message suffix, such as ", from rate()", that names a PromQL operation; empty for a selector."""
    match node:
        case Selector():
            return ""
        case Call():
            return f", from {node.function}()"
        case Aggregation():
            return f", from {node.op}"
        case Binary():
            return f", from '{node.op}'"
        case _:
            return ", in the query"
