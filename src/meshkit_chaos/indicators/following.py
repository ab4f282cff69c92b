"""Round-by-round evaluation of one indicator as good, bad or unknown, with the reason.

A round gives the same result during a run as it does later from the record. It is unknown if a member's scrape failed, unless a
fault made that member unavailable. It is also unknown if an unaffected member responds but omits a metric that it exported in
the baseline. NaN (even in one series that an aggregation would skip), infinities, several series and an empty result are
unknown too, never good. Nothing raises: a query that cannot be evaluated gives unknown points.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple, Protocol

from msgspec import Struct
from msgspec.structs import replace

from meshkit_chaos.indicators.assessment import Assessment, Assessor, fires_despite_silence
from meshkit_chaos.indicators.counters import Counters, CounterSpan
from meshkit_chaos.indicators.duplicate_targets import DuplicateTargets
from meshkit_chaos.indicators.facts import Facts
from meshkit_chaos.indicators.hidden_evidence import assess_with_evidence, may_hide_evidence
from meshkit_chaos.indicators.inputs import SCRAPE, source_of, source_of_series, sources_of
from meshkit_chaos.indicators.probe_rounds import PROBE_DURATION, DurationBounds, despite_missing_results, what_was_received
from meshkit_chaos.indicators.range_gaps import RangeGaps, lookbacks
from meshkit_chaos.indicators.rounds import Attendance, absent_in, silence
from meshkit_chaos.indicators.rule_age import RuleAge
from meshkit_chaos.indicators.sample_age import SampleAge
from meshkit_chaos.journal.samples import Round, Samples
from meshkit_chaos.promql import Evaluator, Labels, PromQLError, SeriesLike, Storage, parse
from meshkit_chaos.promql.label_view import PrometheusView
from meshkit_chaos.slo import Band, Duration, Goodness, Indicator, Probe

_MISSED_ROUNDS: Final = 3
"""The number of rounds that a probe may miss, beyond its timeout, before its last result is out of date."""


class IndicatorPoint(Struct, frozen=True, kw_only=True):
    """An indicator's state in one round or, for an event indicator, since the previous round.

    Times are monotonic ns. ``tick`` is when the round was due, and ``end`` is when its last response arrived. ``start`` is when
    its first request was sent, or that of the previous round for an event indicator, or of the other sources' rounds if the
    query reads any.

    ``value`` is the query's value, or the counter's increase. ``reason`` explains an unknown or bad state. ``lost`` is true if
    the state is unknown because the probe itself failed. ``rose`` holds the time ranges in which a bad increase can have
    happened.
    """

    tick: int
    start: int
    end: int
    value: float | None
    state: Goodness
    reason: str = ""
    lost: bool = False
    rose: tuple[tuple[int, int], ...] = ()


def without_lost(points: Sequence[IndicatorPoint]) -> Sequence[IndicatorPoint]:
    """Remove the baseline points at which the probe itself failed. If fewer than two remain, keep all to show why."""
    kept = [point for point in points if not point.lost]
    return kept if len(kept) >= 2 else points


class Sampled(Storage, Protocol):
    """A store of sampled series that also lists the rounds of each source."""

    def rounds_of(self, source: str) -> Sequence[Round]:
        """Return the rounds of a source so far, oldest first."""
        ...


class Follower:
    """A stateful evaluator of one indicator. Pass it each round of its ``source`` once, oldest first.

    ``probes`` holds all probes of the run by name.
    """

    def __init__(self, indicator: Indicator, probes: Mapping[str, Probe]) -> None:
        self._indicator, self._probes = indicator, probes
        self.source = indicator.source
        self._others: tuple[str, ...] = ()
        self._looking: _Looking | None = None
        self._gaps: RangeGaps | None = None
        try:
            self._query = parse(indicator.query)
        except PromQLError as error:
            self._broken = f"the query cannot be evaluated: {error}"
            return
        self._broken = ""
        self.source = source_of(self._query, given=indicator.source, probes=probes)
        self._others = tuple(sorted(sources_of(self._query, probes) - {self.source}))

    @property
    def sources(self) -> tuple[str, ...]:
        """All sources that the query reads, starting with the one whose rounds are evaluated."""
        return (self.source, *self._others)

    def at(self, sampled: Sampled, a_round: Round, facts: Facts) -> IndicatorPoint | None:
        """Return the indicator's state in the next round; None for a counter's first round, which has no predecessor."""
        if self._broken:
            return unknown(a_round, self._broken)
        if self._looking is None:
            evaluator = Evaluator(self._query, facts.settings(self.source), PrometheusView(self._query, facts.scrape_config))
            every = {one: self._probes[one].every.ns if one in self._probes else facts.scrape_every for one in self.sources}
            if any(lookbacks(self._query.root)) and all(every.values()):
                self._gaps = RangeGaps(self._indicator, evaluator, every, self._probes)
            self._looking = _Looking(self._indicator, evaluator, sampled, a_round, every=every[self.source], gaps=self._gaps)
        if self._gaps is not None:
            self._gaps.follow(sampled.rounds_of, a_round, facts)
        if not self._others:
            return self._looking.at(sampled, a_round, facts)
        known = {source: _last_by(sampled.rounds_of(source), a_round.end) for source in self._others}
        if reason := self._out_of_sight(known, a_round, facts):
            return unknown(a_round, reason)
        starts = [one.start for one in known.values() if one is not None]
        point = self._looking.at(_AsKnown(sampled, known, self._probes), a_round, facts)
        if point is None:
            return None
        return replace(point, start=min(point.start, *starts))

    def _out_of_sight(self, known: Mapping[str, Round | None], a_round: Round, facts: Facts) -> str:
        """Return why another source of the query is unusable (its last round is missing, old or incomplete), or ""."""
        for source, last in known.items():
            if last is None:
                return f"no sample from {source!r} yet"
            probe, age = self._probes[source], a_round.end - last.end
            if age > probe.timeout.ns + _MISSED_ROUNDS * probe.every.ns:
                return f"the last sample from {source!r} is {Duration(age)} old"
            if reason := silence(last, absent_in(facts.windows, last)):
                return reason
        return ""


class _Looking:
    """The checks and the state that are needed to evaluate one indicator from round to round.

    For a finished record, one check that no series disappears can replace a check in every round.
    """

    def __init__(
        self, indicator: Indicator, evaluator: Evaluator, sampled: Sampled, first: Round, *, every: int, gaps: RangeGaps | None
    ) -> None:
        self._indicator, self._evaluator, self._gaps = indicator, evaluator, gaps
        unbroken = False
        if isinstance(sampled, Samples):
            until = max((one.tick for one in sampled.rounds_of(first.source)), default=0)
            unbroken = evaluator.inputs.unbroken(sampled, until, evaluator.settings)
        skip = indicator.missing == "skip"
        attendance = None if skip else Attendance(evaluator, unbroken=unbroken)
        self._attendance = attendance
        self._counters = Counters(evaluator, attendance, every=every) if indicator.kind == "event" else None
        self._age = RuleAge(evaluator, first.source)
        self._sample_age = SampleAge(evaluator, sampling_began=first.start)
        self._assessor = Assessor(indicator, evaluator)
        self._may_hide = may_hide_evidence(evaluator.query)
        self._despite_silence = indicator.alert and fires_despite_silence(evaluator.query)
        self._duplicates = DuplicateTargets(evaluator)
        timed = PROBE_DURATION in evaluator.query.metric_names
        self._durations = DurationBounds(indicator, evaluator.settings) if timed else None
        self._since = first.start

    def at(self, storage: Storage, a_round: Round, facts: Facts) -> IndicatorPoint | None:
        """Return the indicator's state in a round, starting at the earliest time that its values can be from."""
        taken, too_old = self._sample_age.oldest(storage, a_round, facts)
        before, self._since = self._since, min(taken, self._age.since(storage, a_round, facts))
        if too_old := too_old or self._age.doubt(storage, a_round, facts):
            a_round = replace(a_round, doubt=a_round.doubt or too_old)
        if facts.server_every(a_round.source) is not None and (mixed := self._duplicates.reason(storage, a_round.tick)):
            return unknown(a_round, mixed)
        if self._counters is None:
            point = self._state(storage, a_round, facts)
            return point if point.start == self._since else replace(point, start=self._since)
        span = self._counters.at(storage, a_round, facts, since=self._since)
        return None if span is None else _classified(replace(span, start=before), self._indicator.band)

    def _state(self, storage: Storage, a_round: Round, facts: Facts) -> IndicatorPoint:
        """Evaluate a state indicator in one round. The result is unknown if missing data could change it."""
        held = absent_in(facts.windows, a_round) if a_round.failed else frozenset()
        lack = self._attendance.lack(storage, a_round, facts) if self._attendance is not None else ""
        silent = silence(a_round, held)
        if silent and (value := despite_missing_results(self._indicator, storage, a_round)) is not None:
            return _point(a_round, Assessment(value=value, state=self._indicator.band.assess(value)))
        # An alert that fires is bad even if the round is incomplete, unless the gap may be the reason why it fires.
        may_fire = self._indicator.alert and (not silent or self._fires_through(a_round))
        if (silent or lack) and not may_fire:
            return unknown(a_round, silent or lack)
        assess = partial(self._assess, storage=storage, tick=a_round.tick, facts=facts)
        found = assess(self._assessor)
        if (silent or lack) and found.state != "bad":
            return unknown(a_round, silent or lack)
        if self._gaps and found.state != "unknown" and (gap := self._gaps.doubt(found, storage, a_round.tick, facts, assess)):
            return unknown(a_round, gap)
        if self._durations is not None and (doubt := self._durations.doubt(storage, a_round.tick, found.state)):
            return unknown(a_round, doubt)
        return _point(a_round, found)

    def _fires_through(self, a_round: Round) -> bool:
        """Return whether the round's only flaw is failed scrapes, and the alert does not depend on the missing data."""
        return self._despite_silence and not silence(a_round, frozenset(a_round.failed))

    def _assess(self, assessor: Assessor, *, storage: Storage, tick: int, facts: Facts) -> Assessment:
        """Assess the indicator at ``tick``, with corrections if PromQL could overlook evidence in the record."""
        if self._may_hide:
            return assess_with_evidence(assessor, storage, tick, facts, skip=self._indicator.missing == "skip")
        return assessor.at(storage, tick)


