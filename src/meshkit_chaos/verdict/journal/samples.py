"""The immutable types of recorded samples, and the names of the metrics about the test machine.

A member returns the same hundreds of series in every scrape. So their label sets are stored once in a ``Header``, and each
scrape is a ``Row`` of numbers. Readers may cache data per header, because headers are compared by identity, which is cheap
however many labels there are.
"""

from array import array
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count, groupby
from typing import Final

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.slo.promql.storage import Labels, Series, label

# The names of the metrics that a run records about the machine that it runs on.
#
# They are stored as the rounds of an extra source, which readers that do not know it ignore. A record without them has no data
# on its machine.

MACHINE: Final = "(machine)"
"""The name of the source of machine metrics. It is not a valid probe name."""

CPU_SECONDS: Final = "meshkit_chaos_machine_processor_seconds"
"""Cumulative CPU time, by the label ``of``: all processes, the members, ``nobody`` (idle), ``host`` (stolen)."""
PRESSURE_SECONDS: Final = "meshkit_chaos_machine_waited_seconds"
"""Cumulative time in which processes waited ``for`` CPU, memory or disk, from the kernel's ``/proc/pressure``."""
MEMORY_BYTES: Final = "meshkit_chaos_machine_memory_bytes"
"""Current memory use, by the label ``of``: all processes, the members, and ``nobody`` (available)."""
MEMBER_WAIT_SECONDS: Final = "meshkit_chaos_machine_members_waited_seconds"
"""Cumulative time in which a member's threads were runnable but not running, for the member that waited longest."""
UNTHROTTLED: Final = "processor-unthrottled"
"""A second ``for`` value of ``MEMBER_WAIT_SECONDS`` that excludes throttled processes.

It is recorded from the first CPU limit onwards.
"""
DISK_BYTES: Final = "meshkit_chaos_machine_disk_bytes"
"""Cumulative bytes read from and written to disks, by the label ``of``: all processes, and the members."""


# The immutable sample data that the evaluation reads: rounds and series.
#
# A *round* is one tick of one source (``scrape`` or a probe's name), in which all members are queried at once. A sample's time
# is its round's tick. With an external metrics server, each sample has its own time, and the tick is the round's last. As in
# Prometheus, staleness markers show where a series ended or its member's scrape failed.


class OverlappingPod(Struct, frozen=True, kw_only=True):
    """A second pod that runs for a member during its replacement, and the pod's samples in one round.

    An ``outgoing`` pod was the member before. Any other is about to become the member. ``samples`` have the member's labels,
    and are empty if the pod did not respond. ``doubt`` is why the tool could not sample the pod. ``member_pod`` names the pod
    that is the member in this round.
    """

    name: str
    member: str
    member_pod: str
    outgoing: bool
    samples: tuple[tuple[Labels, float], ...] = ()
    doubt: str = ""


class Round(Struct, frozen=True, kw_only=True):
    """One scrape or probe of all members, with its timing and failures. Times are monotonic ns.

    ``tick`` ≤ ``start`` ≤ ``end``: when the round was due, when its first request was sent, and when its last response arrived.
    With an external metrics server, ``start`` ≤ ``tick`` ≤ ``end``: the earliest possible time of its first sample, the
    timestamp of its last sample, and the latest possible time of that sample. ``doubt``: why such a round is unusable.

    ``failed`` maps each member whose scrape gave nothing usable to the cause. A probe is listed there only if a problem in the
    tool made its result unknown. A probe that failed is a sample with the value 0, and ``received`` holds its response.

    ``stalled``: how long the runner was stalled during the round; for a scrape, slow lookups and relays count too. ``took``:
    the response time of the slowest member that answered the built-in scrape.
    """

    source: str
    tick: int
    start: int
    end: int
    failed: dict[str, str] = {}
    doubt: str = ""
    received: dict[str, str] = {}
    stalled: int = 0
    took: int = 0
    overlapping: tuple[OverlappingPod, ...] | UnsetType = UNSET


@dataclass(frozen=True, slots=True)
class Samples:
    """All metric samples of a run: the series by metric name, and the scrape and probe rounds by source, oldest first."""

    rounds: Mapping[str, tuple[Round, ...]] = field(default_factory=dict)
    series: Mapping[str, tuple[Series, ...]] = field(default_factory=dict)

    def rounds_of(self, source: str) -> Sequence[Round]:
        """Return the sampling rounds of one source (the scrape or a named probe), oldest first."""
        return self.rounds.get(source, ())

    def named(self, name: str) -> Sequence[Series]:
        """Return the series of a metric, or all series if ``name`` is empty."""
        if name:
            return self.series.get(name, ())
        return tuple(series for group in self.series.values() for series in group)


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
