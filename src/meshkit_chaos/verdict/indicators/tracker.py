"""Round-by-round evaluation of one indicator as good, bad or unknown, with the reason.

A round gives the same result during a run as it does later from the record. It is unknown if a member's scrape failed, unless a
fault made that member unavailable. It is also unknown if an unaffected member responds but omits a metric that it exported in
the baseline. NaN (even in one series that an aggregation would skip), infinities, several series and an empty result are
unknown too, never good. Nothing raises: a query that cannot be evaluated gives unknown points.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import dropwhile, pairwise
from operator import attrgetter
from typing import Final, NamedTuple, Protocol

from msgspec.structs import replace

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.slo import Band, Indicator, Probe
from meshkit_chaos.slo.promql import Evaluator, Labels, PromQLError, Series, SeriesLike, Storage, parse
from meshkit_chaos.slo.promql.target_labels import PrometheusView
from meshkit_chaos.verdict.indicators.cached_pages import CachedCounter, PageAges, Pages
from meshkit_chaos.verdict.indicators.completeness import ExportTracker, expected_absent_members, explain_incomplete_round
from meshkit_chaos.verdict.indicators.corrections import assess_with_corrections, may_need_corrections
from meshkit_chaos.verdict.indicators.counters import CounterSpan, CounterTracker
from meshkit_chaos.verdict.indicators.culprits import describe_culprits, is_too_high
from meshkit_chaos.verdict.indicators.duplicate_targets import DuplicateTargets
from meshkit_chaos.verdict.indicators.incomplete_probes import (
    PROBE_DURATION,
    DurationBounds,
    describe_failed_checks,
    value_despite_missing_results,
)
from meshkit_chaos.verdict.indicators.journal_facts import JournalFacts
from meshkit_chaos.verdict.indicators.overlapping_pods import OverlapEvaluator
from meshkit_chaos.verdict.indicators.pending_alerts import PendingAlerts
from meshkit_chaos.verdict.indicators.points import IndicatorPoint
from meshkit_chaos.verdict.indicators.sample_age import RuleAge, SampleAge
from meshkit_chaos.verdict.indicators.sample_gaps import RangeGaps, find_lookbacks
from meshkit_chaos.verdict.indicators.sources import SCRAPE, find_query_sources, primary_source, source_of_series
from meshkit_chaos.verdict.indicators.thresholds import Assessment, Assessor, fires_despite_failed_scrapes
from meshkit_chaos.verdict.journal.samples import Round, Samples

RELAPSE_FACTOR: Final = 3
"""How much longer an indicator must stay good once it has recovered and gone bad again."""

_MAX_MISSED_ROUNDS: Final = 3
"""The number of rounds that a probe may miss, beyond its timeout, before its last result is out of date."""


def drop_lost_points(points: Sequence[IndicatorPoint]) -> Sequence[IndicatorPoint]:
    """Remove an indicator's baseline samples that are unknown because the probe itself could not run.

    If fewer than two would remain, keep all of them to show why.
    """
    kept = [point for point in points if not point.lost]
    return kept if len(kept) >= 2 else points


class RoundStorage(Storage, Protocol):
    """A store of sampled time series that also lists when each source was scraped or probed (its rounds)."""

    def rounds_of(self, source: str) -> Sequence[Round]:
        """Return the sampling rounds so far of a source, which is the metrics scrape or a named probe, oldest first."""
        ...


class IndicatorTracker:
    """Evaluates one indicator (SLI) as good, bad or unknown for each scrape or probe round.

    It keeps state, so pass it each round of its ``source`` once, oldest first. ``probes`` holds all probes of the run by name.
    """

    def __init__(self, indicator: Indicator, probes: Mapping[str, Probe]) -> None:
        self._indicator, self._probes = indicator, probes
        self.source = indicator.source
        self._other_sources: tuple[str, ...] = ()
        self._round_evaluator: _RoundEvaluator | None = None
        self._gaps: RangeGaps | None = None
        self._pending: PendingAlerts | None = None
        self._first_tick: int | None = None
        try:
            self._query = parse(indicator.query)
        except PromQLError as error:
            self._parse_error = f"the query cannot be evaluated: {error}"
            return
        self._parse_error = ""
        self.source = primary_source(self._query, default=indicator.source, probes=probes)
        self._other_sources = tuple(sorted(find_query_sources(self._query, probes) - {self.source}))

    @property
    def sources(self) -> tuple[str, ...]:
        """The names of the scrape and probes that the indicator's query reads, starting with the one that sets its schedule."""
        return (self.source, *self._other_sources)

    def at(self, storage: RoundStorage, a_round: Round, facts: JournalFacts) -> IndicatorPoint | None:
        """Evaluate the indicator for the next scrape or probe round, and return its value and state.

        Return None for a counter's first round, which has no predecessor.
        """
        point = self._evaluate(storage, a_round, facts)
        if point is not None and self._blames_failed_checks_wrongly(point, a_round):
            point = replace(point, reason=self.name_culprits(storage, point, facts) or point.reason)
        if point is None or not (self._indicator.pending_for or self._indicator.keep_firing_for):
            return point
        self._pending = self._pending or PendingAlerts(self._indicator, had_a_past=facts.had_a_past)
        return self._pending.advance(point)

    def _blames_failed_checks_wrongly(self, point: IndicatorPoint, a_round: Round) -> bool:
        """Return whether a bad point lists the failed checks although it may be the successful ones that were too many."""
        return (
            point.state == "bad"
            and point.value is not None
            and bool(a_round.received)
            and is_too_high(point.value, self._indicator.band)
            and PROBE_DURATION not in self._query.metric_names
        )

    def _evaluate(self, storage: RoundStorage, a_round: Round, facts: JournalFacts) -> IndicatorPoint | None:
        if self._parse_error:
            return unknown_point(a_round, self._parse_error)
        if self._round_evaluator is None:
            self._first_tick = a_round.tick
            evaluator = self._build_evaluator(facts)
            every = {one: self._probes[one].every.ns if one in self._probes else facts.scrape_every for one in self.sources}
            if any(find_lookbacks(self._query.root)) and all(every.values()):
                self._gaps = RangeGaps(self._indicator, evaluator, every, self._probes)
            self._round_evaluator = _RoundEvaluator(
                self._indicator,
                evaluator,
                storage,
                a_round,
                every=every[self.source],
                gaps=self._gaps,
                page_age=facts.page_age if self.source == SCRAPE else 0,
            )
        if self._gaps is not None:
            self._gaps.record_gaps(storage.rounds_of, a_round, facts)
        if not self._other_sources:
            return self._round_evaluator.at(storage, a_round, facts)
        known = {source: _last_round_before(storage.rounds_of(source), a_round) for source in self._other_sources}
        if reason := self._check_other_sources(known, a_round, facts):
            return unknown_point(a_round, reason)
        others = [one for one in known.values() if one is not None]
        view = _TruncatedStorage(storage, known, self._probes)
        point = self._round_evaluator.at(view, a_round, facts)
        if point is None:
            return None
        oldest = min(others, key=lambda one: one.tick)
        all_began = all(storage.rounds_of(source)[0].tick <= oldest.tick for source in self.sources)
        if all_began and self._changed_since(oldest, point, view, facts):
            reason = f"it changed, and the probe {oldest.source!r} has not been sampled since; lower that probe's `every`"
            return replace(unknown_point(a_round, reason), lost=point.state == "good")
        requested = min(point.requested, *(one.start for one in others))
        return replace(point, start=min(point.start, requested), cached=max(0, requested - point.start))

    def name_culprits(self, storage: Storage, point: IndicatorPoint, facts: JournalFacts) -> str:
        """Describe the members that made a bad point's value too high or too low, or return an empty string."""
        if self._parse_error or point.value is None or self._indicator.alert or self._indicator.kind != "state":
            return ""
        make_evaluator = partial(self._build_evaluator, facts)
        return describe_culprits(make_evaluator, storage, point.tick, value=point.value, band=self._indicator.band)

    def _build_evaluator(self, facts: JournalFacts) -> Evaluator:
        return Evaluator(
            self._query, facts.settings(self.source, self._first_tick), PrometheusView(self._query, facts.scrape_config)
        )

    def _changed_since(self, oldest: Round, point: IndicatorPoint, storage: Storage, facts: JournalFacts) -> bool:
        """Return whether a state differs from that at the time of its oldest input.

        Values from before and after a change can combine to a state that the system never had.
        """
        if self._indicator.kind != "state" or point.state == "unknown" or oldest.tick == point.tick:
            return False
        assessor = Assessor(self._indicator, self._build_evaluator(facts))
        return assessor.at(storage, oldest.tick).state != assessor.at(storage, point.tick).state

    def _check_other_sources(self, last_rounds: Mapping[str, Round | None], a_round: Round, facts: JournalFacts) -> str:
        """Return why one of the additional probes that the indicator's query reads is unusable, or an empty string.

        A probe is unusable if its latest results in ``last_rounds`` are missing, old or incomplete.
        """
        for source, last in last_rounds.items():
            if last is None:
                return f"no sample from {source!r} yet"
            probe, age = self._probes[source], a_round.start - last.end
            if age > probe.timeout.ns + _MAX_MISSED_ROUNDS * probe.every.ns:
                return f"the last sample from {source!r} is {format_duration(age)} old"
            if reason := explain_incomplete_round(last, expected_absent_members(facts.windows, last)):
                return reason
        return ""


