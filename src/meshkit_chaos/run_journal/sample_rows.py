"""Compact value types for samples: the values of many series at one time, as a row under a shared header.

A member returns the same hundreds of series in every scrape. So their label sets are stored once in a ``Header``, and each
scrape is a ``Row`` of numbers. Readers may cache data per header, because headers are compared by identity, which is cheap
however many labels there are.
"""

from __future__ import annotations

from array import array
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import count, groupby
from typing import Final

from msgspec import Struct

from meshkit_chaos.promql.series_and_storage_types import Labels, label


class Header:
    """The column headers of a table of metric samples: the label set of each series, in the order of a row's values.

    ``names`` holds their metric names.
    """

    __slots__ = ("_indices", "labels", "names")

    def __init__(self, labels: tuple[Labels, ...]) -> None:
        self.labels = labels
        self.names = tuple(label(one, "__name__") for one in labels)
        self._indices: dict[str, tuple[int, ...]] = {}

    def indices_of(self, name: str) -> tuple[int, ...]:
        """Return the column indices of the series of a metric."""
        indices = self._indices.get(name)
        if indices is None:
            indices = self._indices[name] = tuple(index for index, one in enumerate(self.names) if one == name)
        return indices


class Row(Struct, frozen=True, gc=False):
    """The values of several time series at one time, in ns. ``header`` holds the labels of those series."""

    time: int
    header: Header
    values: Sequence[float]


def columns_to_rows(header: Header, times: Sequence[int], columns: Collection[Sequence[float]]) -> list[Row]:
    """Transpose series with the same timestamps into rows. Values are copied between arrays, and never boxed."""
    width = len(columns)
    table = array("d", [0]) * (width * len(times))
    for index, column in enumerate(columns):
        table[index::width] = column if isinstance(column, array) else array("d", column)
    return [Row(time, header, table[first : first + width]) for time, first in zip(times, count(0, width))]


class TimedSamples(Struct, frozen=True, gc=False):
    """One member's timestamped samples from one scrape round, as rows in time order.

    No series has two samples at the same time. ``at``: when missing series were seen to be gone. ``present``: the groups of
    series (headers) that still exist, with or without a new sample; None means exactly those with a new sample.
    """

    rows: Sequence[Row]
    at: int
    present: tuple[Header, ...] | None = None

    @classmethod
    def from_samples(cls, samples: Iterable[tuple[Labels, int, float]], *, at: int) -> TimedSamples:
        """Build rows from individual (labels, time, value) samples, given oldest first."""
        rows = []
        for time, group in groupby(samples, key=lambda sample: sample[1]):
            together = tuple(group)
            header = Header(tuple(labels for labels, _, _ in together))
            rows.append(Row(time, header, tuple(value for _, _, value in together)))
        return cls(rows, at)

    @property
    def headers(self) -> list[Header]:
        """The header of each row of samples, which holds the labels of the row's series."""
        return [row.header for row in self.rows]

    @property
    def samples(self) -> Iterator[tuple[Labels, int, float]]:
        """The individual samples, as (labels, time, value)."""
        for row in self.rows:
            for labels, value in zip(row.header.labels, row.values, strict=True):
                yield labels, row.time, value


MAX_CACHED_HEADERS: Final = 4_096
"""The size limit of header caches, so that a system whose series keep changing cannot fill the memory."""


class HeaderCache:
    """A cache that shares one ``Header`` object among all sample rows with the same series. It is cleared when full."""

    def __init__(self) -> None:
        self._known: dict[tuple[Labels, ...], Header] = {}

    def get_or_create(self, labels: tuple[Labels, ...]) -> Header:
        """Return the shared header for these label sets, creating it on first use."""
        header = self._known.get(labels)
        if header is None:
            if len(self._known) >= MAX_CACHED_HEADERS:
                self._known.clear()
            header = self._known[labels] = Header(labels)
        return header
