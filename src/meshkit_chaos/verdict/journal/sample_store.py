"""An in-memory store for the samples of a running run, which serves queries and produces blocks for the journal.

The samples are available as growing series (a PromQL ``Storage``), as a block of everything since the last flush, and as
``Samples``. Staleness markers are written as in Prometheus, when a series disappears or its member's scrape fails. Time that
does not advance is rejected. The module uses no clock and no I/O.
"""

from array import array
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from meshkit_chaos.slo.promql.storage import STALE, Labels, Series, label
from meshkit_chaos.verdict.journal.sample_codec import Block
from meshkit_chaos.verdict.journal.samples import MAX_CACHED_HEADERS, Header, HeaderCache, Round, Row, Samples, TimedSamples

Sample = tuple[Labels, float]
MemberSamples = Mapping[str, Sequence[Sample]]
"""The samples of each member in one round. A member without samples may be absent."""


@dataclass(slots=True, eq=False)
class GrowingSeries:
    """A time series that is still being recorded. ``flushed`` is the number of its samples already written to a block.

    Arrays need 16 bytes per sample. Objects would need five times that over a long run.
    """

    labels: Labels
    times: array[int] = field(default_factory=lambda: array("q"))
    values: array[float] = field(default_factory=lambda: array("d"))
    flushed: int = 0
    columns: _RowBuffer | None = None
    """The row buffer that currently appends to this series, if any."""

    def append(self, time: int, value: float, *, columns: _RowBuffer | None = None) -> None:
        """Append a sample, on behalf of the row buffer ``columns`` if given. Raises ValueError if time does not advance."""
        if self.columns is not columns:
            if self.columns is not None:
                self.columns.end()
            self.columns = columns
        if self.times and time <= self.times[-1]:
            raise ValueError(f"{self.labels} has a sample at {self.times[-1]}; one at {time} cannot follow")
        self.values.append(value)  # first, because another thread may look up the value of any time that it sees
        self.times.append(time)

    def since(self, index: int) -> Series:
        """Return an immutable copy of the series from the sample at ``index`` onwards."""
        return Series(self.labels, tuple(self.times[index:]), tuple(self.values[index:]))


class _RowBuffer:
    """Buffers rows of samples for a fixed set of time series, because appending many rows at once is cheaper.

    A row holds one value for each series. ``_newest`` is the time of the last sample of all these series, or None if one was
    appended to in another way. So one comparison shows that time advances for a whole row.
    """

    __slots__ = ("_newest", "_times", "_values", "series")

    def __init__(self, series: tuple[GrowingSeries, ...]) -> None:
        self.series = series
        self._newest: int | None = None
        self._times: array[int] = array("q")
        self._values: array[float] = array("d")

    def append(self, row: Row) -> None:
        """Append one sample to each series. The samples may stay buffered until ``flush``."""
        time, values = row.time, row.values
        if len(values) != len(self.series):
            raise ValueError(f"a row of {len(values)} values stands under a header of {len(self.series)} series")
        if self._newest is not None and time > self._newest:
            self._times.append(time)
            self._values.extend(values)
        else:
            self.end()
            for series, value in zip(self.series, values, strict=True):
                series.append(time, value, columns=self)
        self._newest = time

    def flush(self) -> None:
        if self._times:
            for index, series in enumerate(self.series):
                series.values.extend(self._values[index :: len(self.series)])  # first, as in `GrowingSeries.append`
                series.times.extend(self._times)
            self._times, self._values = array("q"), array("d")

    def end(self) -> None:
        """Flush the rows and forget the newest time, because a series is about to be appended to in another way."""
        self.flush()
        self._newest = None


@dataclass(frozen=True, slots=True)
class RecorderView:
    """The series that a recorder had at one time, which another thread may read. They may also hold later samples."""

    by_name: Mapping[str, tuple[GrowingSeries, ...]]
    rounds: Mapping[str, Sequence[Round]]

    def named(self, name: str) -> Sequence[GrowingSeries]:
        """Return the series of a metric, or all series if ``name`` is empty."""
        return self.by_name.get(name, ())

    def rounds_of(self, source: str) -> Sequence[Round]:
        return self.rounds.get(source, ())


