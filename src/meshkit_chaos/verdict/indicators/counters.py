"""The increase of counters over a period, with bounds where samples are missing.

Counters are tracked per series, so that a member that a fault stopped does not look like a decrease. If a reset may have lost
counts, the increase is only a lower bound. Nothing raises: an increase that cannot be determined is None, with a reason.

With an external server, a round has new samples for only some members. The last increase of each other member applies until its
next sample, because no new sample does not mean an increase of 0.
"""

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.slo.promql import (
    EvaluationError,
    EvaluationSettings,
    Evaluator,
    NoData,
    Sample,
    SeriesLike,
    Storage,
    Vector,
    to_single_number,
)
from meshkit_chaos.slo.promql.empty_results import explain_empty
from meshkit_chaos.slo.promql.selection import latest_sample
from meshkit_chaos.slo.promql.storage import Labels, label
from meshkit_chaos.verdict.indicators.completeness import (
    ExportTracker,
    expected_absent_members,
    explain_incomplete_round,
    restarted_during,
    unavailable_during,
)
from meshkit_chaos.verdict.indicators.journal_facts import JournalFacts
from meshkit_chaos.verdict.journal.record import FaultWindow
from meshkit_chaos.verdict.journal.samples import Round

_JITTER: Final = 0.05
"""Two samples count as one interval apart if they are within this share of it."""
NEARLY_WHOLE: Final = 0.8
"""The share of an interval for which a counter must be unchanged to count as unchanged throughout."""
_LONG_STEP: Final = 1.5
"""The distance between samples, in intervals, above which a counter may have been unchanged for a whole interval."""
_MAX_STEPS: Final = 12
"""The number of recent increases to keep. A probe runs up to ten times in one interval."""


class IntervalBounds(NamedTuple):
    """Bounds on a counter's increase within one sampling interval, when samples were late or missing.

    The increase was at least ``mean`` in some interval.
    """

    least: float
    mean: float
    most: float


class StaggeredBounds(NamedTuple):
    """Bounds on the members' total increase within one interval, when a server scrapes them at different times.

    ``alone`` is the largest increase of a single series, which needs no sum.
    """

    least: float
    most: float
    alone: float


class Increase(NamedTuple):
    """A counter's increase, with the shortest and longest time that it may cover, in intervals."""

    amount: float
    shortest: float = 1
    longest: float = 1


class ReadTiming(NamedTuple):
    """The earliest and latest time at which a scrape reached a member, and how long the response ``took``, in ns.

    A member that becomes slower may read its counters later, so a change of ``took`` makes the time between two samples
    uncertain.
    """

    earliest: int
    latest: int
    took: int


def recent_increases(
    amount: float, earlier: ReadTiming, later: ReadTiming, previous: tuple[Increase, ...], *, every: int
) -> tuple[Increase, ...]:
    """Return a counter's recent increases, newest first, starting with ``amount`` between two scrapes.

    ``earlier`` and ``later`` give the timing of those scrapes. The ``previous`` increases are kept only if the new one covers
    less than the sampling interval of ``every`` ns.
    """
    slower = later.took - earlier.took
    shortest = max(0, later.earliest - earlier.latest + min(0, slower)) / every
    longest = (later.latest - earlier.earliest + max(0, slower)) / every
    return (Increase(amount, shortest, longest), *(previous if shortest < 1 - _JITTER else ()))[:_MAX_STEPS]


def bound_per_interval(recent: tuple[Increase, ...]) -> IntervalBounds:
    """Return bounds on a counter's increase within one interval, given its recent increases, newest first.

    A late sample makes one step too long and the next too short, so the short step lacks the end of the previous one.
    """
    amount, shortest, longest = recent[0]
    if not amount and shortest >= NEARLY_WHOLE:
        return IntervalBounds(0, 0, 0)
    most, lacking = amount, 1 - shortest
    for earlier in recent[1:]:
        if lacking > _JITTER:
            most += earlier.amount * (1 if earlier.longest > _LONG_STEP or earlier.shortest <= lacking else lacking)
        lacking -= earlier.shortest
    mean = amount / longest if longest > 1 + _JITTER else amount
    return IntervalBounds(0 if longest > _LONG_STEP else min(amount, math.ceil(mean)), mean, most)


