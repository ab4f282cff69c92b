"""PromQL's binary operators: between scalars, between a vector and a scalar, and between matched vectors.

Ambiguous matching raises an EvaluationError that shows both label sets.
"""

from collections.abc import Callable, Sequence

from meshkit_chaos.slo.promql.errors import EvaluationError
from meshkit_chaos.slo.promql.floats import ARITHMETIC, COMPARE
from meshkit_chaos.slo.promql.label_sets import drop_labels, drop_metric_name, keep_labels, set_label
from meshkit_chaos.slo.promql.results import Sample, format_labels
from meshkit_chaos.slo.promql.storage import Labels, label
from meshkit_chaos.slo.promql.syntax_tree import COMPARISONS, Binary, Matching


def scalar_operation(op: str, left: float, right: float) -> float:
    """Apply an arithmetic or comparison operator to two scalars. A comparison returns 1 or 0."""
    if op in COMPARISONS:
        return 1.0 if COMPARE[op](left, right) else 0.0
    return ARITHMETIC[op](left, right)


def vector_scalar_operation(node: Binary, samples: Sequence[Sample], number: float, *, vector_left: bool) -> list[Sample]:
    """Apply an operator to a vector and a scalar. A filtering comparison keeps the vector's values and names."""
    out: list[Sample] = []
    for labels, value in samples:
        left, right = (value, number) if vector_left else (number, value)
        if node.op not in COMPARISONS:
            out.append(Sample(drop_metric_name(labels), ARITHMETIC[node.op](left, right)))
        elif node.returns_bool:
            out.append(Sample(drop_metric_name(labels), 1.0 if COMPARE[node.op](left, right) else 0.0))
        elif COMPARE[node.op](left, right):
            out.append(Sample(labels, value))
    return out


def match_key_function(matching: Matching) -> Callable[[Labels], Labels]:
    """Return a function that reduces a label set to the labels that ``on`` or ``ignoring`` matches by."""
    if matching.on:
        return lambda labels: keep_labels(labels, matching.labels)
    return lambda labels: drop_labels(labels, matching.labels)


def set_operation(node: Binary, left: Sequence[Sample], right: Sequence[Sample]) -> list[Sample]:
    """Apply the PromQL set operator ``and``, ``or`` or ``unless`` to two instant vectors."""
    signature = match_key_function(node.matching)
    if node.op == "or":
        left_keys = {signature(sample.labels) for sample in left}
        return [*left, *(sample for sample in right if signature(sample.labels) not in left_keys)]
    present = {signature(sample.labels) for sample in right}
    return [sample for sample in left if (signature(sample.labels) in present) == (node.op == "and")]


def vector_operation(node: Binary, left: Sequence[Sample], right: Sequence[Sample]) -> list[Sample]:
    """Apply an arithmetic or comparison operator to the matching samples of two vectors.

    Each sample of the "many" side (the left for one-to-one) is paired with one sample of the other side.
    """
    if not left or not right:
        return []  # Prometheus skips the ambiguity check too
    matching = node.matching
    swapped = matching.cardinality == "one-to-many"
    many_side, one_side = (right, left) if swapped else (left, right)
    signature = match_key_function(matching)
    partners = _index_by_match_key(node, one_side, signature)
    used: dict[Labels, dict[Labels, Labels]] = {}
    out: list[Sample] = []
    for sample in many_side:
        match = signature(sample.labels)
        partner = partners.get(match)
        if partner is None:
            continue
        value = _apply_operator(node, sample.value, partner.value, swapped=swapped)
        if value is None:
            continue
        labels = _result_labels(node, sample.labels, partner.labels)
        _reject_duplicate_match(node, used.setdefault(match, {}), labels, sample.labels)
        out.append(Sample(labels, value))
    return out


def _index_by_match_key(node: Binary, samples: Sequence[Sample], signature: Callable[[Labels], Labels]) -> dict[Labels, Sample]:
    """Index the "one" side of a vector match by its matching labels. Raises EvaluationError for duplicates."""
    partners: dict[Labels, Sample] = {}
    for sample in samples:
        match = signature(sample.labels)
        if match in partners:
            side = "left" if node.matching.cardinality == "one-to-many" else "right"
            raise EvaluationError(
                f"'{node.op}' finds two series on its {side} side that match {format_labels(match)}: "
                f"{format_labels(partners[match].labels)} and {format_labels(sample.labels)}; aggregate that side, or match "
                "on more labels"
            )
        partners[match] = sample
    return partners


def _apply_operator(node: Binary, many_value: float, one_value: float, *, swapped: bool) -> float | None:
    """Apply a PromQL binary operator to the values of two matched series; None if a comparison filters them out.

    ``many_value`` is from the "many" side of the vector match, which is the left operand unless ``swapped``.
    """
    left, right = (one_value, many_value) if swapped else (many_value, one_value)
    if node.op not in COMPARISONS:
        return ARITHMETIC[node.op](left, right)
    holds = COMPARE[node.op](left, right)
    if node.returns_bool:
        return 1.0 if holds else 0.0
    return left if holds else None


def _result_labels(node: Binary, many_labels: Labels, one_labels: Labels) -> Labels:
    matching = node.matching
    labels = many_labels if node.op in COMPARISONS else drop_metric_name(many_labels)
    if matching.cardinality == "one-to-one":
        if matching.on:
            labels = keep_labels(labels, matching.labels)
        else:
            labels = tuple(pair for pair in labels if pair[0] not in matching.labels)
    for name in matching.include:
        labels = set_label(labels, name, label(one_labels, name))
    return drop_metric_name(labels) if node.returns_bool else labels


def _reject_duplicate_match(node: Binary, used: dict[Labels, Labels], result: Labels, source: Labels) -> None:
    """Record a PromQL vector match of the series ``source`` in ``used``, and raise EvaluationError if it is a duplicate.

    One-to-one matching may use each match group once. Many-to-one matching may produce each ``result`` label set once.
    """
    key = () if node.matching.cardinality == "one-to-one" else result
    if key in used:
        advice = (
            "use group_left or group_right to allow several series on one side"
            if node.matching.cardinality == "one-to-one"
            else "the labels of group_left/group_right make them identical"
        )
        raise EvaluationError(
            f"'{node.op}' matches both {format_labels(used[key])} and {format_labels(source)} to one series; {advice}"
        )
    used[key] = source
