"""Attribute a shared server's series to members, and track the status of each member's scrape target.

Rows of samples arrive in time order. They determine whether each member's metrics are available, and how old its current values
are. A target is identified by the labels of its ``up`` series.

If several targets have one member's name, only those whose job exports the queried metrics count. Another exporter on the same
host is no evidence about the system under test, nor is a target of the same name whose series no query selects. Members without
their own target (several behind one exporter, distinguished by a label) have the status of their shared target.
"""

from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from typing import Final

from msgspec import Struct

from meshkit_chaos.slo.promql.storage import Labels, label
from meshkit_chaos.slo.promql.target_labels import MEMBER
from meshkit_chaos.verdict.journal.samples import MAX_CACHED_HEADERS, Header, Row

UP: Final = "up"
SCRAPE_DURATION: Final = "scrape_duration_seconds"
SCRAPE_HEALTH_METRICS: Final = frozenset({UP, SCRAPE_DURATION})
SHARED: Final = ""
"""The placeholder member name for targets that serve several members."""
NEVER: Final = -(2**63)
_MISSING_AFTER_INTERVALS: Final = 1.5
"""The number of intervals without a scrape after which a target counts as missing."""


@dataclass(slots=True, eq=False)
class ScrapeStatus:
    """The status of the latest scrape of a member or target.

    ``since`` is the oldest timestamp of a sample in use, and ``at`` is the time of the scrape. ``succeeded`` is true if all
    metrics were returned. The status is valid ``until`` that time unless there is another scrape.
    """

    since: int = 0
    at: int = NEVER
    succeeded: bool = False
    until: int = NEVER


@dataclass(slots=True, eq=False, kw_only=True)
class ScrapeTarget(ScrapeStatus):
    """One scrape target of an external server, with its status.

    ``ended`` is when its last scrape finished. ``labels`` are those of its ``up`` series, without the metric name.
    """

    job: str
    labels: frozenset[tuple[str, str]]
    ended: int = 0


class ScrapeColumns(Struct, frozen=True):
    """The Prometheus targets whose scrapes a row of samples reports, with the positions of their health values.

    ``ups`` and ``tooks`` hold the column indexes of their ``up`` and scrape duration samples.
    """

    targets: tuple[ScrapeTarget, ...]
    ups: tuple[tuple[int, ScrapeTarget], ...]
    tooks: tuple[int, ...]


class ScrapeTargets:
    """The scrape targets of all members, with their status.

    ``every`` is the configured scrape interval in ns, and ``spacings`` holds the recently observed intervals.
    """

    def __init__(self, members: Collection[str], *, every: int, optional: Collection[str] = ()) -> None:
        self._every, self._optional = every, optional
        self._longest = 2.0 * every
        self.patience = int(_MISSING_AFTER_INTERVALS * every)
        self._members = tuple(members)
        self._known: dict[str, dict[Labels, ScrapeTarget]] = {member: {} for member in (SHARED, *members)}
        self._columns: dict[tuple[str, Header], ScrapeColumns] = {}
        self._counted: dict[str, Sequence[ScrapeTarget]] = {}
        self._jobs: set[str] = set()
        self._series: dict[str, list[Labels]] = {}
        self._suppliers: set[ScrapeTarget] = set()
        self._has_ups = False
        self.spacings: deque[int] = deque(maxlen=30)
        self._job_instances: set[tuple[str, str]] = set()

    def add_series(self, name: str, labels: Labels) -> None:
        """Register a series that a member exports, which marks its job as part of the system under test."""
        if name == UP:
            self._has_ups = True
        if name not in SCRAPE_HEALTH_METRICS:
            self._counted.clear()
            self._series.setdefault(label(labels, "member"), []).append(labels)
            self._jobs.add(label(labels, "job"))
            self._job_instances.add((label(labels, "job"), label(labels, "instance")))

    @property
    def shared_targets(self) -> tuple[tuple[str, str], ...]:
        """The job and instance of the targets that export members' series; empty if any member has its own target."""
        return () if self._has_ups else tuple(sorted(self._job_instances))

    def is_expected(self, member: str) -> bool:
        """Return whether the server should scrape this member, so that a missing scrape is a gap in the data."""
        return member not in self._optional or self.has_own_target(member) or member in self._series

    def has_own_target(self, member: str) -> bool:
        return bool(self._known[member])

    def columns_for(self, header: Header, member: str) -> ScrapeColumns:
        """Return the scrape targets whose ``up`` series are among the columns in ``header``, and register new ones."""
        columns = self._columns.get((member, header))
        if columns is None:
            if len(self._columns) >= MAX_CACHED_HEADERS:
                self._columns.clear()
            known = self._known[member]
            ups = header.indices_of(UP)
            up_labels = [header.labels[place] for place in ups]
            targets = tuple(known.setdefault(labels, _target_from_up(labels)) for labels in up_labels)
            columns = self._columns[member, header] = ScrapeColumns(
                targets, tuple(zip(ups, targets, strict=True)), header.indices_of(SCRAPE_DURATION)
            )
            self._counted.clear()
        return columns

    def record_scrapes(self, row: Row, columns: ScrapeColumns, *, since: int) -> None:
        """Update the status of scrape targets from their ``up`` and scrape duration values in a row of samples.

        ``since`` is the oldest timestamp of their samples.
        """
        time, took = row.time, 0
        for index in columns.tooks:
            duration = self.lasted(row.values[index])
            took = max(took, duration) if took else duration
        for index, target in columns.ups:
            if target.at >= 0:
                self.spacings.append(time - target.at)
            target.at, target.since, target.succeeded = time, since, row.values[index] == 1.0
            # A sample's timestamp is the start of its scrape, but its value may be from any time up to the end.
            target.ended, target.until = time + took, time + self.patience

    def lasted(self, seconds: float) -> int:
        """Convert a reported scrape duration to ns. An implausible one counts as one interval, the longest timeout."""
        ns = seconds * 1e9
        return round(ns) if 0.0 <= ns <= self._longest else self._every

    def _relevant_targets(self, member: str) -> Sequence[ScrapeTarget]:
        """Return the targets that determine a member's status, preferring jobs that export the queried metrics."""
        if member not in self._counted:
            own = tuple((self._known[member] or self._known[SHARED]).values())
            self._counted[member] = [target for target in own if target.job in self._jobs] or own
            if len(own) > 1:
                series = self._series.get(member, ())
                unknown = (target for target in own if target not in self._suppliers)
                self._suppliers |= {target for target in unknown if any(map(target.labels.issubset, series))}
        return self._counted[member]

    def all_members_scraped(self, scraped: Collection[ScrapeTarget]) -> bool:
        """Return whether every expected member has been scraped once, counting the targets in ``scraped``."""
        expected = filter(self.is_expected, self._members)
        return all(any(target.at >= 0 or target in scraped for target in self._relevant_targets(member)) for member in expected)

    def status_of(self, member: str, now: int) -> ScrapeStatus | None:
        """Return a member's scrape status at ``now``, or None without a recent scrape. It is valid until the next scrape."""
        recent = [target for target in self._counted.get(member) or self._relevant_targets(member) if now <= target.until]
        if len(recent) <= 1:
            return recent[0] if recent else None
        counted: Sequence[ScrapeStatus] = [target for target in recent if target in self._suppliers] or recent
        return reduce(_combine_statuses, counted)


