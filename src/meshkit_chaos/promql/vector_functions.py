"""PromQL functions over instant vectors that need more than one formula per sample."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from meshkit_chaos.promql.go_float_arithmetic import maximum, minimum, round_to
from meshkit_chaos.promql.label_regex import Pattern
from meshkit_chaos.promql.label_sets import drop_metric_name, set_label
from meshkit_chaos.promql.query_results import Sample
from meshkit_chaos.promql.series_and_storage_types import Labels, label
from meshkit_chaos.promql.syntax_tree import Node, Selector

_Numbers = Sequence[float]


def _map_values(samples: Sequence[Sample], function: Callable[[float], float]) -> list[Sample]:
    """Apply a function to each sample's value, and drop the metric name."""
    return [Sample(drop_metric_name(labels), function(value)) for labels, value in samples]


def _round(samples: Sequence[Sample], args: _Numbers) -> list[Sample]:
    """Implement PromQL's ``round``: round each value to a multiple of the optional argument."""
    nearest = args[0] if args else 1.0
    return _map_values(samples, lambda value: round_to(value, nearest))


def _clamp(samples: Sequence[Sample], args: _Numbers) -> list[Sample]:
    """Implement PromQL's ``clamp``: limit each value to two bounds. The result is empty if they are reversed."""
    low, high = args
    if high < low:
        return []
    return _map_values(samples, lambda value: maximum(low, minimum(high, value)))


VECTOR_FUNCTIONS: Final[dict[str, Callable[[Sequence[Sample], _Numbers], list[Sample]]]] = {
    "round": _round,
    "sort": lambda samples, _: list(samples),  # no verdict depends on the order of a result
    "sort_desc": lambda samples, _: list(samples),
    "clamp": _clamp,
    "clamp_min": lambda samples, numbers: _map_values(samples, lambda value: maximum(numbers[0], value)),
    "clamp_max": lambda samples, numbers: _map_values(samples, lambda value: minimum(numbers[0], value)),
}


def absent(node: Node, *, present: bool) -> list[Sample]:
    """Implement PromQL's ``absent``: unless ``present``, return the value 1 with the selector's equality labels."""
    return [] if present else [Sample(_equality_labels(node), 1.0)]


def _equality_labels(node: Node) -> Labels:
    """Return the labels that a selector's equality matchers determine, for the result of ``absent``.

    A label with two matchers is omitted, unless its first equality matcher follows a matcher of another kind.
    """
    fixed: dict[str, str] = {}
    once: set[str] = set()
    for matcher in node.matchers if isinstance(node, Selector) else ():
        if matcher.name == "__name__":
            continue
        if matcher.op == "=" and matcher.name not in once:
            fixed[matcher.name] = matcher.value
            once.add(matcher.name)
        else:
            fixed.pop(matcher.name, None)
    return tuple(sorted((name, value) for name, value in fixed.items() if value))


def label_join(samples: Sequence[Sample], target: str, separator: str, *sources: str) -> list[Sample]:
    """Implement PromQL's ``label_join``: set the label ``target`` to the joined values of the source labels."""
    return [
        Sample(set_label(labels, target, separator.join(label(labels, source) for source in sources)), value)
        for labels, value in samples
    ]


def label_replace(samples: Sequence[Sample], target: str, template: str, source: str, pattern: str) -> list[Sample]:
    """Implement PromQL's ``label_replace``: set ``target`` from the template if ``pattern`` matches all of ``source``."""
    compiled = Pattern.compile(pattern)
    out: list[Sample] = []
    for labels, value in samples:
        groups = compiled.groups(label(labels, source))
        filled = labels if groups is None else set_label(labels, target, compiled.expand(template, groups))
        out.append(Sample(filled, value))
    return out
