"""Splits invocations and table rows into pages.

A page of invocations holds the newest ones before a timestamp, and every invocation is on exactly one page. A page of rows ends
before it becomes too large for a phone.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.shared.nights import SHARDS_WITHIN

PAGE_BYTES: Final = 225_000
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


def page_span(instants: Sequence[int], before: int | None, *, count: int) -> PageSpan:
    """Return the extent of the page of invocations before a timestamp, or of the newest page if that is None.

    ``timestamps`` are those of all invocations, newest first. ``count`` is the approximate page size.
    """
    start = 0 if before is None else bisect_left(instants, -before + 1, key=lambda at: -at)
    end = _end(instants, start, count)
    above = tuple(_befores(instants, count=count, until=start))
    return PageSpan(
        size=end - start,
        older=instants[end - 1] if end < len(instants) else None,
        newer=above[-1] if above else None,
        later=bool(above),
    )


def page_starts(instants: Sequence[int], *, count: int) -> tuple[int | None, ...]:
    """Return the ``before`` timestamp of each page of invocations, from the newest page (None) to the oldest."""
    return tuple(_befores(instants, count=count, until=len(instants))) or (None,)


def _befores(instants: Sequence[int], *, count: int, until: int) -> Iterator[int | None]:
    """Yield the ``before`` timestamp of each page that starts before the index ``until``. The first is None."""
    start = 0
    while start < until:
        yield instants[start - 1] if start else None
        start = _end(instants, start, count)


def _end(instants: Sequence[int], start: int, count: int) -> int:
    """Return the index at which a page ends: between nightly runs if possible, and never between equal timestamps."""
    end = min(start + count, len(instants))
    for place in range(end, min(start + 2 * count, len(instants))):
        if instants[place - 1] - instants[place] > SHARDS_WITHIN.ns:
            return place
    while 0 < end < len(instants) and instants[end - 1] == instants[end]:
        end += 1
    return end


def row_pages(weights: Sequence[int], *, most: int = PAGE_BYTES) -> tuple[slice, ...]:
    """Split rows into pages by their sizes in bytes, and return a slice for each page.

    There is always at least one page, and no page is empty unless there are no rows.
    """
    found, first, held = [], 0, 0
    for index, weight in enumerate(weights):
        if held and held + weight > most:
            found.append(slice(first, index))
            first, held = index, 0
        held += weight
    return (*found, slice(first, len(weights)))
