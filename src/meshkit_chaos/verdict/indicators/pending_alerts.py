"""The ``for`` and ``keep_firing_for`` clauses of an alert rule, which time each series of its expression separately.

During a run, a pending alert is good, as in Prometheus. In the record, its samples get the state that it ended in.
"""

import math
from collections.abc import Sequence

from msgspec.structs import replace

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.slo import Duration, Indicator
from meshkit_chaos.slo.promql import Labels
from meshkit_chaos.slo.promql.label_sets import drop_metric_name
from meshkit_chaos.verdict.indicators.points import IndicatorPoint


class PendingAlerts:
    """Turns the samples of an alert's expression into those of the alert. Pass it each sample once, oldest first."""

    def __init__(self, indicator: Indicator, *, had_a_past: bool) -> None:
        self._for, self._keep = (indicator.pending_for or Duration(0)).ns, (indicator.keep_firing_for or Duration(0)).ns
        self._seen_since: dict[Labels, int] = {}
        """When each series was first returned, without an unknown sample since."""
        self._possible_since: dict[Labels, float] = {}
        self._unknown_since: float | None = -math.inf if had_a_past else None
        self._firing: dict[Labels, int | None] = {}
        """The series that fire, each with the time since which only ``keep_firing_for`` makes it do so."""

    def advance(self, point: IndicatorPoint) -> IndicatorPoint:
        """Return the alert's state for a sample of its expression."""
        now = point.tick
        if point.state == "unknown":
            self._seen_since = {}
            self._unknown_since = now if self._unknown_since is None else self._unknown_since
            return replace(point, pending_since=self._oldest_pending())
        active = (set(map(drop_metric_name, point.series)) or {()}) if point.state == "bad" else set()
        first = now if self._unknown_since is None else self._unknown_since
        self._seen_since = {series: self._seen_since.get(series, now) for series in active}
        self._possible_since = {series: self._possible_since.get(series, first) for series in active}
        self._unknown_since = None
        cleared = {series: now if since is None else since for series, since in self._firing.items()}
        self._firing = {series: since for series, since in cleared.items() if now - since < self._keep}
        for series, since in self._seen_since.items():
            if series in cleared or now - since >= self._for:
                self._firing[series] = None
        if self._firing:
            began = min((self._seen_since[series] for series in self._firing if series in active), default=None)
            reason = point.reason or "the alert keeps firing (`keep_firing_for`)"
            return replace(point, state="bad", value=float(len(self._firing)), reason=reason, pending_since=began)
        if any(now - since >= self._for for since in self._possible_since.values()):
            reason = "the alert may have been pending for long enough to fire, at a time without samples"
            return replace(point, state="unknown", value=None, reason=reason, pending_since=self._oldest_pending())
        reason = point.reason.replace("the alert fires", "the alert is pending")
        return replace(point, state="good", value=0.0, reason=reason, pending_since=self._oldest_pending())

    def _oldest_pending(self) -> int | None:
        return int(max(min(self._possible_since.values()), 0)) if self._possible_since else None


def settle_pending(points: Sequence[IndicatorPoint], indicator: Indicator) -> tuple[IndicatorPoint, ...]:
    """Give the samples in which an alert was pending the state that followed: bad if it fired, unknown if the run ended.

    Otherwise an objective on one phase would pass although that phase made the alert fire.
    """
    settled, bad_from, unknown_from, why = list(points), math.inf, math.inf, ""
    if points and points[-1].state == "good" and (since := points[-1].pending_since) is not None:
        unknown_from, lasted = since, format_duration(points[-1].tick - since)
        why = f"the run ended after {lasted} of the alert's `for: {indicator.pending_for}`; raise `rollback.within`"
    for index in reversed(range(len(points))):
        point = points[index]
        if point.state == "bad" and point.pending_since is not None:
            bad_from = min(bad_from, point.pending_since)
        elif point.state == "unknown" and point.pending_since is not None and index == len(points) - 1:
            unknown_from, why = point.pending_since, point.reason
        elif point.state == "good" and point.tick >= bad_from:
            settled[index] = replace(point, state="bad", value=1.0, reason=f"{point.reason}, and fired later")
        elif point.state == "good" and point.tick >= unknown_from:
            settled[index] = replace(point, state="unknown", value=None, reason=why)
    return tuple(settled)
