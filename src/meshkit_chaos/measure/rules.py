"""Series that no scrape of a member tells the end of: recording rules, and exporters that belong to no member. Pure.

Takes their rows; tells which of them are still there at an instant. Raw samples bear no marker where a series ended, and a rule
may be evaluated less often than members are scraped. So a series has ended when the next evaluation of its rule wrote other
series without it, or else when it has been silent for much longer than usual.
"""

from __future__ import annotations

from typing import Final

from meshkit_chaos.journal.rows import Header, Headers, Row
from meshkit_chaos.promql.series import Labels, is_rule, label

_LOOKBACK: Final = 300 * 10**9
_ENDED_AFTER: Final = 2.5
_Evaluation = tuple[str, str, int]
"""A rule's name, its alert name and the time of the evaluation."""


class Rules:
    """``every``: the time between two scrapes, in ns: none is missed sooner."""

    def __init__(self, headers: Headers, *, every: int) -> None:
        self._headers, self._every = headers, every
        self._last: dict[Labels, int] = {}
        self._spacing: dict[Labels, int] = {}
        self._ends: dict[Labels, int] = {}
        self._superseded: set[_Evaluation] = set()
        self._there: tuple[Header, ...] = ()
        self._until = 0

    def take(self, row: Row) -> None:
        """Rows come in the order of their instants."""
        for labels in row.header.labels:
            before = self._last.get(labels)
            newest = _LOOKBACK if before is None else max(row.time - before, self._every)
            spacing = min(newest, self._spacing.get(labels, _LOOKBACK))  # the newest one may span a gap
            if before is not None and is_rule(label(labels, "__name__")):
                self._superseded.add(_evaluation(labels, before))
            self._last[labels], self._spacing[labels] = row.time, newest
            self._ends[labels] = row.time + min(_LOOKBACK, round(_ENDED_AFTER * spacing))
        self._until = 0

    def there(self, now: int) -> tuple[Header, ...]:
        """The series that have not ended."""
        if now >= self._until:
            self._ends = {
                labels: end
                for labels, end in self._ends.items()
                if end > now and _evaluation(labels, self._last[labels]) not in self._superseded
            }
            self._superseded.clear()
            self._there = (self._headers.of(tuple(self._ends)),) if self._ends else ()
            self._until = min(self._ends.values(), default=now + self._every)
        return self._there


def _evaluation(labels: Labels, at: int) -> _Evaluation:
    return label(labels, "__name__"), label(labels, "alertname"), at