def _point(a_round: Round, found: Assessment) -> IndicatorPoint:
    """Combine a round's times and an assessment into an ``IndicatorPoint``."""
    reason = found.reason or (what_was_received(a_round) if found.state == "bad" else "")
    return IndicatorPoint(
        tick=a_round.tick, start=a_round.start, end=a_round.end, value=found.value, state=found.state, reason=reason
    )


def unknown(a_round: Round, reason: str) -> IndicatorPoint:
    """Return an ``IndicatorPoint`` that marks a round as unknown for the given reason."""
    lost = a_round.source != SCRAPE and bool(a_round.failed)
    return IndicatorPoint(
        tick=a_round.tick, start=a_round.start, end=a_round.end, value=None, state="unknown", reason=reason, lost=lost
    )


def _classified(span: CounterSpan, band: Band) -> IndicatorPoint:
    """Compare a counter's increase with the threshold: bad only if that is certain, good only if no more is possible."""
    state = band.assess(span.increase)
    reason = span.reason if state == "unknown" else ""
    if state != "unknown" and span.doubt and not _too_many(span.increase or 0, band):
        state, reason = "unknown", span.doubt
    elif state != "unknown" and not _holds_for_one_interval(span, band):
        state, reason = "unknown", "samples were late or missing, so the increase within one interval is unknown"
    elif state != "unknown" and not _holds_for_all_together(span, band):
        state, reason = "unknown", "the members were scraped at different times, and their rates changed in between"
    rose = span.rose if state == "bad" and band.assess(0) == "good" else ()
    start, end = (min(rose)[0], max(until for _, until in rose)) if rose else (span.start, span.end)
    return IndicatorPoint(tick=span.tick, start=start, end=end, value=span.increase, state=state, reason=reason, rose=rose)


