"""Buffer fetched rows without duplicates, and detect the end of series that no member's scrape covers.

Rows arrive oldest first within each fetch, and fetches overlap. Each row is released once, in time order. Recently released
rows are remembered to distinguish late samples from repeated ones. The cost grows with the fetched rows, not with the buffered
ones.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final

from meshkit_chaos.slo.promql.storage import Labels, is_rule_metric, label
from meshkit_chaos.verdict.journal.samples import Header, HeaderCache, Row

# Detection of the end of series that no member's scrape covers: recording rules and unrelated exporters.
#
# Raw samples have no staleness markers, and a rule may be evaluated less often than the members are scraped. So a series has
# ended when the next evaluation of its rule wrote other series without it, or when it has had no sample for much longer than
# usual.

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


_TIME: Final = attrgetter("time")


class RowBuffer:
    """A time-ordered buffer of one member's samples fetched from a metrics server, which removes duplicates.

    A row holds the samples with one timestamp, in server time. Rows that were taken out are remembered for ``kept`` ns, to
    recognise samples that arrive late.
    """

    __slots__ = ("_headers", "_kept", "_late", "_released", "_waiting")

    def __init__(self, headers: HeaderCache, *, kept: int) -> None:
        self._headers, self._kept = headers, kept
        self._waiting: deque[Row] = deque()
        self._released: deque[Row] = deque()
        self._late: dict[int, Row] = {}

    def put(self, batches: Sequence[Sequence[Row]]) -> None:
        """Merge rows of samples into the buffer, replacing known values. Each batch holds series that were scraped together."""
        first = min(rows[0].time for rows in batches)
        overlap: list[Row] = []
        while self._waiting and self._waiting[-1].time >= first:
            overlap.append(self._waiting.pop())
        if len(batches) == 1 and not overlap:
            self._waiting.extend(batches[0])
            return
        merged: dict[int, Row] = {}
        for rows in (overlap, *batches):
            for row in rows:
                merged[row.time] = self._merge_rows(merged.get(row.time), row)
        self._waiting.extend(merged[time] for time in sorted(merged))

    def put_late(self, rows: Iterable[Row]) -> int:
        """Note rows of samples whose time range has already left the buffer, and return how many samples are new.

        Each late sample is counted once.
        """
        late = 0
        known = {row.time: row for row in self._released} | self._late
        for row in rows:
            existing = known.get(row.time)
            if existing is not None and existing.header is row.header:
                continue
            late += len(set(row.header.labels).difference(existing.header.labels if existing is not None else ()))
            self._late[row.time] = known[row.time] = self._merge_rows(existing, row)
        return late

    def pop_until(self, end: int) -> list[Row]:
        waiting = self._waiting
        rows = []
        while waiting and waiting[0].time < end:
            rows.append(waiting.popleft())
        self._released.extend(rows[bisect_left(rows, end - self._kept, key=_TIME) :])
        while self._released and self._released[0].time < end - self._kept:
            self._released.popleft()
        self._late = {time: row for time, row in self._late.items() if time >= end - self._kept}
        return rows

    def without(self, names: set[str]) -> None:
        kept = (self._without_metrics(row, names) for row in self._waiting)
        self._waiting = deque(row for row in kept if row.values)

    def _without_metrics(self, row: Row, names: set[str]) -> Row:
        indexes = [place for place, name in enumerate(row.header.names) if name not in names]
        header = self._headers.get_or_create(tuple(row.header.labels[place] for place in indexes))
        return Row(row.time, header, tuple(row.values[place] for place in indexes))

    def _merge_rows(self, old: Row | None, new: Row) -> Row:
        """Merge two rows of the same time. For a series in both, the newer value wins."""
        if old is None or old.header is new.header:
            return new
        values = dict(zip(old.header.labels, old.values, strict=True))
        values.update(zip(new.header.labels, new.values, strict=True))
        return Row(new.time, self._headers.get_or_create(tuple(values)), tuple(values.values()))