class _RoundEvaluator:
    """Evaluates one indicator for each scrape or probe round, with the checks for missing or outdated data.

    For a finished run, one check that no series disappears can replace a check in every round.
    """

    def __init__(
        self,
        indicator: Indicator,
        evaluator: Evaluator,
        storage: RoundStorage,
        first: Round,
        *,
        every: int,
        gaps: RangeGaps | None,
        page_age: int,
    ) -> None:
        self._indicator, self._evaluator, self._gaps = indicator, evaluator, gaps
        continuous = False
        if isinstance(storage, Samples):
            until = max((one.tick for one in storage.rounds_of(first.source)), default=0)
            continuous = evaluator.inputs.are_continuous(storage, until, evaluator.settings)
        skip = indicator.missing == "skip"
        exports = None if skip else ExportTracker(evaluator, continuous=continuous)
        self._exports = exports
        self._counters = CounterTracker(evaluator, exports, every=every) if indicator.kind == "event" else None
        self._rule_age = RuleAge(evaluator, first.source)
        self._sample_age = SampleAge(evaluator, sampling_began=first.start)
        self._assessor = Assessor(indicator, evaluator)
        self._may_hide = may_need_corrections(evaluator.query)
        self._trust_firing = indicator.alert and fires_despite_failed_scrapes(evaluator.query)
        self._duplicates = DuplicateTargets(evaluator)
        timed = PROBE_DURATION in evaluator.query.metric_names
        self._durations = DurationBounds(indicator, evaluator.settings) if timed else None
        self._since, self._cached = first.start, 0
        self._page_ages = PageAges(evaluator.query, max_age=page_age) if page_age else None
        self._cached_counter = CachedCounter(indicator.band, every=every, max_age=page_age) if page_age else None
        self._overlap = OverlapEvaluator(indicator, evaluator)

    def at(self, storage: Storage, a_round: Round, facts: JournalFacts) -> IndicatorPoint | None:
        """Return the indicator's good, bad or unknown result for a scrape or probe round.

        The result's start is the earliest time that its values can be from. Return None for a counter's first round.
        """
        point = self._evaluate_members(storage, a_round, facts)
        members_only = Assessment(point.state, point.value) if point else Assessment("unknown")
        if (corrected := self._overlap.correct(storage, a_round, members_only)) is None or point is None:
            return point
        counted = self._counters is not None and corrected.state == "bad"
        rose = ((point.start, point.end),) if counted else ()
        return replace(point, state=corrected.state, value=corrected.value, reason=corrected.reason, rose=rose)

    def _evaluate_members(self, storage: Storage, a_round: Round, facts: JournalFacts) -> IndicatorPoint | None:
        oldest, too_old = self._sample_age.find_oldest(storage, a_round, facts)
        pages = self._page_ages.at(storage, a_round) if self._page_ages else Pages(a_round.start)
        before, cached_before = self._since, self._cached
        self._since = min(oldest, pages.since, self._rule_age.since(storage, a_round, facts))
        self._cached = a_round.start - self._since if self._page_ages else 0
        if too_old := too_old or self._rule_age.find_doubt(storage, a_round, facts):
            a_round = replace(a_round, doubt=a_round.doubt or too_old)
        if facts.server_interval(a_round.source) is not None and (mixed := self._duplicates.reason(storage, a_round.tick)):
            return unknown_point(a_round, mixed)
        if self._counters is None:
            point = self._evaluate_state(storage, a_round, facts)
            return point if point.start == self._since else replace(point, start=self._since, cached=self._cached)
        span = self._counters.at(storage, a_round, facts, since=self._since)
        if span is None:
            return None
        span = replace(span, start=before)
        point = replace(_classify_span(span, self._indicator.band), cached=cached_before)
        if self._cached_counter is None:
            return point
        return self._cached_counter.correct(point, span, pages._replace(since=self._since))

    def _evaluate_state(self, storage: Storage, a_round: Round, facts: JournalFacts) -> IndicatorPoint:
        """Evaluate an indicator of a current state, not of counted events, for one scrape or probe round.

        The result is unknown if missing data could change it.
        """
        unavailable = expected_absent_members(facts.windows, a_round) if a_round.failed else frozenset()
        missing = self._exports.describe_missing(storage, a_round, facts) if self._exports is not None else ""
        incomplete = explain_incomplete_round(a_round, unavailable)
        if incomplete and (value := value_despite_missing_results(self._indicator, storage, a_round)) is not None:
            return _make_point(a_round, Assessment(value=value, state=self._indicator.band.assess(value)))
        # An alert that fires is bad even if the round is incomplete, unless the gap may be the reason why it fires.
        may_fire = self._indicator.alert and (not incomplete or self._can_trust_firing(a_round))
        if (incomplete or missing) and not may_fire:
            return unknown_point(a_round, incomplete or missing)
        assess = partial(self._assess, storage=storage, tick=a_round.tick, facts=facts)
        assessment = assess(self._assessor)
        if (incomplete or missing) and assessment.state != "bad":
            return unknown_point(a_round, incomplete or missing)
        if (
            self._gaps
            and assessment.state != "unknown"
            and (gap := self._gaps.find_doubt(assessment, storage, a_round.tick, facts, assess))
        ):
            return unknown_point(a_round, gap)
        if self._durations is not None and (uncertainty := self._durations.find_doubt(storage, a_round.tick, assessment.state)):
            return unknown_point(a_round, uncertainty)
        return _make_point(a_round, assessment)

    def _can_trust_firing(self, a_round: Round) -> bool:
        """Return whether a firing alert can be believed although the scrape round is incomplete.

        That is so if failed scrapes are the round's only flaw, and the alert does not depend on the missing data.
        """
        return self._trust_firing and not explain_incomplete_round(a_round, frozenset(a_round.failed))

    def _assess(self, assessor: Assessor, *, storage: Storage, tick: int, facts: JournalFacts) -> Assessment:
        """Evaluate the indicator as good, bad or unknown at the time ``tick``.

        The inputs are corrected if PromQL could overlook recorded evidence, such as a counter increase during a gap.
        """
        if self._may_hide:
            return assess_with_corrections(assessor, storage, tick, facts, skip_missing=self._indicator.missing == "skip")
        return assessor.at(storage, tick)


