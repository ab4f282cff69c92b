"""Detection of the end of series that no member's scrape covers: recording rules and unrelated exporters.

Raw samples have no staleness markers, and a rule may be evaluated less often than the members are scraped. So a series has
ended when the next evaluation of its rule wrote other series without it, or when it has had no sample for much longer than
usual.
"""

from __future__ import annotations

from typing import Final

from meshkit_chaos.promql.series_and_storage_types import Labels, is_rule_metric, label
from meshkit_chaos.run_journal.sample_rows import Header, HeaderCache, Row

_LOOKBACK_NS: Final = 300 * 10**9
_ENDED_AFTER_SPACINGS: Final = 2.5
_Evaluation = tuple[str, str, int]
"""A rule's name, its alert name and the time of the evaluation."""


class RuleSeriesTracker:
    """Tracks which series of Prometheus recording rules and unrelated exporters have not ended yet.

    ``every`` is the scrape interval in ns, which is the shortest spacing that is expected of a series.
    """

    def __init__(self, headers: HeaderCache, *, every: int) -> None:
        self._headers, self._every = headers, every
        self._last: dict[Labels, int] = {}
        self._spacing: dict[Labels, int] = {}
        self._ends: dict[Labels, int] = {}
        self._superseded: set[_Evaluation] = set()
        self._live: tuple[Header, ...] = ()
        self._until = 0

    def take(self, row: Row) -> None:
        """Note that each series in ``row`` had a sample at the row's time. Rows must arrive in time order."""
        for labels in row.header.labels:
            before = self._last.get(labels)
            newest = _LOOKBACK_NS if before is None else max(row.time - before, self._every)
            spacing = min(newest, self._spacing.get(labels, _LOOKBACK_NS))  # the newest spacing may span a gap
            if before is not None and is_rule_metric(label(labels, "__name__")):
                self._superseded.add(_evaluation_key(labels, before))
            self._last[labels], self._spacing[labels] = row.time, newest
            self._ends[labels] = row.time + min(_LOOKBACK_NS, round(_ENDED_AFTER_SPACINGS * spacing))
        self._until = 0

    def live_series(self, now: int) -> tuple[Header, ...]:
        """Return the labels of the series that have not ended at ``now``, as one ``Header``, or nothing if there are none."""
        if now >= self._until:
            self._ends = {
                labels: end
                for labels, end in self._ends.items()
                if end > now and _evaluation_key(labels, self._last[labels]) not in self._superseded
            }
            self._superseded.clear()
            self._live = (self._headers.get_or_create(tuple(self._ends)),) if self._ends else ()
            self._until = min(self._ends.values(), default=now + self._every)
        return self._live


def _evaluation_key(labels: Labels, at: int) -> _Evaluation:
    """Return the key of the rule evaluation that wrote a sample: its metric name, alert name and time."""
    return label(labels, "__name__"), label(labels, "alertname"), at
