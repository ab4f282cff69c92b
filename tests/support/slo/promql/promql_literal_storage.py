"""A PromQL storage built from literal series, such as ``{'x{a="1"}': [(0, 1.0), (15, 2.0)]}``, with times in seconds."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from meshkit_chaos.slo.promql import EvaluationSettings, Series, Vector, evaluate, make_labels, parse

SECOND = 10**9
Points = Sequence[tuple[float, float]]


@dataclass(frozen=True)
class LiteralStorage:
    series: tuple[Series, ...]

    def named(self, name: str) -> Sequence[Series]:
        return tuple(one for one in self.series if not name or dict(one.labels)["__name__"] == name)


def series(text: str, points: Points) -> Series:
    name, _, inner = text.partition("{")
    labels = dict(re.findall(r'(\w+)="([^"]*)"', inner))
    return Series(
        make_labels(name, labels), tuple(round(time * SECOND) for time, _ in points), tuple(float(value) for _, value in points)
    )


def make_storage(data: Mapping[str, Points]) -> LiteralStorage:
    return LiteralStorage(tuple(series(text, points) for text, points in data.items()))


def evenly_spaced(interval: float, values: Sequence[float], *, start: float = 0) -> list[tuple[float, float]]:
    return [(start + index * interval, value) for index, value in enumerate(values)]


def eval_promql(
    text: str, storage: LiteralStorage, at: float, settings: EvaluationSettings | None = None
) -> float | dict[str, float]:
    """Evaluate a query at ``at`` seconds. Return a number for a scalar, or else values keyed by ``[name ]a=1,b=2``."""
    value = evaluate(parse(text), storage, round(at * SECOND), settings or EvaluationSettings())
    if not isinstance(value, Vector):
        return value.value
    out = {}
    for labels, number in value.samples:
        name = dict(labels).get("__name__", "")
        rest = ",".join(f"{key}={found}" for key, found in labels if key != "__name__")
        out[f"{name} {rest}".strip() if name else rest] = number
    assert len(out) == len(value.samples)
    return out