def bound_staggered_sum(series: Sequence[tuple[int, tuple[Increase, ...], float]], *, every: int) -> StaggeredBounds | None:
    """Return bounds on the total increase of counters that were scraped at different times; None if scraped together.

    Each item of ``series`` holds a counter's sample time, its recent increases, and the increase before the newest. The total
    refers to the last scrape interval (``every`` ns) of the member scraped longest ago. In that interval, a member scraped
    later rose by an amount between its last two increases.
    """
    together = min((sampled for sampled, _, _ in series), default=0) + _JITTER * every
    if all(sampled <= together for sampled, _, _ in series):
        return None
    rises = [(recent[0].amount, before if sampled > together else recent[0].amount) for sampled, recent, before in series]
    alone = max(bound_per_interval(recent).mean for _, recent, _ in series)
    return StaggeredBounds(sum(map(min, rises)), sum(map(max, rises)), alone)


_Spans = tuple[tuple[int, int], ...]


class CounterSpan(Struct, frozen=True, kw_only=True):
    """The total increase of an indicator's counters between two scrape rounds.

    If it is unknown, ``increase`` is None and ``reason`` is set. ``doubt`` is why the true increase may be larger. ``rose``
    holds the time ranges in which the increase can have happened. ``may_have_risen`` also covers the doubtful increases; it is
    empty if they may have happened at any time. ``by_member`` holds each member's part of the increase.
    """

    tick: int
    start: int
    end: int
    increase: float | None
    reason: str = ""
    doubt: str = ""
    rose: _Spans = ()
    may_have_risen: _Spans = ()
    per_interval: IntervalBounds = IntervalBounds(0, 0, 0)
    staggered: StaggeredBounds | None = None
    by_member: dict[str, float] = {}


class _Step(Struct, frozen=True):
    """The increase of one counter series between its last two samples.

    ``doubt`` is why it is uncertain, or empty. ``recent`` adds earlier increases to fill one sampling interval.
    """

    rise: float
    doubt: str
    when: _Spans
    doubted: _Spans
    """When the further increase that ``doubt`` describes can have happened."""
    recent: tuple[Increase, ...]
    rise_before: float = 0


class _SeriesState(Struct, frozen=True):
    """The last observation of a counter series.

    ``sampled`` is the sample's timestamp, and ``since`` is the earliest time that its value can be from. ``unbroken_since`` is
    when the series last appeared or decreased.
    """

    value: float
    sampled: int
    read: ReadTiming
    since: int
    unbroken_since: int
    step: _Step | None


class _RoundCounters(Struct, frozen=True):
    """The counter values of one scrape round by series, or the ``reason`` why they are unknown.

    ``held`` names the members that a fault made unavailable, and ``lack`` describes an expected counter that is missing.
    """

    round: Round
    values: dict[Labels, float]
    reason: str
    held: frozenset[str]
    lack: str = ""


