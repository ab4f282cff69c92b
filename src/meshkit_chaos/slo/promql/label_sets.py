"""Operations on label sets, and the check that a result has no duplicate label sets."""

from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from meshkit_chaos.slo.promql.errors import EvaluationError
from meshkit_chaos.slo.promql.results import Sample, format_labels
from meshkit_chaos.slo.promql.storage import Labels

_CACHED: Final = 65_536
"""The number of results to keep. Every round repeats the operations of the last one on the same label sets."""


@lru_cache(maxsize=_CACHED)
def drop_metric_name(labels: Labels) -> Labels:
    """Return a series' label set without its metric name (``__name__``)."""
    return tuple(pair for pair in labels if pair[0] != "__name__")


@lru_cache(maxsize=_CACHED)
def keep_labels(labels: Labels, names: tuple[str, ...]) -> Labels:
    return tuple(pair for pair in labels if pair[0] in names)


@lru_cache(maxsize=_CACHED)
def drop_labels(labels: Labels, names: tuple[str, ...]) -> Labels:
    """Return the label set without the named labels and without the metric name."""
    return tuple(pair for pair in labels if pair[0] not in names and pair[0] != "__name__")


def set_label(labels: Labels, name: str, value: str) -> Labels:
    """Return the label set with ``name`` set to ``value``. An empty value removes the label."""
    rest = [pair for pair in labels if pair[0] != name]
    return tuple(sorted([*rest, (name, value)])) if value else tuple(rest)


def require_distinct(samples: Iterable[Sample], operation: str) -> list[Sample]:
    """Return the samples as a list. Raises EvaluationError, naming ``operation``, if two have the same labels."""
    out: list[Sample] = []
    seen: set[Labels] = set()
    for sample in samples:
        if sample.labels in seen:
            raise EvaluationError(
                f"{operation} produces two series with the same labels {format_labels(sample.labels)}; aggregate over the "
                "label that "
                "distinguished them, or select one"
            )
        seen.add(sample.labels)
        out.append(sample)
    return out
