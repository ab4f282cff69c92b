"""Groups invocations into one column for each nightly run, and splits columns and rows into pages.

The shards of one nightly run share a column, and a nightly run that did not take place is a gap.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.policy.model import Nightly
from meshkit_chaos.gate.policy.nightly import last_due_time, next_overdue_time
from meshkit_chaos.history.model import PastInvocation
from meshkit_chaos.slo import Duration

MAX_SHARD_GAP: Final = Duration.parse("4h")
"""The maximum time between the shards of one nightly run, which have the same subject but different scenarios."""
MAX_GAPS_SHOWN: Final = 3
"""The longest series of missed nightly runs that gets one column each. A longer series becomes a single column."""


class NightColumn(Struct, frozen=True, kw_only=True):
    """A table column for one nightly run, or for nightly runs that were missed.

    ``invocations`` holds the shards, and is empty for a nightly run that was due at ``at`` but did not take place. ``subject``
    identifies the build under test. ``missed`` is the number of consecutive missed nightly runs up to ``at``, or 0 if this one
    ran.
    """

    at: int
    subject: dict[str, str]
    invocations: tuple[str, ...] = ()
    announced: frozenset[str] = frozenset()
    missed: int = 0

    @property
    def missing(self) -> bool:
        """Whether the nightly run did not take place."""
        return not self.invocations


def build_night_columns(
    invocations: Sequence[PastInvocation], *, nightly: Nightly | None = None, now: int
) -> tuple[NightColumn, ...]:
    """Group invocations into one column for each nightly run. Both are sorted newest first.

    Columns for missed nightly runs are added only if there is a schedule (``nightly``).
    """
    columns: list[NightColumn] = []
    for invocation in invocations:
        last = columns[-1] if columns else None
        if last is not None and _is_same_night(last, invocation):
            columns[-1] = NightColumn(
                at=invocation.at,
                subject=invocation.subject,
                invocations=(*last.invocations, invocation.invocation),
                announced=last.announced | frozenset(invocation.announced),
            )
        else:
            columns.append(
                NightColumn(
                    at=invocation.at,
                    subject=invocation.subject,
                    invocations=(invocation.invocation,),
                    announced=frozenset(invocation.announced),
                )
            )
    gaps = _find_missed_nights(invocations, nightly, now=now) if nightly is not None and invocations else ()
    return tuple(sorted((*columns, *gaps), key=lambda night: night.at, reverse=True))


def collapse_gaps(columns: Sequence[NightColumn]) -> tuple[NightColumn, ...]:
    """Merge each long series of missed nightly runs into one column, so that it does not push results out of view."""
    collapsed: list[NightColumn] = []
    for missing, group in groupby(columns, key=lambda night: night.missing):
        row = list(group)
        long = missing and len(row) > MAX_GAPS_SHOWN
        collapsed += [structs.replace(row[0], missed=len(row))] if long else row
    return tuple(collapsed)


def _is_same_night(night: NightColumn, invocation: PastInvocation) -> bool:
    """Return whether an invocation is another shard (parallel CI job) of the nightly run in a table column.

    Shards test the same build, start close together and share no scenario. A scenario that was scheduled twice belongs to two
    nightly runs.
    """
    return (
        night.subject == invocation.subject
        and night.at - invocation.at <= MAX_SHARD_GAP.ns
        and night.announced.isdisjoint(invocation.announced)
    )


def _find_missed_nights(invocations: Sequence[PastInvocation], nightly: Nightly, *, now: int) -> tuple[NightColumn, ...]:
    """Return a column for each scheduled nightly run since the oldest invocation that did not take place.

    A nightly run is missed if nothing ran before the next one was due.
    """
    start_times = [one.at for one in invocations if nightly.counts(one.subject)]
    oldest = invocations[-1].at
    missing: list[NightColumn] = []
    following = next_overdue_time(nightly, now=now)
    until = None if following is None else following - nightly.grace.ns
    cursor = now
    while (due := last_due_time(nightly, now=cursor)) is not None and due > oldest and len(missing) < len(invocations) + 60:
        if not any(due <= at < (until or now + 1) for at in start_times):
            missing.append(NightColumn(at=due, subject=dict(nightly.subject), missed=1))
        until, cursor = due, due + nightly.grace.ns - 1
    return tuple(missing)


# Splits invocations and table rows into pages.
#
# A page of invocations holds the newest ones before a timestamp, and every invocation is on exactly one page. A page of rows
# ends before it becomes too large for a phone.

MAX_PAGE_BYTES: Final = 225_000
"""The maximum size of a page's rows.

The rest of the page takes under 60 kB, and the total should stay below 300 kB.
"""


class PageSpan(Struct, frozen=True, kw_only=True):
    """The extent of one page of invocations, and the timestamps at which its neighbouring pages start.

    ``size`` is the number of invocations. ``older`` is the start of the next older page, or None if there is none. ``later`` is
    true if there is a newer page. ``newer`` is the start of that page, or None if it is the newest page.
    """

    size: int
    older: int | None = None
    newer: int | None = None
    later: bool = False


def find_page_span(timestamps: Sequence[int], before: int | None, *, count: int) -> PageSpan:
    """Return the extent of the page of invocations before a timestamp, or of the newest page if that is None.

    ``timestamps`` are those of all invocations, newest first. ``count`` is the approximate page size.
    """
    start = 0 if before is None else bisect_left(timestamps, -before + 1, key=lambda at: -at)
    end = _find_page_end(timestamps, start, count)
    newer_starts = tuple(iter_page_starts(timestamps, count=count, until=start))
    return PageSpan(
        size=end - start,
        older=timestamps[end - 1] if end < len(timestamps) else None,
        newer=newer_starts[-1] if newer_starts else None,
        later=bool(newer_starts),
    )


def iter_page_starts(timestamps: Sequence[int], *, count: int, until: int) -> Iterator[int | None]:
    """Yield the ``before`` timestamp of each page that starts before the index ``until``. The first is None."""
    start = 0
    while start < min(until, len(timestamps)):
        yield timestamps[start - 1] if start else None
        start = _find_page_end(timestamps, start, count)


def _find_page_end(timestamps: Sequence[int], start: int, count: int) -> int:
    """Return the index at which a page ends: between nightly runs if possible, and never between equal timestamps."""
    end = min(start + count, len(timestamps))
    for index in range(end, min(start + 2 * count, len(timestamps))):
        if timestamps[index - 1] - timestamps[index] > MAX_SHARD_GAP.ns:
            return index
    while 0 < end < len(timestamps) and timestamps[end - 1] == timestamps[end]:
        end += 1
    return end


def paginate_rows(sizes: Sequence[int], *, max_bytes: int = MAX_PAGE_BYTES) -> tuple[slice, ...]:
    """Split rows into pages by their sizes in bytes, and return a slice for each page.

    There is always at least one page, and no page is empty unless there are no rows.
    """
    pages, first, total = [], 0, 0
    for index, size in enumerate(sizes):
        if total and total + size > max_bytes:
            pages.append(slice(first, index))
            first, total = index, 0
        total += size
    return (*pages, slice(first, len(sizes)))
