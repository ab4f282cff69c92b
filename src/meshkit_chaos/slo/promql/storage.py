"""The series and storage types that the evaluator reads, and the settings in which Prometheus servers differ."""

import struct
from collections.abc import Mapping, Sequence
from typing import Final, Literal, Protocol

from msgspec import Struct

_NS_PER_SECOND = 10**9


class EvaluationSettings(Struct, frozen=True, kw_only=True):
    """The server settings that affect how a query is evaluated.

    Since Prometheus 3, ranges and the lookback exclude a sample exactly at their start (``range_boundaries`` is ``left-open``).
    Version 2 includes it (``closed``), and extrapolates counters towards zero by an older rule.

    ``subquery_step_ns`` is the step of ``[5m:]``, which is the server's evaluation interval. ``epoch_ns`` is the Unix time of
    time 0 on the storage's clock, which is usually monotonic.
    """

    range_boundaries: Literal["left-open", "closed"] = "left-open"
    lookback_ns: int = 300 * _NS_PER_SECOND
    subquery_step_ns: int = 60 * _NS_PER_SECOND
    epoch_ns: int = 0
    since_ns: int | None = None
    """When sampling began. A subquery has no earlier steps, at which ``absent()`` or ``vector()`` would make up values."""
    frozen_at_ns: int | None = None
    """What ``time()`` returns, if not the time of the evaluation."""

    def __post_init__(self) -> None:
        """Raise ValueError if the lookback or subquery step is not positive, or ``range_boundaries`` is unknown."""
        if self.lookback_ns <= 0 or self.subquery_step_ns <= 0:
            raise ValueError(f"lookback and subquery step must be positive: {self.lookback_ns}, {self.subquery_step_ns}")
        if self.range_boundaries not in {"left-open", "closed"}:
            raise ValueError(f"range_boundaries is {self.range_boundaries!r}; expected 'left-open' or 'closed'")

    @property
    def closed(self) -> bool:
        """Whether ranges include their start time, as in Prometheus 2."""
        return self.range_boundaries == "closed"

    def unix_seconds(self, at_ns: int) -> float:
        """Convert a time on the storage's clock to Unix seconds."""
        return (at_ns + self.epoch_ns) / _NS_PER_SECOND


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