class CounterTracker:
    """Tracks how much a query's counters increase from one scrape round to the next, oldest round first.

    ``every`` is the scrape interval in ns. ``exports`` detects counters that disappear although their member responds; without
    it, they are ignored.
    """

    def __init__(self, evaluator: Evaluator, exports: ExportTracker | None, *, every: int) -> None:
        self._evaluator, self._exports, self._every = evaluator, exports, every
        self._earlier: _RoundCounters | None = None
        self._since = 0
        self._last: dict[Labels, _SeriesState] = {}
        self._selections = {selection: one.offset_ns for one, selection in evaluator.selections.items()}

    def at(self, storage: Storage, a_round: Round, facts: JournalFacts, *, since: int) -> CounterSpan | None:
        """Process the next scrape round, and return the counters' increase since the previous one; None for the first.

        ``since`` is the earliest time that the round's values can be from.
        """
        later = _read_counters(storage, self._evaluator, a_round, facts.windows)
        if self._exports is not None:
            later = replace(later, lack=self._exports.describe_missing(storage, a_round, facts))
        instants = self._sample_times(storage, a_round.tick)
        durations = {label(one.labels, "member"): one for one in storage.named("scrape_duration_seconds")}
        for labels, value in later.values.items():
            last, sampled = self._last.get(labels), instants.get(labels, a_round.tick)
            if last is not None and last.sampled == sampled:
                self._last[labels] = replace(last, value=value, since=since)
                continue
            read = _read_timing(a_round, sampled, durations.get(label(labels, "member")))
            continuous = self._is_continuous(labels, later, facts)
            step = self._compute_step(labels, later, facts, read, continuous=continuous)
            unbroken_since = last.unbroken_since if last is not None and continuous and value >= last.value else a_round.end
            self._last[labels] = _SeriesState(value, sampled, read, since, unbroken_since, step)
        earlier, self._earlier, self._since = self._earlier, later, since
        steps = [step for labels in later.values if (step := self._last[labels].step) is not None]
        if earlier is None:
            return None
        seen = (self._last[labels] for labels in later.values)
        rises = [(one.sampled, one.step.recent, one.step.rise_before) for one in seen if one.step is not None]
        by_member: dict[str, float] = {}
        for labels in later.values:
            if (step := self._last[labels].step) is not None:
                member = label(labels, "member")
                by_member[member] = by_member.get(member, 0) + step.rise
        staggered = bound_staggered_sum(rises, every=self._every)
        return replace(_build_span(earlier, later, steps), staggered=staggered, by_member=by_member)

    def _sample_times(self, storage: Storage, tick: int) -> dict[Labels, int]:
        """Return the timestamp of each series' newest sample at ``tick``."""
        return {
            series.labels: newest[0]
            for selection, offset in self._selections.items()
            for _, series in selection.matching_series(storage)
            if (newest := latest_sample(series, tick - offset, self._evaluator.settings)) is not None
        }

    def _is_continuous(self, labels: Labels, later: _RoundCounters, facts: JournalFacts) -> bool:
        """Return whether a counter series continues from the previous scrape round, without a possible hidden reset.

        It must have been present in that round, and no fault may have restarted its member unnoticed since.
        """
        if self._earlier is None or labels not in self._earlier.values:
            return False
        last, end = self._last[labels], later.round.end
        ended = (
            window for window in facts.windows if window.reverted is not None and last.read.earliest < window.reverted <= end
        )
        unnoticed = tuple(
            one
            for one in ended
            if last.unbroken_since < one.intended and (one.starts or one.moved or _always_stops_members(one))
        )
        return not last.value or label(labels, "member") not in restarted_during(unnoticed, last.since, end)

    def _compute_step(
        self, labels: Labels, later: _RoundCounters, facts: JournalFacts, read: ReadTiming, *, continuous: bool
    ) -> _Step | None:
        """Return the increase of one counter series since its previous sample; None if there is nothing to compare with."""
        earlier, last = self._earlier, self._last.get(labels)
        if earlier is None or (earlier.reason and last is None):
            return None
        rise, doubt = _series_increase(labels, later.values[labels], last, later, facts.windows, continuous=continuous)
        when: _Spans = ((self._since, later.round.end),)
        doubted = when
        if last is not None and (earlier.reason or not continuous):
            unseen, kept = (min(last.since, self._since), later.round.end), 0 < last.value <= later.values[labels]
            when = _counting_periods(label(labels, "member"), *unseen, facts.windows, counter_kept=kept)
            doubted = _counting_periods(label(labels, "member"), *unseen, facts.windows, counter_kept=False)
        if last is None or not self._every:
            return _Step(rise, doubt, when, doubted, (Increase(rise),))
        recent = recent_increases(rise, last.read, read, last.step.recent if last.step else (), every=self._every)
        return _Step(rise, doubt, when, doubted, recent, last.step.rise if last.step else rise)


def _read_timing(a_round: Round, sampled: int, durations: SeriesLike | None) -> ReadTiming:
    """Return when a sample was read from its member, and how long that took.

    Directly scraped samples have the time of the tick, and a server's samples have the start time of its scrape.
    """
    if sampled == a_round.tick <= a_round.start:
        return ReadTiming(a_round.start, a_round.start + a_round.stalled, a_round.took)
    found = latest_sample(durations, sampled, EvaluationSettings()) if durations is not None else None
    seconds = found[1] if found is not None and math.isfinite(found[1]) else 0
    return ReadTiming(sampled, sampled, round(seconds * 10**9))


def _always_stops_members(window: FaultWindow) -> bool:
    """Return whether a fault always stops its members. Others, such as a clock jump, restart one only if it crashed."""
    return window.fault in CATALOGUE and CATALOGUE[window.fault].silences


def _counting_periods(member: str, since: int, until: int, windows: tuple[FaultWindow, ...], *, counter_kept: bool) -> _Spans:
    """Return the time ranges in which a member can have incremented a counter while it was not observed.

    A new process counts from its start. A paused one also reports what it counted between its last scrape and the pause, and so
    does one that may have kept its counter across a restart (``counter_kept``).
    """
    for window in windows:
        if member not in window.members or not window.silences or window.intended > until:
            continue
        if since > (window.acted or window.intended):  # a member can still be scraped while a slow injection is under way
            continue
        if window.starts:
            return ((since if counter_kept else max(since, window.intended), until),)
        back = window.revert_intended
        if _always_stops_members(window) and back is not None and back <= until:
            replaced = not counter_kept and member in restarted_during((window,), since, until)
            return ((back, until),) if replaced else ((since, window.acted or back), (back, until))
    return ((since, until),)