def _target_from_up(up: Labels) -> ScrapeTarget:
    """Create a scrape target from the labels of its ``up`` series."""
    return ScrapeTarget(job=label(up, "job"), labels=frozenset(pair for pair in up if pair[0] != "__name__"))


def _combine_statuses(first: ScrapeStatus, second: ScrapeStatus) -> ScrapeStatus:
    """Combine the statuses of two targets of one member. The result is successful only if both are."""
    return ScrapeStatus(
        min(first.since, second.since),
        max(first.at, second.at),
        first.succeeded and second.succeeded,
        min(first.until, second.until),
    )


# Attribution of a shared server's series to a member, to the system under test as a whole, or to other systems.
#
# The member label decides if it is present. Any other series is foreign if it names another target, or has a different value
# for a label that the members' scrapes have (such as ``job``), unless the environment file selects the series explicitly. A
# metric that members export is read only from the members, as it is with direct scraping.


class AttributedSeries(Struct, frozen=True):
    """A series from a metrics server, with the member that it belongs to; ``member`` is empty if there is none.

    ``labels`` are the labels as they are recorded, and ``server_labels`` are the original labels on the server.
    """

    labels: Labels
    server_labels: Labels
    name: str
    member: str


class SeriesOwnership:
    """A classifier that assigns a server's series to members and detects the series of other systems.

    ``foreign`` maps each metric that only other systems export to the labels of one of its series.
    """

    def __init__(self, member_label: str, members: Mapping[str, str], *, selected: bool) -> None:
        self._label, self._members, self._selected = member_label, members, selected
        self._known: dict[Labels, AttributedSeries] = {}
        self._member_metrics: set[str] = set()
        self._up_label_values: dict[str, set[str]] = {}
        self.foreign: dict[str, Labels] = {}

    def classify(self, labels: Labels) -> tuple[AttributedSeries, bool]:
        """Return the series with the member that it belongs to, and whether it is seen for the first time."""
        known = self._known.get(labels)
        if known is not None:
            return known, False
        member = self._members.get(label(labels, self._label), "")
        known = self._known[labels] = AttributedSeries(
            _add_member_label(labels, member), labels, label(labels, "__name__"), member
        )
        if member and known.name == UP:
            for name, value in labels:
                self._up_label_values.setdefault(name, set()).add(value)
        return known, True

    def add_member_metrics(self, fetched: Iterable[AttributedSeries]) -> set[str]:
        """Remember which metrics the members export, and return the names that are new."""
        new_names = {known.name for known in fetched if known.member} - self._member_metrics
        self._member_metrics |= new_names
        for name in new_names:
            self.foreign.pop(name, None)
        return new_names

    def is_foreign(self, series: AttributedSeries) -> bool:
        """Return whether a series belongs to another system and must be ignored."""
        if series.member or (series.name in SCRAPE_HEALTH_METRICS and series.name not in self._member_metrics):
            return False  # a shared target's health has no member name
        if series.name in self._member_metrics:
            return True
        if self._selected or not (
            label(series.server_labels, self._label) or self._conflicts_with_members(series.server_labels)
        ):
            return False
        self.foreign.setdefault(series.name, series.server_labels)
        return True

    def _conflicts_with_members(self, labels: Labels) -> bool:
        """Return whether a label has a value that differs from its values on all the members' ``up`` series."""
        return any(
            value and name in self._up_label_values and value not in self._up_label_values[name]
            for name, value in labels
            if name != "__name__"
        )


def _add_member_label(labels: Labels, member: str) -> Labels:
    """Add the ``member`` label. An existing label of that name is renamed to ``exported_member``."""
    if not member:
        return labels
    moved = dict(labels)
    free = MEMBER
    while free in moved:
        free = f"exported_{free}"
    if free != MEMBER:
        moved[free] = moved.pop(MEMBER)
    return tuple(sorted({**moved, MEMBER: member}.items()))