def _make_point(a_round: Round, assessment: Assessment) -> IndicatorPoint:
    """Build an indicator's result for a scrape or probe round from the round's times and the assessed value and state."""
    reason = assessment.reason or (describe_failed_checks(a_round) if assessment.state == "bad" else "")
    return IndicatorPoint(
        tick=a_round.tick,
        start=a_round.start,
        end=a_round.end,
        value=assessment.value,
        state=assessment.state,
        reason=reason,
        series=assessment.series,
    )


def unknown_point(a_round: Round, reason: str) -> IndicatorPoint:
    """Return an indicator's result for a scrape or probe round as unknown (neither good nor bad), with the reason."""
    lost = a_round.source != SCRAPE and bool(a_round.failed)
    return IndicatorPoint(
        tick=a_round.tick, start=a_round.start, end=a_round.end, value=None, state="unknown", reason=reason, lost=lost
    )


def _classify_span(span: CounterSpan, band: Band) -> IndicatorPoint:
    """Classify a counter's increase between two scrapes as good, bad or unknown against the threshold ``band``.

    It is bad only if that is certain, and good only if the true increase cannot be larger.
    """
    state = band.assess(span.increase)
    reason = span.reason if state == "unknown" else ""
    doubtful = state != "unknown" and bool(span.doubt) and not _exceeds_threshold(span.increase or 0, band)
    if doubtful:
        state, reason = "unknown", span.doubt
    elif state != "unknown" and not _holds_for_one_interval(span, band):
        state, reason = "unknown", "samples were late or missing, so the increase within one interval is unknown"
    elif state != "unknown" and not _holds_despite_staggering(span, band):
        state, reason = "unknown", "the members were scraped at different times, and their rates changed in between"
    rose = span.rose if state == "bad" and band.assess(0) == "good" else ()
    start, end = (min(rose)[0], max(until for _, until in rose)) if rose else (span.start, span.end)
    rose = span.may_have_risen if doubtful and band.assess(0) == "good" else rose
    return IndicatorPoint(tick=span.tick, start=start, end=end, value=span.increase, state=state, reason=reason, rose=rose)


