"""Detects that a probe exceeded a server's rate limit because it ran more often during an outage."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from meshkit_chaos.slo import CheckResult

_LIMIT_WINDOW_NS: Final = 60 * 10**9
"""How long extra requests may count against a rate limit."""


@dataclass(slots=True)
class RateLimitDetector:
    """Decides whether the responses with status 429 that one probe gets may be caused by its own extra requests."""

    exceeded: bool = False
    _accelerated_at: int | None = None
    _is_usual: bool = False
    """Whether the status occurred at the normal rate. A Vault standby, for example, always responds with it."""

    def note_acceleration(self, now: int) -> None:
        self._accelerated_at = now

    def explain(self, result: CheckResult, now: int) -> str:
        """Return why a result says nothing about the system, or an empty string."""
        if result.ok or self._is_usual or not result.detail.startswith("status 429"):
            return ""
        if self._accelerated_at is None or now - self._accelerated_at > _LIMIT_WINDOW_NS:
            self._is_usual = True
            return ""
        self.exceeded = True
        return "status 429 after the probe ran more often during an outage; add `fixed_rate: true` to the probe"