def _read_counters(storage: Storage, evaluator: Evaluator, a_round: Round, windows: tuple[FaultWindow, ...]) -> _RoundCounters:
    """Evaluate a counter query for one scrape round, and return the values by series or why they are unknown.

    ``windows`` are the periods of the run's faults, which explain why a member may be absent.
    """
    unavailable = expected_absent_members(windows, a_round)
    if reason := explain_incomplete_round(a_round, unavailable):
        return _RoundCounters(a_round, {}, reason, unavailable)
    try:
        found = evaluator.at(storage, a_round.tick)
    except EvaluationError as error:
        return _RoundCounters(a_round, {}, f"the query cannot be evaluated: {error}", unavailable)
    samples = found.samples if isinstance(found, Vector) else (Sample((), found.value),)
    for sample in samples:
        if isinstance(value := to_single_number(Vector((sample,))), NoData):
            return _RoundCounters(a_round, {}, value.reason, unavailable)
    if not samples:
        cause = explain_empty(evaluator, evaluator.query.root, storage, a_round.tick)
        return _RoundCounters(a_round, {}, f"the query returned nothing: {cause}", unavailable)
    # Only the stored labels identify the member that a counter belongs to.
    stored = {
        labels: series.labels
        for selection in evaluator.selections.values()
        for labels, series in selection.matching_series(storage)
    }
    return _RoundCounters(a_round, {stored.get(labels, labels): value for labels, value in samples}, "", unavailable)


def _build_span(earlier: _RoundCounters, later: _RoundCounters, steps: list[_Step]) -> CounterSpan:
    """Sum the increases of all counter series between two scrape rounds, and collect why the sum may be too low."""
    start, end = earlier.round.start, later.round.end
    if reason := later.reason or earlier.reason:
        return CounterSpan(tick=later.round.tick, start=start, end=end, increase=None, reason=reason)
    increase, uncertainties = sum((step.rise for step in steps), 0.0), [step.doubt for step in steps]
    missing = later.lack or earlier.lack
    gaps = [
        missing or _describe_vanished_counter(labels, later.held) for labels in earlier.values.keys() - later.values.keys()
    ] or [missing]
    uncertainty = "; ".join(sorted(set(filter(None, (*uncertainties, *gaps)))))
    rose = {span for step in steps if step.rise for span in step.when}
    doubted = {span for step in steps if step.doubt for span in step.doubted}
    bounds = [bound_per_interval(step.recent) for step in steps]
    return CounterSpan(
        tick=later.round.tick,
        start=start,
        end=end,
        increase=increase,
        doubt=uncertainty,
        rose=tuple(sorted(rose)),
        may_have_risen=() if any(gaps) else tuple(sorted(rose | doubted)),
        per_interval=IntervalBounds(*(sum(one[bound] for one in bounds) for bound in range(3))),
    )


def _series_increase(
    labels: Labels,
    value: float,
    last: _SeriesState | None,
    later: _RoundCounters,
    windows: tuple[FaultWindow, ...],
    *,
    continuous: bool,
) -> tuple[float, str]:
    """Return how much a counter series rose since it was last seen, and why that is uncertain (empty if it is not).

    ``continuous`` is true if the series was present in the previous scrape round. ``windows`` are the periods of the run's
    faults, which may explain a reset.
    """
    if last is None:
        return value, ""  # counters are often created with their first event
    before, seen = last.value, last.since
    end = later.round.end
    member = label(labels, "member")
    if value >= before and (continuous or member not in restarted_during(windows, seen, end)):
        return value - before, ""
    if 0 < before <= value:
        return (
            value - before,
            f"{member} was restarted, and its counter went from {before:g} to {value:g}, or from 0 to {value:g}",
        )
    if member in unavailable_during(windows, seen, end):
        return value, ""  # the fault restarted the process, so it counts from zero
    return value, f"the counter of {member or 'the system'} was reset from {before:g} to {value:g}"


def _describe_vanished_counter(labels: Labels, unavailable: frozenset[str]) -> str:
    """Return a message that a counter disappeared; empty if a fault made its member unavailable."""
    member = label(labels, "member")
    return "" if member in unavailable else f"a counter of {member or 'the system'} disappeared"
