"""The series and storage types that the evaluator reads, and Prometheus's staleness marker."""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from typing import Final, Protocol

from msgspec import Struct

Labels = tuple[tuple[str, str], ...]
"""Label pairs sorted by label name; the metric's name is the label ``__name__``."""

_STALE_BITS: Final = 0x7FF0000000000002  # Prometheus model/value/value.go: StaleNaN
STALE: Final[float] = struct.unpack("<d", struct.pack("<Q", _STALE_BITS))[0]


def is_stale(value: float) -> bool:
    """Return whether a value is the staleness marker, which is one particular NaN."""
    return value != value and struct.pack("<d", value) == struct.pack("<Q", _STALE_BITS)  # noqa: PLR0124  # NaN test


class SeriesLike(Protocol):
    """A time series, oldest sample first. ``times`` are strictly increasing ns, one for each of the ``values``."""

    @property
    def labels(self) -> Labels:
        """The series' labels, including its metric name."""
        ...

    @property
    def times(self) -> Sequence[int]:
        """The sample timestamps in ns, strictly increasing."""
        ...

    @property
    def values(self) -> Sequence[float]:
        """The sample values, in the order of ``times``."""
        ...


class Storage(Protocol):
    """A store of time series that can be looked up by metric name."""

    def named(self, name: str) -> Sequence[SeriesLike]:
        """Return all series of a metric, or every series if ``name`` is empty."""
        ...


class Series(Struct, frozen=True):
    """An immutable time series: labels, timestamps in ns, and values."""

    labels: Labels
    times: tuple[int, ...]
    values: tuple[float, ...]


def make_labels(name: str, labels: Mapping[str, str]) -> Labels:
    """Return the sorted label set for a metric name and its labels."""
    return tuple(sorted({**labels, "__name__": name}.items()))


def is_rule_metric(name: str) -> bool:
    """Return whether Prometheus reserves a metric name for recording or alerting rules."""
    return ":" in name or name in ("ALERTS", "ALERTS_FOR_STATE")


def label(labels: Labels, name: str) -> str:
    """Return the value of a label, or an empty string if it is absent, as in PromQL."""
    for key, value in labels:
        if key == name:
            return value
    return ""
