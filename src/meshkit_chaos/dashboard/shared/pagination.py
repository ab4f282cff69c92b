"""Splits invocations and table rows into pages.

A page of invocations holds the newest ones before a timestamp, and every invocation is on exactly one page. A page of rows ends
before it becomes too large for a phone.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.shared.night_columns import MAX_SHARD_GAP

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
