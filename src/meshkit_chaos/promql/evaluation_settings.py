"""The PromQL evaluation settings in which Prometheus servers differ."""

from __future__ import annotations

from typing import Literal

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
