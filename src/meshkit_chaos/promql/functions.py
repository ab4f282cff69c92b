"""PromQL functions over instant vectors that need more than one formula per sample."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from meshkit_chaos.promql.arithmetic import maximum, minimum, round_to
from meshkit_chaos.promql.labels import replaced, without_name
from meshkit_chaos.promql.pattern import Pattern
from meshkit_chaos.promql.series import Labels, label
from meshkit_chaos.promql.syntax import Node, Selector
from meshkit_chaos.promql.value import Sample

_Numbers = Sequence[float]


def _each(samples: Sequence[Sample], change: Callable[[float], float]) -> list[Sample]:
    """Apply a function to each sample's value, and drop the metric name."""
    return [Sample(without_name(labels), change(value)) for labels, value in samples]


def _round(samples: Sequence[Sample], numbers: _Numbers) -> list[Sample]:
    """Implement PromQL's ``round``: round each value to a multiple of the optional argument."""
    nearest = numbers[0] if numbers else 1.0
    return _each(samples, lambda value: round_to(value, nearest))


def _clamp(samples: Sequence[Sample], numbers: _Numbers) -> list[Sample]:
    """Implement PromQL's ``clamp``: limit each value to two bounds. The result is empty if they are reversed."""
    low, high = numbers
    if high < low:
        return []
    return _each(samples, lambda value: maximum(low, minimum(high, value)))


VECTOR_FUNCTIONS: Final[dict[str, Callable[[Sequence[Sample], _Numbers], list[Sample]]]] = {
    "round": _round,
    "sort": lambda samples, _: list(samples),  # no verdict depends on the order of a result
    "sort_desc": lambda samples, _: list(samples),
    "clamp": _clamp,
    "clamp_min": lambda samples, numbers: _each(samples, lambda value: maximum(numbers[0], value)),
    "clamp_max": lambda samples, numbers: _each(samples, lambda value: minimum(numbers[0], value)),
}


def absent(node: Node, *, present: bool) -> list[Sample]:
    """Implement PromQL's ``absent``: unless ``present``, return the value 1 with the selector's equality labels."""
    return [] if present else [Sample(_fixed_labels(node), 1.0)]


def _fixed_labels(node: Node) -> Labels:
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


def label_join(samples: Sequence[Sample], target: str, between: str, *sources: str) -> list[Sample]:
    """Implement PromQL's ``label_join``: set the label ``target`` to the joined values of the source labels."""
    return [
        Sample(replaced(labels, target, between.join(label(labels, source) for source in sources)), value)
        for labels, value in samples
    ]


def label_replace(samples: Sequence[Sample], target: str, template: str, source: str, pattern: str) -> list[Sample]:
    """Implement PromQL's ``label_replace``: set ``target`` from the template if ``pattern`` matches all of ``source``."""
    compiled = Pattern.compile(pattern)
    out: list[Sample] = []
    for labels, value in samples:
        groups = compiled.groups(label(labels, source))
        filled = labels if groups is None else replaced(labels, target, compiled.expand(template, groups))
        out.append(Sample(filled, value))
    return out