def _holds_for_one_interval(span: CounterSpan, band: Band) -> bool:
    """Return whether a counter's increase stays equally good or bad when scaled to exactly one sampling interval.

    The threshold ``band`` refers to one interval, but samples may be late or missing.
    """
    least, mean, most = span.per_interval
    if band.assess(span.increase) == "good":
        return band.assess(least) == band.assess(most) == "good"
    return band.assess(mean) == band.assess(most) == "bad" and not mean < band.value < most


def _holds_despite_staggering(span: CounterSpan, band: Band) -> bool:
    """Return whether a counter increase is certainly good or bad although the members were scraped at different times.

    ``band`` is the threshold. When load moves from one member to another, such scrapes count it twice or not at all.
    """
    if span.staggered is None or _exceeds_threshold(
        span.staggered.alone or math.ulp(0), band
    ):  # one series decides, as for `== 0`
        return True
    least, most, _ = span.staggered
    state = band.assess(span.increase)
    return band.assess(least) == band.assess(most) == state and (state == "good" or not least < band.value < most)


def _exceeds_threshold(increase: float, band: Band) -> bool:
    """Return whether a counter's increase violates the threshold ``band``, and any larger increase would too."""
    return band.assess(increase) == "bad" and (band.assess(0) == "good" or increase > band.value)


