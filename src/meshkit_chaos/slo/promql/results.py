"""The result types of a query, where each result came from, and the reduction of a result to one number.

Missing data never raises. It is returned as ``NoData`` with the reason.
"""

import math
from typing import NamedTuple

from msgspec import Struct

from meshkit_chaos.slo.promql.errors import EvaluationError
from meshkit_chaos.slo.promql.storage import Labels
from meshkit_chaos.slo.promql.syntax_tree import Aggregation, Binary, Call, Node, Selector


class Sample(NamedTuple):
    """One element of an instant vector."""

    labels: Labels
    value: float


class Scalar(Struct, frozen=True):
    """A query result that is a single number without labels."""

    value: float


class Vector(Struct, frozen=True):
    """An instant vector: samples with distinct label sets, in no particular order."""

    samples: tuple[Sample, ...]


class NoData(Struct, frozen=True):
    """The reason why a query has no single finite value. It must be treated as unknown, never as good or bad."""

    reason: str


class ManySeries(NoData, frozen=True):
    """A result with several series where one was expected. ``suggestion`` is an aggregation that returns one."""

    labels: tuple[Labels, ...]
    suggestion: str


EMPTY_RESULT = NoData("the query returned nothing")
_MAX_SHOWN_SERIES = 3


def format_labels(labels: Labels) -> str:
    """Format a label set in PromQL notation: ``name{a="b"}``."""
    name = next((value for key, value in labels if key == "__name__"), "")
    inner = ",".join(f'{key}="{value}"' for key, value in labels if key != "__name__")
    return f"{name}{{{inner}}}" if inner or not name else name


def to_single_number(value: Scalar | Vector, *, text: str = "") -> float | NoData:
    """Reduce a result to one finite number, or to ``NoData``. ``text`` is the query, used to suggest an aggregation."""
    if isinstance(value, Scalar):
        return _finite_or_no_data(value.value)
    if not value.samples:
        return EMPTY_RESULT
    if len(value.samples) > 1:
        return _describe_many_series(value, text or "QUERY")
    return _finite_or_no_data(value.samples[0].value)


def _finite_or_no_data(number: float) -> float | NoData:
    """Return a query's result if it is finite, or else ``NoData`` with the reason: NaN or an infinity."""
    if math.isnan(number):
        return NoData("the query returned NaN")
    if math.isinf(number):
        return NoData(f"the query returned {'+Inf' if number > 0 else '-Inf'}")
    return number


def _describe_many_series(vector: Vector, query: str) -> ManySeries:
    """Build the ``ManySeries`` result for a vector with several series, with a suggestion to aggregate them."""
    found = tuple(sorted(sample.labels for sample in vector.samples))
    differing = sorted(_differing_labels(found))
    shown = ", ".join(format_labels(labels) for labels in found[:_MAX_SHOWN_SERIES]) + (
        ", …" if len(found) > _MAX_SHOWN_SERIES else ""
    )
    by = f" that differ in {', '.join(differing)}" if differing else ""
    suggestion = f"max({query}) or sum({query})"
    if "__name__" not in differing and differing:
        example = next((value for key, value in found[0] if key == differing[0]), "")
        suggestion += f', or select one with {differing[0]}="{example}"'
    reason = f"the query returned {len(found)} series{by}, expected one: {shown}; aggregate them, for example with {suggestion}"
    return ManySeries(reason, found, suggestion)


def _differing_labels(label_sets: tuple[Labels, ...]) -> set[str]:
    common = set(label_sets[0])
    for labels in label_sets[1:]:
        common &= set(labels)
    return {key for labels in label_sets for key, value in labels if (key, value) not in common}


# Tracking of which series and subexpression produced each result, for collision checks and error messages.
#
# A result that two series would share raises an EvaluationError that shows both.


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
