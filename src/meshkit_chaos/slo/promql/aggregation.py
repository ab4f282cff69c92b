"""PromQL's aggregation operators, which reduce each group of samples to one (or a few, for topk and bottomk)."""

import math
from collections import defaultdict
from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Final

from meshkit_chaos.slo.promql.errors import EvaluationError
from meshkit_chaos.slo.promql.floats import compensated_sum, largest, mean, quantile, smallest, variance
from meshkit_chaos.slo.promql.label_sets import drop_labels, keep_labels, set_label
from meshkit_chaos.slo.promql.results import Sample
from meshkit_chaos.slo.promql.storage import Labels
from meshkit_chaos.slo.promql.syntax_tree import Aggregation

_INT64: Final = 2**63

REDUCERS: Final[dict[str, Callable[[list[float]], float]]] = {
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
        groups[_group_key(node, sample.labels)].append(sample)
    if node.op in {"topk", "bottomk"}:
        k = _validate_k(node.op, parameter)
        return [sample for group in groups.values() for sample in _select_top_k(node.op, k, group)]
    if node.op == "quantile":
        q = math.nan if parameter is None else parameter
        return [Sample(labels, quantile(q, (one.value for one in group))) for labels, group in groups.items()]
    reduce = REDUCERS[node.op]
    return [Sample(labels, reduce([one.value for one in group])) for labels, group in groups.items()]


def count_values(node: Aggregation, samples: Iterable[Sample], name: str) -> list[Sample]:
    """Implement PromQL's ``count_values``: count the samples with each value, which goes into the label ``name``."""
    labels = (*node.labels, name) if node.by else node.labels
    counting = Aggregation("count", node.body, node.by, labels, None)
    return aggregate(
        counting, (Sample(set_label(sample.labels, name, _format_label_number(sample.value)), 1.0) for sample in samples), None
    )


def _format_label_number(value: float) -> str:
    """Format a number as Prometheus does in labels: the shortest form without an exponent."""
    if math.isfinite(value):
        return format(Decimal(repr(value)).normalize(), "f")
    return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"


def _group_key(node: Aggregation, labels: Labels) -> Labels:
    """Return the labels that identify a sample's group under the ``by`` or ``without`` clause."""
    if node.by:
        return keep_labels(labels, node.labels) if node.labels else ()
    return drop_labels(labels, node.labels)


def _validate_k(op: str, parameter: float | None) -> int:
    """Return the parameter of topk or bottomk as an integer. Raises EvaluationError if it is NaN or out of range."""
    if parameter is None or not -_INT64 <= parameter < _INT64:  # NaN fails both comparisons
        raise EvaluationError(f"{op}() cannot keep {parameter} series; expected an integer")
    return int(parameter)


def _select_top_k(op: str, k: int, samples: list[Sample]) -> list[Sample]:
    """Return the ``k`` largest samples for topk, or smallest for bottomk. NaN ranks last, and labels break ties."""
    direction = -1.0 if op == "topk" else 1.0

    def sort_key(sample: Sample) -> tuple[bool, float, Labels]:
        """Return a sample's rank for topk or bottomk: by value with NaN last, and then by labels."""
        unknown = math.isnan(sample.value)
        return unknown, 0.0 if unknown else direction * sample.value, sample.labels

    return sorted(samples, key=sort_key)[: max(0, k)]