def _last_round_before(rounds: Sequence[Round], evaluated: Round) -> Round | None:
    """Return the round of another probe that a query reads during the round ``evaluated``, if any.

    A query cannot see a round that was due later, even if that round finished first.
    """
    index = bisect_right(rounds, evaluated.tick, key=lambda one: one.tick)
    while index and rounds[index - 1].end >= evaluated.end:
        index -= 1
    return rounds[index - 1] if index else None


class _TruncatedSeries(NamedTuple):
    """The first samples of a series, copied if the series is still growing."""

    labels: Labels
    times: Sequence[int]
    values: Sequence[float]


class _TruncatedStorage:
    """A view of a time series store that hides samples from probe rounds that had not finished at the evaluated time."""

    def __init__(self, storage: Storage, last_rounds: Mapping[str, Round | None], probes: Mapping[str, Probe]) -> None:
        self._storage, self._probes = storage, probes
        self._last = {source: last.tick for source, last in last_rounds.items() if last is not None}

    def named(self, name: str) -> Sequence[SeriesLike]:
        """Return the series of a metric, each cut off after the last finished round of the probe that produced it."""
        return [self._truncate(series) for series in self._storage.named(name)]

    def _truncate(self, series: SeriesLike) -> SeriesLike:
        """Return a series without the samples after the last finished round of the probe that produced it."""
        last = self._last.get(source_of_series(series.labels, self._probes))
        if last is None or not series.times or (isinstance(series, Series) and series.times[-1] <= last):
            return series
        count = bisect_right(series.times, last)
        return _TruncatedSeries(series.labels, series.times[:count], series.values[:count])


def is_unstable(points: Sequence[IndicatorPoint], *, since: int, lasting: int) -> bool:
    """Return whether an indicator was bad in the last ``lasting`` ns of its samples, or relapsed in a longer period.

    A relapse is an outage after a good sample from ``since`` on. One bad sample is no outage, because it may be noise.
    """
    known = [
        point for point in points[bisect_left(points, since - lasting, key=attrgetter("tick")) :] if point.state != "unknown"
    ]
    recovered = dropwhile(lambda point: point.start < since or point.state != "good", known)
    relapses = [second.tick for first, second in pairwise(recovered) if first.state == second.state == "bad"]
    return any(point.state == "bad" and point.tick > points[-1].tick - lasting for point in known) or any(
        tick > points[-1].tick - RELAPSE_FACTOR * lasting for tick in relapses
    )
