"""Assembly of rounds from the raw samples that an external server, such as Prometheus, has scraped.

The input is raw series, possibly fetched repeatedly, and the time up to which the server was read. Each scrape is emitted once,
after the configured lag has passed.

A server scrapes each member at a different offset, so a round is created whenever some members have a new scrape. The round
holds the newest values of all members, and starts at the oldest of them. No sample is skipped, however often the server
scrapes, and a change is located between two scrapes of the affected member. Scrapes in the same eighth of an interval share one
round. Samples that arrive too late make the next round unreliable, because the real lag exceeds the configured one.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, groupby, repeat
from operator import attrgetter
from statistics import median
from typing import Final

from msgspec import Struct

from meshkit_chaos.journal.rows import Header, Headers, Row, Timed, rows_of
from meshkit_chaos.journal.samples import Round
from meshkit_chaos.measure.belonging import Belonging, OwnSeries
from meshkit_chaos.measure.regular import FEWEST, RegularScrapes, regular, spans
from meshkit_chaos.measure.row_buffer import RowBuffer
from meshkit_chaos.measure.rules import Rules
from meshkit_chaos.measure.scrape import SCRAPE
from meshkit_chaos.measure.source import RawSeries
from meshkit_chaos.measure.targets import COMMON, NEVER, ScrapeColumns, ScrapeTarget, Targets
from meshkit_chaos.promql.series import Labels, is_rule

_PARTS: Final = 8
_STRETCH: Final = 100 * _PARTS
"""The number of time slots that are processed together."""
_UNSEEN: Final = "the metrics source has no sample of it in this interval"
_WITHOUT_UP: Final = "it was not scraped in this interval (there is no `up` series)"
_DOWN: Final = "its scrape failed (up is not 1)"
_SILENT: Final = 1.5
"""The number of intervals without any scrape after which an empty round is emitted."""
_PATIENCE: Final = 2
"""The number of intervals to wait for the first scrape of every member."""
_ENDED: Final = attrgetter("ended")
_ODD_SPACING: Final = 1.5
_FEWEST_SPACINGS: Final = 4
Rounds = Iterator[tuple[Round, dict[str, Timed]]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Schedule:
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


class _Event(Struct, frozen=True, gc=False):
    """A row of samples, the member that it belongs to, and the targets whose scrapes it reports."""

    member: str
    row: Row
    scrapes: ScrapeColumns


@dataclass(slots=True)
class _Exported:
    """The series that one member currently exports, by scrape target.

    ``pending`` holds the rows received since the member's last scrape, which belong to the next scrape.
    """

    by_target: dict[ScrapeTarget, tuple[Header, ...]] = field(default_factory=dict)
    coming: list[Row] = field(default_factory=list)
    headers: tuple[Header, ...] = ()
    usual: ScrapeColumns | None = None
    """The columns of the last scrape, if it was a single row and nothing has arrived since.

    Another row with the same columns changes nothing.
    """

    def take(self, row: Row, scrapes: ScrapeColumns) -> int:
        """Record a row, and return the oldest timestamp in the scrape that the row belongs to."""
        if scrapes is self.usual:
            return row.time
        self.coming.append(row)
        first, self.usual = self.coming[0], None
        if scrapes.targets:
            self.scraped(scrapes.targets)
            self.usual = scrapes if first is row else None
        elif row.header not in self.headers:
            self.headers += (row.header,)
        return first.time

    def scraped(self, targets: Iterable[ScrapeTarget]) -> None:
        """Make the pending rows the current series of these targets."""
        headers = tuple(dict.fromkeys(row.header for row in self.coming))
        self.by_target.update(dict.fromkeys(targets, headers))
        self.headers = tuple(dict.fromkeys(chain.from_iterable(self.by_target.values())))
        self.coming = []

    def forget_replaced(self, now: int) -> None:
        """Drop the series of a target that is no longer scraped while another of its job is (a pod's old address)."""
        jobs = {target.job for target in self.by_target if now <= target.until}
        kept = {target: own for target, own in self.by_target.items() if now <= target.until or target.job not in jobs}
        if len(kept) < len(self.by_target):
            self.by_target, self.headers = kept, tuple(dict.fromkeys(chain.from_iterable(kept.values())))


def _just_before(tick: int) -> int:
    """Return the time at which series that are missing from a round are marked stale.

    It precedes the tick, because a sample at the tick itself may belong to the next round.
    """
    return tick - 1


def _teller(known: OwnSeries) -> str:
    """Return the member whose scrapes show that a series still exists; ``SHARED`` for a rule's series."""
    return COMMON if is_rule(known.name) else known.member


class Assembler:
    """A builder of rounds from fetched raw series. It uses scrapes at or after ``begin``, in server time."""

    def __init__(self, schedule: Schedule, *, begin: int) -> None:
        self._schedule = schedule
        self._begin = self._border = self._newest = begin
        self._answered = begin  # a slow scrape can be newer than later ones
        self._headers = Headers()
        members = tuple(schedule.members.values())
        self._shelves = {member: RowBuffer(self._headers, kept=schedule.every) for member in (*members, COMMON)}
        self._exported = {member: _Exported() for member in members}
        self._rules = Rules(self._headers, every=schedule.every)
        self._carried: list[_Event] = []
        self._early: list[_Event] = []
        self._known = False
        self._began = False
        self._late = 0
        # Each member's status in the last round, and how long it stays valid without a new scrape.
        self._since: dict[str, int] = {}
        self._failed: dict[str, str] = {}
        self._holds_until = dict.fromkeys(members, NEVER)
        self.belonging = Belonging(schedule.member_label, schedule.members, selected=schedule.selected)
        self.targets = Targets(members, every=schedule.every, optional=schedule.optional)

    @property
    def wanted_from(self) -> int:
        """The server time from which to fetch samples. It overlaps by one interval, to detect late samples."""
        if not self._began:
            return self._begin - max(2 * self._schedule.every, self._schedule.past)
        return self._border - self._schedule.every

    def next_due(self) -> int | None:
        """Return the server time up to which samples must be fetched for the next rounds; None before the first round."""
        return self._border + self._schedule.every + self._schedule.lag if self._began else None

    def take(self, series: Iterable[RawSeries]) -> None:
        """Buffer fetched series. Samples that are already buffered change nothing."""
        fetched = [(self._learnt(one.labels), one) for one in series if one.times]
        if newly_ours := self.belonging.learn_ours(known for known, _ in fetched):
            self._shelves[COMMON].without(newly_ours)
        together: dict[tuple[str, tuple[int, ...]], dict[Labels, Sequence[float]]] = {}
        for known, one in fetched:
            if not self.belonging.is_foreign(known):
                together.setdefault((_teller(known), one.times), {})[known.labels] = one.values
        fresh: dict[str, list[list[Row]]] = {}
        for (member, times), columns in together.items():
            header = self._headers.of(tuple(columns))
            rows = rows_of(header, times, columns.values())
            self.targets.of(header, member)
            if new := self._without_old(member, times, rows):
                fresh.setdefault(member, []).append(new)
        for member, several in fresh.items():
            self._shelves[member].put(several)

    def _without_old(self, member: str, times: Sequence[int], rows: list[Row]) -> list[Row]:
        """Return the rows that are newer than the emitted rounds, and count the older ones that arrived late."""
        if not self._began:
            return rows
        over = bisect_left(times, self._border)
        if over:
            counts = bisect_left(times, max(self._begin, self._border - self._schedule.every))
            self._late += self._shelves[member].put_late(rows[counts:over])
        return rows[over:]

    def without_targets(self, fetched: Iterable[RawSeries]) -> tuple[tuple[str, str], ...]:
        """Return the job and instance of targets that export members' series, if no member has a target of its own."""
        for one in fetched:
            self._learnt(one.labels)
        return self.targets.common_places

    def _learnt(self, labels: Labels) -> OwnSeries:
        """Determine which member a series belongs to, and register it with the scrape targets if it is new."""
        known, is_new = self.belonging.learnt(labels)
        if is_new and _teller(known):
            self.targets.learn(known.name, known.labels)
        return known

    def due(self, seen: int, mapping: ClockMap, doubt: str = "") -> Rounds:
        """Yield a round for every scrape whose lag has passed, given samples up to server time ``fetched_until``.

        A non-empty ``doubt`` is the reason why these rounds are unreliable.
        """
        part = max(1, self._schedule.every // _PARTS)
        until = self._begin + (seen - self._schedule.lag - self._begin) // part * part
        if until <= self._border:
            return
        self._began = True
        self._holds_until = dict.fromkeys(self._exported, NEVER)  # new targets may have been fetched
        while self._border < until:
            self._border = min(until, self._border + _STRETCH * part)
            rows = {member: shelf.take_until(self._border) for member, shelf in self._shelves.items()}
            if scrapes := self._regular(rows, part):
                yield from self._at_once(scrapes, part, mapping, doubt)
            else:
                yield from self._one_by_one(self._events(rows), part, mapping, doubt)
        yield from self._silence(until, self._carried, mapping, doubt)

    def _regular(self, rows: Mapping[str, Sequence[Row]], part: int) -> dict[str, RegularScrapes]:
        """Return each member's scrapes if all were punctual, successful and unchanged; otherwise an empty dict."""
        if rows[COMMON] or self._early or self._carried or self._late or self._failed or self._rules.there(self._newest):
            return {}
        found = {}
        for member, exported in self._exported.items():
            own, usual = rows[member], exported.usual
            if len(own) < FEWEST or usual is None or usual is not self.targets.of(own[0].header, member):
                return {}
            alone = self.targets.is_only_one(member, usual)
            if not alone or (scrapes := regular(own, usual, self.targets, part=part, until=self._border)) is None:
                return {}
            found[member] = scrapes
        return found

    def _at_once(self, scrapes: Mapping[str, RegularScrapes], part: int, mapping: ClockMap, doubt: str) -> Rounds:
        """Yield the rounds of regular scrapes by the fast path. The first round carries the samples of all rounds."""
        offset, error = mapping.offset, mapping.error
        self._newest = max(one.last.time for one in scrapes.values())
        samples = {}
        for member, one in scrapes.items():
            one.tell(self.targets)
            at = self._look_at(member, self._newest)
            samples[member] = Timed(one.table(offset), at - offset, self._exported[member].headers)
        for since, tick, answered in spans(list(scrapes.values()), begin=self._begin, part=part):
            self._answered = max(self._answered, answered)
            start, end = since - offset - error, self._answered - offset + error
            yield Round(source=SCRAPE, tick=tick - offset, start=start, end=end, doubt=doubt), samples
            samples = {}

    def _one_by_one(self, events: Sequence[_Event], part: int, mapping: ClockMap, doubt: str) -> Rounds:
        """Yield the rounds of arbitrary rows by the general path, one group of scrapes at a time."""
        for group in self._groups(events, part):
            tick = group[-1].row.time
            if self._is_known(group, tick):
                if self._early or tick - self._newest > self._schedule.every:
                    yield from self._silence(tick, group, mapping, doubt)
                yield self._round(group, tick, mapping, doubt)
            else:
                self._early += group

    def _is_known(self, group: Sequence[_Event], tick: int) -> bool:
        """Return whether rounds may be emitted: every member was scraped once, or the startup wait is over."""
        if not self._known and tick >= self._begin:
            scraped = {target for event in (*self._early, *group) for target in event.scrapes.targets}
            self._known = self.targets.complete_with(scraped) or tick >= self._begin + _PATIENCE * self._schedule.every
        return self._known

    def _silence(self, until: int, waiting: list[_Event], mapping: ClockMap, doubt: str) -> Rounds:
        """Yield rounds for the intervals in which no member was scraped.

        Each round consumes the ``waiting`` rows that precede it, such as samples of recording rules.
        """
        self._known = self._known or until > self._begin + _PATIENCE * self._schedule.every
        if self._known:
            waiting[:0], self._early = self._early, []
        while self._known and until - self._newest > _SILENT * self._schedule.every:
            tick = self._newest + self._schedule.every
            before = [event for event in waiting if event.row.time <= tick]
            del waiting[: len(before)]
            yield self._round(before, tick, mapping, doubt)

    def _events(self, rows_by_member: Mapping[str, Sequence[Row]]) -> list[_Event]:
        """Merge all members' rows in time order. At equal times, shared rows follow the members' own rows."""
        found: list[_Event] = []
        for member, own in rows_by_member.items():
            for header, rows in groupby(own, attrgetter("header")):
                found += map(_Event, repeat(member), rows, repeat(self.targets.of(header, member)))
        return sorted(found, key=attrgetter("row.time"))  # stable sort, so shared rows stay last

    def _groups(self, events: Iterable[_Event], part: int) -> Iterator[list[_Event]]:
        """Split rows into one group per round, which ends with a scrape and has at most one scrape per target.

        Rows after the last scrape are kept for the next call.
        """
        group, self._carried = self._carried, []
        behind: list[_Event] = []
        scraped: set[ScrapeTarget] = set()
        part_ends = NEVER
        for event in events:
            targets = event.scrapes.targets
            if not targets:
                behind.append(event)
                continue
            time = event.row.time
            if time >= part_ends or not scraped.isdisjoint(targets):
                if scraped:
                    yield group
                    group, scraped = [], set()
                part_ends = time + part - (time - self._begin) % part
            scraped.update(targets)
            if behind:
                group += behind
                behind = []
            group.append(event)
        if scraped:
            yield group
            group = []
        self._carried = [*group, *behind]

    def _take_in_common(self, event: _Event) -> None:
        """Record a row that belongs to no member. A scrape in it applies to all members without their own target."""
        self._rules.take(event.row)
        if event.scrapes.targets:
            behind = [one for member, one in self._exported.items() if not self.targets.has_own(member)]
            since = min([event.row.time, *(row.time for one in behind for row in one.coming)])
            self.targets.scraped(event.row, event.scrapes, since=since)
            for one in behind:
                one.scraped(event.scrapes.targets)
            self._holds_until = dict.fromkeys(self._exported, NEVER)

    def _look_at(self, member: str, tick: int) -> int:
        """Update a member's scrape status at ``tick``, and return the time at which that status was observed."""
        standing = self.targets.standing(member, tick)
        if standing is None:
            if self.targets.is_expected(member):
                self._failed[member] = _WITHOUT_UP if self._exported[member].coming else _UNSEEN
            self._exported[member] = _Exported()
            self._since.pop(member, None)
            self._holds_until[member] = NEVER
            return _just_before(tick)
        if len(self._exported[member].by_target) > 1:
            self._exported[member].forget_replaced(tick)
        self._since[member], self._holds_until[member] = standing.since, standing.until
        if standing.well:
            self._failed.pop(member, None)
        else:
            self._failed[member] = _DOWN
        return standing.at

    def _round(self, group: Sequence[_Event], tick: int, mapping: ClockMap, doubt: str) -> tuple[Round, dict[str, Timed]]:
        """Build one round and its samples from a group of rows.

        Only members that were scraped or are overdue are updated, because in a large system a round has new data for few of
        them.
        """
        offset, exported = mapping.offset, self._exported
        rows: dict[str, list[Row]] = {}
        scraped: list[ScrapeTarget] = []
        for event in group:
            member, row, scrapes = event.member, event.row, event.scrapes
            if member == COMMON:
                self._take_in_common(event)
            else:
                self.targets.scraped(row, scrapes, since=exported[member].take(row, scrapes))
            scraped += scrapes.targets
            rows.setdefault(member, []).append(Row(row.time - offset, row.header, row.values))
        samples = {COMMON: Timed(rows.pop(COMMON, ()), _just_before(tick) - offset, self._rules.there(tick))}
        if exported and tick > min(self._holds_until.values()):
            rows = {member: [] for member, until in self._holds_until.items() if tick > until} | rows
        for member, own in rows.items():
            at = self._look_at(member, tick)
            samples[member] = Timed(own, at - offset, exported[member].headers)
        since = min(self._since.values()) if self._since else self._newest
        self._newest = tick
        self._answered = max([self._answered, *(target.ended for target in scraped if target.well)])
        round_ = Round(
            source=SCRAPE,
            tick=tick - offset,
            start=since - offset - mapping.error,
            end=max([tick, self._answered, *map(_ENDED, scraped)]) - offset + mapping.error,
            failed={member: self._failed[member] for member in exported if member in self._failed} if self._failed else {},
            doubt=self._with_lateness(doubt) if self._late else doubt,
        )
        return round_, samples

    def _with_lateness(self, doubt: str) -> str:
        """Append a warning about late samples to ``doubt``, and reset their count."""
        late, self._late = self._late, 0
        told = f"{late} samples became visible more than {self._schedule.lag / 10**9:g}s after they were taken: raise `lag`"
        return f"{doubt}; {told}" if doubt else told

    def slower_spacing(self) -> int | None:
        """Return the observed scrape interval in ns if it is clearly longer than the configured one, else None."""
        if len(self.targets.spacings) < _FEWEST_SPACINGS:
            return None
        usual = int(median(self.targets.spacings))
        return usual if usual > self._schedule.every * _ODD_SPACING else None
