"""``histogram_quantile`` over classic buckets (cumulative counts with an upper bound in ``le``)."""

from __future__ import annotations

import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import Final

from meshkit_chaos.promql.go_float_arithmetic import divide
from meshkit_chaos.promql.label_sets import drop_labels
from meshkit_chaos.promql.query_results import Sample
from meshkit_chaos.promql.series_and_storage_types import Labels, label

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
