"""PromQL's aggregation operators, which reduce each group of samples to one (or a few, for topk and bottomk)."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Final

from meshkit_chaos.promql.arithmetic import compensated_sum, largest, mean, quantile, smallest, variance
from meshkit_chaos.promql.errors import EvaluationError
from meshkit_chaos.promql.labels import only, replaced, without
from meshkit_chaos.promql.series import Labels
from meshkit_chaos.promql.syntax import Aggregation
from meshkit_chaos.promql.value import Sample

_INT64: Final = 2**63

REDUCE: Final[dict[str, Callable[[list[float]], float]]] = {
    "sum": compensated_sum,
    "min": smallest,
    "max": largest,
    "avg": mean,
    "count": lambda values: float(len(values)),
    "group": lambda values: 1.0 if values else math.nan,
    "stddev": lambda values: math.sqrt(variance(values)),
    "stdvar": variance,
}


def aggregate(node: Aggregation, samples: Iterable[Sample], parameter: float | None) -> list[Sample]:
    """Apply an aggregation operator to samples. Empty input gives an empty result, never a default value."""
    groups: dict[Labels, list[Sample]] = defaultdict(list)
    for sample in samples:
        groups[_group(node, sample.labels)].append(sample)
    if node.op in {"topk", "bottomk"}:
        most = _whole(node.op, parameter)
        return [sample for members in groups.values() for sample in _extreme(node.op, most, members)]
    if node.op == "quantile":
        q = math.nan if parameter is None else parameter
        return [Sample(labels, quantile(q, (one.value for one in members))) for labels, members in groups.items()]
    reduce = REDUCE[node.op]
    return [Sample(labels, reduce([one.value for one in members])) for labels, members in groups.items()]


def count_values(node: Aggregation, samples: Iterable[Sample], name: str) -> list[Sample]:
    """Count the samples that have each value, and put the value into the label ``name``."""
    labels = (*node.labels, name) if node.by else node.labels
    counting = Aggregation("count", node.body, node.by, labels, None)
    return aggregate(counting, (Sample(replaced(one.labels, name, _decimal(one.value)), 1.0) for one in samples), None)


def _decimal(value: float) -> str:
    """Format a number as Prometheus does in labels: the shortest form without an exponent."""
    if math.isfinite(value):
        return format(Decimal(repr(value)).normalize(), "f")
    return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"


def _group(node: Aggregation, labels: Labels) -> Labels:
    """Return the labels that identify a sample's group under the ``by`` or ``without`` clause."""
    if node.by:
        return only(labels, node.labels) if node.labels else ()
    return without(labels, node.labels)


def _whole(op: str, parameter: float | None) -> int:
    """Return the parameter of topk or bottomk as an integer. Raises EvaluationError if it is NaN or out of range."""
    if parameter is None or not -_INT64 <= parameter < _INT64:  # NaN fails both comparisons
        raise EvaluationError(f"{op}() cannot keep {parameter} series; expected an integer")
    return int(parameter)


def _extreme(op: str, most: int, members: list[Sample]) -> list[Sample]:
    """Return the ``k`` largest samples for topk, or smallest for bottomk. NaN ranks last, and labels break ties."""
    direction = -1.0 if op == "topk" else 1.0

    def order(sample: Sample) -> tuple[bool, float, Labels]:
        unknown = math.isnan(sample.value)
        return unknown, 0.0 if unknown else direction * sample.value, sample.labels

    return sorted(members, key=order)[: max(0, most)]