class Recorder:
    """An append-only, in-memory store of a run's metric samples, and of the scrape and probe rounds that took them.

    ``mask`` removes the credentials from the labels of a new series. It must keep different labels different.
    """

    def __init__(self, mask: Callable[[Labels], Labels] = tuple) -> None:
        self._mask = mask
        self._series: dict[Labels, GrowingSeries] = {}
        self._by_name: dict[str, list[GrowingSeries]] = {}
        self._rounds: dict[str, list[Round]] = {}
        self._view: RecorderView | None = None
        self._present: dict[str, dict[str, tuple[Header, ...]]] = {}
        self._headers = HeaderCache()
        self._columns: dict[Header, _RowBuffer] = {}
        self._unflushed: list[Round] = []
        self._touched: dict[GrowingSeries, None] = {}
        self._touched_columns: set[_RowBuffer] = set()
        self._buffered: dict[Header, _RowBuffer] = {}

    def add(self, round_: Round, samples: MemberSamples) -> None:
        """Record one scrape or probe round, and give all its samples the round's scheduled time as their timestamp.

        A member whose scrape failed may only have synthetic samples, such as ``up`` 0.
        """
        tick = round_.tick
        timed = dict.fromkeys(self._present.get(round_.source, ()), TimedSamples((), tick))
        for member, member_samples in samples.items():
            header = self._headers.get_or_create(tuple(labels for labels, _ in member_samples))
            timed[member] = TimedSamples([Row(tick, header, array("d", [value for _, value in member_samples]))], tick)
        self.add_timed(round_, timed)

    def add_timed(self, round_: Round, samples: Mapping[str, TimedSamples]) -> None:
        """Record one scrape round whose samples have their own timestamps, all later than those of the previous round.

        A member that is not listed keeps its series.
        """
        past = self._rounds.setdefault(round_.source, [])
        if past and round_.tick <= past[-1].tick:
            raise ValueError(f"{round_.source!r} had a round at {past[-1].tick}; one at {round_.tick} cannot follow")
        present = self._present.setdefault(round_.source, {})
        for member in sorted(samples):
            batch = samples[member]
            before, now = present.get(member, ()), batch.present
            if now is None:
                now = tuple(batch.headers)
            changed = now != before
            for row in batch.rows:
                columns = self._buffered.get(row.header) or self._open_buffer(row.header)
                columns.append(row)
                changed = changed or row.header not in now
            if changed:
                present[member] = now
                self._mark_stale([*before, *batch.headers], now, batch.at)
        past.append(round_)
        self._unflushed.append(round_)

    def _open_buffer(self, header: Header) -> _RowBuffer:
        """Return the sample buffer for the series that ``header`` lists, and mark them for the next write to disk."""
        columns = self._buffered[header] = self._columns.get(header) or self._create_buffer(header)
        if columns not in self._touched_columns:
            self._touched_columns.add(columns)
            self._touched.update(dict.fromkeys(columns.series))
        return columns

    def _create_buffer(self, header: Header) -> _RowBuffer:
        """Create and cache the sample buffer for the series that ``header`` lists. The cache is cleared when it is full."""
        if len(self._columns) >= MAX_CACHED_HEADERS:
            self._columns.clear()
        columns = self._columns[header] = _RowBuffer(tuple(map(self._get_or_create_series, header.labels)))
        return columns

    def _get_or_create_series(self, labels: Labels) -> GrowingSeries:
        series = self._series.get(labels)
        if series is None:
            series = self._series[labels] = GrowingSeries(self._mask(labels))
            self._by_name.setdefault(label(labels, "__name__"), []).append(series)
            self._view = None
        return series

    def _mark_stale(self, before: Sequence[Header], now: Sequence[Header], at: int) -> None:
        """Append a staleness marker at time ``at`` to each series that is in ``before`` but not in ``now``."""
        present = {labels for header in now for labels in header.labels}
        for labels in dict.fromkeys(labels for header in before for labels in header.labels):
            if labels not in present:
                series = self._get_or_create_series(labels)
                if series.columns is not None:
                    series.columns.flush()
                # Exporters that set their own timestamps may be ahead of the scrape that failed.
                series.append(max([at, *(time + 1 for time in series.times[-1:])]), STALE)
                self._touched[series] = None

    def _flush_buffers(self) -> None:
        for columns in self._buffered.values():
            columns.flush()
        self._buffered.clear()

    def named(self, name: str) -> Sequence[GrowingSeries]:
        """Return the current series of a metric, or all series if ``name`` is empty."""
        return self.view().named(name)

    def view(self) -> RecorderView:
        """Return a view of all samples so far. It is the same until a series is added, so that queries can cache matches."""
        self._flush_buffers()
        if self._view is None:
            by_name = {name: tuple(group) for name, group in self._by_name.items()}
            self._view = RecorderView(by_name | {"": tuple(self._series.values())}, self._rounds)
        return self._view

    def rounds_of(self, source: str) -> Sequence[Round]:
        """Return every sampling round so far of one source (the scrape or a named probe), oldest first."""
        return self._rounds.get(source, ())

    @property
    def sources(self) -> tuple[str, ...]:
        """The names of the sources, such as the scrape and each probe, that have recorded samples."""
        return tuple(self._rounds)

    def take_block(self) -> Block | None:
        """Return all samples recorded since the last call as one block to write to disk, or None if nothing was sampled."""
        if not self._unflushed:
            return None
        self._flush_buffers()
        series = tuple(one.since(one.flushed) for one in self._touched)
        for one in self._touched:
            one.flushed = len(one.times)
        block = Block(rounds=tuple(self._unflushed), series=series)
        self._touched, self._touched_columns, self._unflushed = {}, set(), []
        return block

    def samples(self) -> Samples:
        """Return an immutable snapshot of all samples. Series that were always sampled together share their timestamps."""
        self._flush_buffers()
        shared: dict[bytes, tuple[int, ...]] = {}

        def freeze(growing: GrowingSeries) -> Series:
            """Return an immutable copy of a series, which shares its timestamps with identical ones."""
            key = growing.times.tobytes()
            if key not in shared:
                shared[key] = tuple(growing.times)
            return Series(growing.labels, shared[key], tuple(growing.values))

        return Samples(
            rounds={source: tuple(rounds) for source, rounds in self._rounds.items()},
            series={name: tuple(map(freeze, group)) for name, group in self._by_name.items()},
        )
