"""Assembly of rounds from the raw samples that an external server, such as Prometheus, has scraped.

The input is raw series, possibly fetched repeatedly, and the time up to which the server was read. Each scrape is emitted once,
after the configured lag has passed.

A server scrapes each member at a different offset, so a round is created whenever some members have a new scrape. The round
holds the newest values of all members, and starts at the oldest of them. No sample is skipped, however often the server
scrapes, and a change is located between two scrapes of the affected member. Scrapes in the same eighth of an interval share one
round. Samples that arrive too late make the next round unreliable, because the real lag exceeds the configured one.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, groupby, repeat
from operator import attrgetter
from statistics import median
from typing import Final

from msgspec import Struct

from meshkit_chaos.environments.sampling.scrape.scraper import SCRAPE
from meshkit_chaos.environments.sampling.servers.buffers import RowBuffer, RuleSeriesTracker
from meshkit_chaos.environments.sampling.servers.interface import RawSeries
from meshkit_chaos.environments.sampling.servers.targets import (
    NEVER,
    SHARED,
    AttributedSeries,
    ScrapeColumns,
    ScrapeTarget,
    ScrapeTargets,
    SeriesOwnership,
)
from meshkit_chaos.slo.promql.storage import Labels, is_rule_metric
from meshkit_chaos.verdict.journal.samples import Header, HeaderCache, Round, Row, TimedSamples, columns_to_rows

_SLOTS_PER_INTERVAL: Final = 8
_SLOTS_PER_BATCH: Final = 100 * _SLOTS_PER_INTERVAL
"""The number of time slots that are processed together."""
_NO_SAMPLE: Final = "the metrics source has no sample of it in this interval"
_NO_UP_SERIES: Final = "it was not scraped in this interval (there is no `up` series)"
_SCRAPE_FAILED: Final = "its scrape failed (up is not 1)"
_SILENT_INTERVALS: Final = 1.5
"""The number of intervals without any scrape after which an empty round is emitted."""
_STARTUP_INTERVALS: Final = 2
"""The number of intervals to wait for the first scrape of every member."""
_ENDED: Final = attrgetter("ended")
_SLOW_SPACING_FACTOR: Final = 1.5
_MIN_SPACINGS: Final = 4
Rounds = Iterator[tuple[Round, dict[str, TimedSamples]]]


@dataclass(frozen=True, slots=True, kw_only=True)
class ScrapeSchedule:
    """How an external server scrapes the members: its interval (``every``) and ``lag`` in ns, and its labels.

    ``members`` maps values of ``member_label`` to member names. ``selected`` is true if the environment file selects which
    series belong to the system under test. ``past`` is how far before the first round samples are needed, in ns. ``optional``
    names clients and dependencies without metrics, which count only if the server scrapes them anyway.
    """

    every: int
    lag: int
    member_label: str
    members: Mapping[str, str]
    selected: bool = False
    past: int = 0
    optional: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class ClockMap:
    """The conversion from the server's clock to the local one.

    ``offset`` is the server's time minus the local time, and ``error`` is its uncertainty. Both are in ns.
    """

    offset: int
    error: int


class _MemberRow(Struct, frozen=True, gc=False):
    """The samples of one member at one timestamp, with the Prometheus targets whose scrapes they report."""

    member: str
    row: Row
    scrapes: ScrapeColumns


@dataclass(slots=True)
class _ExportedSeries:
    """The series that one member currently exports, by Prometheus scrape target.

    ``pending`` holds the rows of samples received since the member's last scrape, which belong to the next scrape.
    """

    by_target: dict[ScrapeTarget, tuple[Header, ...]] = field(default_factory=dict)
    pending: list[Row] = field(default_factory=list)
    headers: tuple[Header, ...] = ()
    steady_columns: ScrapeColumns | None = None
    """The columns of the last scrape, if it was a single row and nothing has arrived since.

    Another row with the same columns changes nothing.
    """

    def take(self, row: Row, scrapes: ScrapeColumns) -> int:
        """Add a member's samples with one timestamp, and return the oldest timestamp in the scrape that they belong to.

        ``scrapes`` lists the targets whose ``up`` sample is in the row, which completes their scrape.
        """
        if scrapes is self.steady_columns:
            return row.time
        self.pending.append(row)
        first, self.steady_columns = self.pending[0], None
        if scrapes.targets:
            self.complete_scrape(scrapes.targets)
            self.steady_columns = scrapes if first is row else None
        elif row.header not in self.headers:
            self.headers += (row.header,)
        return first.time

    def complete_scrape(self, targets: Iterable[ScrapeTarget]) -> None:
        """Finish a scrape of these targets: the samples received since the last one now define the series they export."""
        headers = tuple(dict.fromkeys(row.header for row in self.pending))
        self.by_target.update(dict.fromkeys(targets, headers))
        self.headers = tuple(dict.fromkeys(chain.from_iterable(self.by_target.values())))
        self.pending = []

    def forget_replaced(self, now: int) -> None:
        """Drop the series of a target that is no longer scraped while another of its job is (a pod's old address)."""
        jobs = {target.job for target in self.by_target if now <= target.until}
        kept = {target: own for target, own in self.by_target.items() if now <= target.until or target.job not in jobs}
        if len(kept) < len(self.by_target):
            self.by_target, self.headers = kept, tuple(dict.fromkeys(chain.from_iterable(kept.values())))


def _just_before(tick: int) -> int:
    """Return the time one ns before ``tick``, at which series that are missing from a scrape round are marked stale.

    A sample at the tick itself may belong to the next round.
    """
    return tick - 1


def _scraped_member(series: AttributedSeries) -> str:
    """Return the member whose scrapes show that a series still exists, or ``SHARED`` (none) for a recording rule."""
    return SHARED if is_rule_metric(series.name) else series.member


class RoundAssembler:
    """Groups the raw samples fetched from Prometheus into rounds, each with the newest values of all members.

    A round is created whenever some members have a new scrape. Only scrapes at or after ``begin``, in server time, are used.
    """

    def __init__(self, schedule: ScrapeSchedule, *, begin: int) -> None:
        self._schedule = schedule
        self._begin = self._emitted_until = self._newest = begin
        self._answered = begin  # a slow scrape can be newer than later ones
        self._headers = HeaderCache()
        members = tuple(schedule.members.values())
        self._buffers = {member: RowBuffer(self._headers, kept=schedule.every) for member in (*members, SHARED)}
        self._exported = {member: _ExportedSeries() for member in members}
        self._rules = RuleSeriesTracker(self._headers, every=schedule.every)
        self._carried: list[_MemberRow] = []
        self._early: list[_MemberRow] = []
        self._ready = False
        self._began = False
        self._late_samples = 0
        # Each member's status in the last round, and how long it stays valid without a new scrape.
        self._since: dict[str, int] = {}
        self._failed: dict[str, str] = {}
        self._holds_until = dict.fromkeys(members, NEVER)
        self.belonging = SeriesOwnership(schedule.member_label, schedule.members, selected=schedule.selected)
        self.targets = ScrapeTargets(members, every=schedule.every, optional=schedule.optional)

    @property
    def fetch_from(self) -> int:
        """The server time from which to fetch samples. It overlaps by one interval, to detect late samples."""
        if not self._began:
            return self._begin - max(2 * self._schedule.every, self._schedule.past)
        return self._emitted_until - self._schedule.every

    def next_due(self) -> int | None:
        """Return the server time at which the next scrapes are complete and can be fetched; None before the first ones."""
        return self._emitted_until + self._schedule.every + self._schedule.lag if self._began else None

    def take(self, series: Iterable[RawSeries]) -> None:
        """Buffer series fetched from the metrics server until their scrapes are due. Repeated samples change nothing."""
        fetched = [(self._register_series(raw.labels), raw) for raw in series if raw.times]
        if new_member_metrics := self.belonging.add_member_metrics(known for known, _ in fetched):
            self._buffers[SHARED].without(new_member_metrics)
        together: dict[tuple[str, tuple[int, ...]], dict[Labels, Sequence[float]]] = {}
        for known, raw in fetched:
            if not self.belonging.is_foreign(known):
                together.setdefault((_scraped_member(known), raw.times), {})[known.labels] = raw.values
        fresh: dict[str, list[list[Row]]] = {}
        for (member, times), columns in together.items():
            header = self._headers.get_or_create(tuple(columns))
            rows = columns_to_rows(header, times, columns.values())
            self.targets.columns_for(header, member)
            if new := self._drop_old_rows(member, times, rows):
                fresh.setdefault(member, []).append(new)
        for member, batches in fresh.items():
            self._buffers[member].put(batches)

    def _drop_old_rows(self, member: str, times: Sequence[int], rows: list[Row]) -> list[Row]:
        """Return a member's rows of samples that are newer than everything emitted, and count older ones that came late."""
        if not self._began:
            return rows
        first_new = bisect_left(times, self._emitted_until)
        if first_new:
            first_late = bisect_left(times, max(self._begin, self._emitted_until - self._schedule.every))
            self._late_samples += self._buffers[member].put_late(rows[first_late:first_new])
        return rows[first_new:]

    def find_shared_targets(self, fetched: Iterable[RawSeries]) -> tuple[tuple[str, str], ...]:
        """Return the job and instance of targets that export members' series, if no member has a target of its own."""
        for raw in fetched:
            self._register_series(raw.labels)
        return self.targets.shared_targets

    def _register_series(self, labels: Labels) -> AttributedSeries:
        """Determine which member a series belongs to, and register it with the scrape targets if it is new."""
        known, is_new = self.belonging.classify(labels)
        if is_new and _scraped_member(known):
            self.targets.add_series(known.name, known.labels)
        return known

    def emit_due_rounds(self, fetched_until: int, clock_map: ClockMap, warning: str = "") -> Rounds:
        """Yield a round with its samples for every scrape that is old enough to be complete on the metrics server.

        Samples were fetched up to the server time ``fetched_until``, and ``clock_map`` converts that clock to the local one. A
        non-empty ``warning`` is the reason why these rounds are unreliable.
        """
        slot_ns = max(1, self._schedule.every // _SLOTS_PER_INTERVAL)
        until = self._begin + (fetched_until - self._schedule.lag - self._begin) // slot_ns * slot_ns
        if until <= self._emitted_until:
            return
        self._began = True
        self._holds_until = dict.fromkeys(self._exported, NEVER)  # new targets may have been fetched
        while self._emitted_until < until:
            self._emitted_until = min(until, self._emitted_until + _SLOTS_PER_BATCH * slot_ns)
            rows = {member: buffer.pop_until(self._emitted_until) for member, buffer in self._buffers.items()}
            yield from self._emit_rounds(self._merge_rows(rows), slot_ns, clock_map, warning)
        yield from self._emit_empty_rounds(until, self._carried, clock_map, warning)

    def _emit_rounds(self, rows: Sequence[_MemberRow], slot_ns: int, clock_map: ClockMap, warning: str) -> Rounds:
        """Group the members' rows of samples into scrape rounds, and yield each round with its samples.

        A non-empty ``warning`` marks the rounds as unreliable.
        """
        for group in self._group_into_rounds(rows, slot_ns):
            tick = group[-1].row.time
            if self._is_ready(group, tick):
                if self._early or tick - self._newest > self._schedule.every:
                    yield from self._emit_empty_rounds(tick, group, clock_map, warning)
                yield self._build_round(group, tick, clock_map, warning)
            else:
                self._early += group

    def _is_ready(self, group: Sequence[_MemberRow], tick: int) -> bool:
        """Return whether scrape rounds may be emitted yet: every member was scraped once, or the startup wait is over."""
        if not self._ready and tick >= self._begin:
            scraped = {target for event in (*self._early, *group) for target in event.scrapes.targets}
            self._ready = (
                self.targets.all_members_scraped(scraped) or tick >= self._begin + _STARTUP_INTERVALS * self._schedule.every
            )
        return self._ready

    def _emit_empty_rounds(self, until: int, waiting: list[_MemberRow], clock_map: ClockMap, warning: str) -> Rounds:
        """Yield a round for each scrape interval before ``until`` in which no member was scraped.

        Each round consumes the ``waiting`` rows of samples that precede it, such as those of recording rules. A non-empty
        ``warning`` marks the rounds as unreliable.
        """
        self._ready = self._ready or until > self._begin + _STARTUP_INTERVALS * self._schedule.every
        if self._ready:
            waiting[:0], self._early = self._early, []
        while self._ready and until - self._newest > _SILENT_INTERVALS * self._schedule.every:
            tick = self._newest + self._schedule.every
            before = [event for event in waiting if event.row.time <= tick]
            del waiting[: len(before)]
            yield self._build_round(before, tick, clock_map, warning)

    def _merge_rows(self, rows_by_member: Mapping[str, Sequence[Row]]) -> list[_MemberRow]:
        """Merge all members' rows of samples in time order. At equal times, rows that belong to no member come last."""
        found: list[_MemberRow] = []
        for member, own in rows_by_member.items():
            for header, rows in groupby(own, attrgetter("header")):
                found += map(_MemberRow, repeat(member), rows, repeat(self.targets.columns_for(header, member)))
        return sorted(found, key=attrgetter("row.time"))  # stable sort, so shared rows stay last

    def _group_into_rounds(self, rows: Iterable[_MemberRow], slot_ns: int) -> Iterator[list[_MemberRow]]:
        """Split rows of samples into one group for each scrape round, which spans at most one time slot of ``slot_ns``.

        A group ends with a scrape, and has at most one scrape per target. Rows after the last scrape are kept for the next
        call.
        """
        group, self._carried = self._carried, []
        trailing: list[_MemberRow] = []
        scraped: set[ScrapeTarget] = set()
        slot_end = NEVER
        for row in rows:
            targets = row.scrapes.targets
            if not targets:
                trailing.append(row)
                continue
            time = row.row.time
            if time >= slot_end or not scraped.isdisjoint(targets):
                if scraped:
                    yield group
                    group, scraped = [], set()
                slot_end = time + slot_ns - (time - self._begin) % slot_ns
            scraped.update(targets)
            if trailing:
                group += trailing
                trailing = []
            group.append(row)
        if scraped:
            yield group
            group = []
        self._carried = [*group, *trailing]

    def _add_shared_row(self, shared_row: _MemberRow) -> None:
        """Record samples that belong to no single member, such as those of a recording rule or a shared exporter.

        A scrape that they report applies to all members without their own target.
        """
        self._rules.take(shared_row.row)
        if shared_row.scrapes.targets:
            sharing = [exports for member, exports in self._exported.items() if not self.targets.has_own_target(member)]
            since = min([shared_row.row.time, *(row.time for exports in sharing for row in exports.pending)])
            self.targets.record_scrapes(shared_row.row, shared_row.scrapes, since=since)
            for exports in sharing:
                exports.complete_scrape(shared_row.scrapes.targets)
            self._holds_until = dict.fromkeys(self._exported, NEVER)

    def _update_member_status(self, member: str, tick: int) -> int:
        """Update a member's scrape status at ``tick``, and return the time at which that status was observed."""
        status = self.targets.status_of(member, tick)
        if status is None:
            if self.targets.is_expected(member):
                self._failed[member] = _NO_UP_SERIES if self._exported[member].pending else _NO_SAMPLE
            self._exported[member] = _ExportedSeries()
            self._since.pop(member, None)
            self._holds_until[member] = NEVER
            return _just_before(tick)
        if len(self._exported[member].by_target) > 1:
            self._exported[member].forget_replaced(tick)
        self._since[member], self._holds_until[member] = status.since, status.until
        if status.succeeded:
            self._failed.pop(member, None)
        else:
            self._failed[member] = _SCRAPE_FAILED
        return status.at

    def _build_round(
        self, group: Sequence[_MemberRow], tick: int, clock_map: ClockMap, warning: str
    ) -> tuple[Round, dict[str, TimedSamples]]:
        """Build the scrape round at server time ``tick``, with each member's samples, from a group of sample rows.

        Only members that were scraped or are overdue are updated, because in a large system a round has new data for few of
        them. A non-empty ``warning`` marks the round as unreliable.
        """
        offset, exported = clock_map.offset, self._exported
        rows: dict[str, list[Row]] = {}
        scraped: list[ScrapeTarget] = []
        for event in group:
            member, row, scrapes = event.member, event.row, event.scrapes
            if member == SHARED:
                self._add_shared_row(event)
            else:
                self.targets.record_scrapes(row, scrapes, since=exported[member].take(row, scrapes))
            scraped += scrapes.targets
            rows.setdefault(member, []).append(Row(row.time - offset, row.header, row.values))
        samples = {SHARED: TimedSamples(rows.pop(SHARED, ()), _just_before(tick) - offset, self._rules.live_series(tick))}
        if exported and tick > min(self._holds_until.values()):
            rows = {member: [] for member, until in self._holds_until.items() if tick > until} | rows
        for member, own in rows.items():
            at = self._update_member_status(member, tick)
            samples[member] = TimedSamples(own, at - offset, exported[member].headers)
        since = min(self._since.values()) if self._since else self._newest
        self._newest = tick
        self._answered = max([self._answered, *(target.ended for target in scraped if target.succeeded)])
        round_ = Round(
            source=SCRAPE,
            tick=tick - offset,
            start=since - offset - clock_map.error,
            end=max([tick, self._answered, *map(_ENDED, scraped)]) - offset + clock_map.error,
            failed={member: self._failed[member] for member in exported if member in self._failed} if self._failed else {},
            doubt=self._add_lateness_warning(warning) if self._late_samples else warning,
        )
        return round_, samples

    def _add_lateness_warning(self, earlier_warning: str) -> str:
        """Return ``earlier_warning`` plus a warning that samples arrived after the configured lag, and reset their count."""
        late, self._late_samples = self._late_samples, 0
        warning = f"{late} samples became visible more than {self._schedule.lag / 10**9:g}s after they were taken: raise `lag`"
        return f"{earlier_warning}; {warning}" if earlier_warning else warning

    def detect_slower_interval(self) -> int | None:
        """Return the observed scrape interval in ns if it is clearly longer than the configured one, else None."""
        if len(self.targets.spacings) < _MIN_SPACINGS:
            return None
        usual = int(median(self.targets.spacings))
        return usual if usual > self._schedule.every * _SLOW_SPACING_FACTOR else None
