"""PromQL functions over instant vectors, including the date functions and ``histogram_quantile``."""

import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from meshkit_chaos.slo.promql.floats import divide, maximum, minimum, round_to
from meshkit_chaos.slo.promql.label_regex import Pattern
from meshkit_chaos.slo.promql.label_sets import drop_labels, drop_metric_name, set_label
from meshkit_chaos.slo.promql.results import Sample
from meshkit_chaos.slo.promql.storage import Labels, label
from meshkit_chaos.slo.promql.syntax_tree import Node, Selector

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def _days_in_month(date: datetime) -> int:
    next_month = date.replace(day=28) + timedelta(days=4)
    return (next_month - timedelta(days=next_month.day)).day


_FIELDS: Final[dict[str, Callable[[datetime], int]]] = {
    "minute": lambda date: date.minute,
    "hour": lambda date: date.hour,
    "day_of_week": lambda date: date.isoweekday() % 7,
    "day_of_month": lambda date: date.day,
    "day_of_year": lambda date: date.timetuple().tm_yday,
    "days_in_month": _days_in_month,
    "month": lambda date: date.month,
    "year": lambda date: date.year,
}


def date_field(function: str, seconds: float) -> float:
    """Apply a date function, such as ``hour``, to a Unix time. Return NaN if it is outside the years 1 to 9999."""
    try:
        return float(_FIELDS[function](_EPOCH + timedelta(seconds=int(seconds))))
    except OverflowError, ValueError:
        return math.nan


_BOUND: Final = re.compile(r"[+-]?(?:(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?|inf|infinity)", re.IGNORECASE)
_ROUNDING_TOLERANCE: Final = 1e-12  # relative, between adjacent bucket counts

Buckets = list[tuple[float, float]]
"""Pairs of upper bound and cumulative count, in ascending order of bound."""


def histogram_quantile(q: float, samples: Iterable[Sample], *, above: Callable[[float], float] = float) -> list[Sample]:
    """Return one quantile for each histogram. Samples without a numeric ``le`` label are ignored.

    ``above`` maps the highest finite bound to the result for a quantile in the ``+Inf`` bucket. Prometheus returns the bound.
    """
    found: dict[Labels, Buckets] = defaultdict(list)
    for sample in samples:
        bound = label(sample.labels, "le")
        if _BOUND.fullmatch(bound):
            found[drop_labels(sample.labels, ("le",))].append((float(bound), sample.value))
    return [Sample(labels, bucket_quantile(q, buckets, above=above)) for labels, buckets in found.items()]


def bucket_quantile(q: float, buckets: Buckets, *, above: Callable[[float], float] = float) -> float:
    """Return a histogram's ``q``-quantile by linear interpolation within its bucket. The lowest bucket starts at 0.

    The result is NaN without a ``+Inf`` bucket, without observations, or with fewer than two buckets. A NaN count also gives
    NaN, whereas Prometheus gives the highest bound: unknown counts are no evidence for a quantile.
    """
    if math.isnan(q):
        return math.nan
    if q < 0 or q > 1:
        return -math.inf if q < 0 else math.inf
    merged = _make_monotonic(_merge_equal_bounds(buckets))
    if len(merged) < 2 or merged[-1][0] != math.inf or any(math.isnan(count) for _, count in merged):
        return math.nan
    total = merged[-1][1]
    if total == 0:
        return math.nan
    rank = q * total
    at = next((i for i, (_, count) in enumerate(merged[:-1]) if count >= rank), len(merged) - 1)
    if at == len(merged) - 1:
        return above(merged[-2][0])
    end, count = merged[at]
    if at == 0:
        return end if end <= 0 else end * divide(rank, count)
    start, below = merged[at - 1]
    return start + (end - start) * divide(rank - below, count - below)


def _merge_equal_bounds(buckets: Buckets) -> Buckets:
    """Sort buckets, and merge those whose bounds are the same number (``1`` and ``1.0``)."""
    counts: dict[float, float] = {}
    for bound, count in sorted(buckets, key=lambda bucket: bucket[0]):
        counts[bound] = counts.get(bound, 0.0) + count
    return list(counts.items())


def _make_monotonic(buckets: Buckets) -> Buckets:
    """Raise each bucket count to at least the previous one. Non-atomic scrapes and rounding can make counts fall."""
    out: Buckets = []
    for bound, count in buckets:
        if out and (count < out[-1][1] or _nearly_equal(count, out[-1][1])):
            out.append((bound, out[-1][1]))
        else:
            out.append((bound, count))
    return out


def _nearly_equal(a: float, b: float) -> bool:
    """Return whether two histogram bucket counts differ by no more than floating-point rounding."""
    scale = abs(a) + abs(b)
    return a == b or (math.isfinite(scale) and scale > 0 and abs(a - b) / scale < _ROUNDING_TOLERANCE)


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
