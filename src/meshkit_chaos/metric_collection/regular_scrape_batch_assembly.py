"""A fast path for periods in which every member was scraped on time, successfully and with the same series.

Nearly all of a long response is like this. No decisions are needed for single scrapes, so the same rounds are built from
columns in less than half the time.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import accumulate, chain
from operator import add, sub
from typing import Final

from msgspec import Struct

from meshkit_chaos.metric_collection.scrape_target_status import ScrapeColumns, ScrapeTargets
from meshkit_chaos.run_journal.sample_rows import Row, Table

MIN_REGULAR_SCRAPES: Final = 8
"""The number of scrapes per member below which the fast path is not worthwhile."""


class RegularScrapes(Struct, frozen=True, kw_only=True):
    """A sequence of punctual, successful scrapes of one member.

    ``times``, ``ends`` and ``befores`` hold each scrape's start, its end and the start of the previous scrape, in server time.
    """

    last: Row
    columns: ScrapeColumns
    times: list[int]
    ends: list[int]
    befores: list[int]
    values: array[float]

    def to_table(self, offset: int) -> Table:
        """Return the samples as a table, with the clock ``offset`` subtracted from their timestamps."""
        return Table(self.last.header, array("q", [time - offset for time in self.times]), self.values)

    def update_target(self, targets: ScrapeTargets) -> None:
        """Update the status of the member's scrape target in ``targets`` as if each of these scrapes had been recorded."""
        self.columns.targets[0].at = self.befores[-1]
        targets.record_scrapes(self.last, self.columns, since=self.last.time)


def as_regular_scrapes(
    rows: Sequence[Row], columns: ScrapeColumns, targets: ScrapeTargets, *, slot_ns: int, until: int
) -> RegularScrapes | None:
    """Return a member's rows of samples in columnar form for bulk processing, if all its scrapes were regular.

    Return None if any scrape up to the time ``until`` was overdue, less than ``slot_ns`` after the previous one, failed or
    changed its series. ``columns`` belongs to the first row, which must report exactly one target.
    """
    ((up, target),) = columns.ups
    times = [row.time for row in rows]
    befores = [target.at, *times[:-1]]
    gaps = set(map(sub, times, befores))
    if (
        min(gaps) < slot_ns
        or max(*gaps, until - times[-1]) > targets.patience - slot_ns
        or len({row.header for row in rows}) > 1
    ):
        return None
    values, width = array("d"), len(rows[0].values)
    for row in rows:
        values.extend(row.values)
    if values[up::width] != array("d", [1]) * len(rows):
        return None
    ends = list(map(add, times, map(targets.lasted, values[columns.tooks[0] :: width]))) if columns.tooks else times
    return RegularScrapes(last=rows[-1], columns=columns, times=times, ends=ends, befores=befores, values=values)


def round_spans(members: Sequence[RegularScrapes], *, begin: int, slot_ns: int) -> Iterator[tuple[int, int, int]]:
    """Group the members' scrapes into rounds by time slots of ``slot_ns``, and yield three times for each round.

    These are the start of the oldest scrape whose values are still in use, the start of the newest scrape, and the end of the
    round's scrapes. The slots are counted from ``begin``.
    """
    times = list(chain.from_iterable(one.times for one in members))
    ends = list(chain.from_iterable(one.ends for one in members))
    befores = list(chain.from_iterable(one.befores for one in members))
    order = sorted(range(len(times)), key=times.__getitem__)
    times, ends, befores = ([column[place] for place in order] for column in (times, ends, befores))
    cuts = [0]
    while cuts[-1] < len(times):
        first = times[cuts[-1]]
        cuts.append(bisect_left(times, first + slot_ns - (first - begin) % slot_ns, cuts[-1]))
    groups = list(map(slice, cuts, cuts[1:]))
    # A scrape is in use if a later round replaces it, or if no round does.
    replaced = [min(befores[group]) for group in reversed(groups[1:])]
    oldest = list(accumulate(replaced, min, initial=min(one.last.time for one in members)))
    return zip(reversed(oldest), [times[cut - 1] for cut in cuts[1:]], [max(ends[group]) for group in groups], strict=True)