def _holds_for_one_interval(span: CounterSpan, band: Band) -> bool:
    """Return whether a span's state also holds for exactly one interval, which is what the threshold refers to."""
    least, mean, most = span.per_interval
    if band.assess(span.increase) == "good":
        return band.assess(least) == band.assess(most) == "good"
    return band.assess(mean) == band.assess(most) == "bad" and not mean < band.value < most


def _holds_for_all_together(span: CounterSpan, band: Band) -> bool:
    """Return whether a span's state holds although the members were scraped at different times.

    When load moves from one member to another, such scrapes count it twice or not at all.
    """
    if span.staggered is None or _too_many(span.staggered.alone or math.ulp(0), band):  # one series decides, as for `== 0`
        return True
    least, most, _ = span.staggered
    state = band.assess(span.increase)
    return band.assess(least) == band.assess(most) == state and (state == "good" or not least < band.value < most)


def _too_many(increase: float, band: Band) -> bool:
    """Return whether an increase is bad, and any larger one would be too."""
    return band.assess(increase) == "bad" and (band.assess(0) == "good" or increase > band.value)


def _last_by(rounds: Sequence[Round], end: int) -> Round | None:
    """Return the last round that finished before the time ``end``, if any."""
    place = bisect_right(rounds, end, key=lambda one: one.tick)
    while place and rounds[place - 1].end >= end:
        place -= 1
    return rounds[place - 1] if place else None


class _Cut(NamedTuple):
    """The first samples of a series, copied if the series is still growing."""

    labels: Labels
    times: Sequence[int]
    values: Sequence[float]


class _AsKnown:
    """A view of a storage that hides the samples of other sources' rounds that had not finished yet."""

    def __init__(self, storage: Storage, known: Mapping[str, Round | None], probes: Mapping[str, Probe]) -> None:
        self._storage, self._probes = storage, probes
        self._last = {source: last.tick for source, last in known.items() if last is not None}

    def named(self, name: str) -> Sequence[SeriesLike]:
        """Return the series of a metric, each truncated to its source's last finished round."""
        return [self._cut(series) for series in self._storage.named(name)]

    def _cut(self, series: SeriesLike) -> SeriesLike:
        """Return a series without the samples after its source's last finished round."""
        last = self._last.get(source_of_series(series.labels, self._probes))
        if last is None or not series.times or series.times[-1] <= last:
            return series
        count = bisect_right(series.times, last)
        return _Cut(series.labels, series.times[:count], series.values[:count])
