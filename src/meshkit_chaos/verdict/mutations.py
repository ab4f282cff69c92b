"""Mutation testing for objectives: distorts a recorded run's samples in memory, and evaluates them again.

An objective that still passes although its indicator never recovered, vanished or never moved is a defect of the scenario: its
query or limits do not measure what they claim. Samples are distorted, not verdicts, so the query is tested too. The record
itself is unchanged.

A mutation changes the series that the indicator's query selects, from the injection or revert that the objective counts from
(for ``stay``, within its phase). Bad values are found by trial: those of the last bad round, then zero, huge, rising and absent
values.
"""

import math
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final, Literal

from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Indicator, Objective
from meshkit_chaos.slo.promql import STALE, PromQLError, Series, is_stale, parse
from meshkit_chaos.slo.promql.target_labels import PrometheusView
from meshkit_chaos.verdict.indicators import JournalFacts
from meshkit_chaos.verdict.journal.record import Record, phase_spans
from meshkit_chaos.verdict.journal.samples import Samples
from meshkit_chaos.verdict.model import VerdictName
from meshkit_chaos.verdict.objectives.dispatch import judge_objective
from meshkit_chaos.verdict.objectives.origins import find_main_origin
from meshkit_chaos.verdict.series import sampling_interval, series_of

MutationName = Literal["never recovers", "recovers late", "vanishes", "is NaN", "stays flat", "is not sampled"]
MUTATIONS: Final[dict[MutationName, str]] = {
    "never recovers": "the indicator turns bad at the injection or revert and stays bad (for stay: during the whole phase)",
    "recovers late": "the indicator is bad until just after the limit (does not apply to stay)",
    "vanishes": "the indicator's series disappear at the injection or revert",
    "is NaN": "the indicator's series are NaN from the injection or revert onwards",
    "stays flat": "the indicator's series keep their values from before the fault",
    "is not sampled": "sampling stops at the injection or revert, as if the monitoring had crashed",
}
_LATE_ROUNDS: Final = 3
_HUGE: Final = 1e6
_RISE_PER_SECOND: Final = 1e4
_MAX_GOOD_SHARE: Final = 0.5  # a range query takes a while to turn bad
Distortion = Callable[[Series, int, float], float | None]
"""A function from (series, time, recorded value) to the replacement value, or None for no sample.

The recorded value is the staleness marker where the series had no sample.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Mutant:
    """The result of evaluating one objective (SLO) on a run's samples after they were deliberately distorted.

    This is mutation testing for objectives. ``must`` is true if the objective has to detect this distortion, so that a pass
    would be a defect of the scenario.
    """

    objective: str
    mutation: MutationName
    verdict: VerdictName
    sentence: str
    must: bool

    @property
    def survives(self) -> bool:
        """Whether the objective (SLO) still passes although the samples were distorted in a way that it should detect."""
        return self.must and self.verdict == "pass"


@dataclass(frozen=True, slots=True)
class _Period:
    """The half-open time range in which samples are distorted."""

    begin: int
    end: int

    def contains(self, t: int) -> bool:
        return self.begin <= t < self.end


def evaluate_mutants(record: Record, *, scenario: Scenario | None = None) -> Iterator[Mutant]:
    """Mutation-test a run's objectives: distort the recorded samples, and yield each objective's new result.

    Only non-informational objectives that passed are tested, each with every distortion that applies to it.
    """
    started = record.started
    if started is None:
        return
    chosen = scenario or started.plan.scenario
    for objective in chosen.objectives:
        indicator = next((known for known in chosen.indicators if known.name == objective.indicator), None)
        if objective.type.measures in ("loss", "requests", "growth", "other"):
            continue  # the mutations assume that a bad indicator fails the objective
        if objective.informational or indicator is None or judge_objective(record, objective, chosen).verdict != "pass":
            continue
        for name, changed in _mutate_record(record, objective, indicator):
            finding = judge_objective(changed, objective, chosen)
            yield Mutant(
                objective=objective.id,
                mutation=name,
                verdict=finding.verdict,
                sentence=finding.sentence,
                must=name != "stays flat" or (objective.type.measures == "recovery" and objective.disturbance == "required"),
            )


def _mutate_record(record: Record, objective: Objective, indicator: Indicator) -> Iterator[tuple[MutationName, Record]]:
    """Yield the name of each way to distort an indicator's samples, with a copy of the record that is distorted so.

    Only the distortions that apply to the objective are used, such as "never recovers". They test whether it can fail.
    """
    period = _mutation_period(record, objective)
    if period is None:
        return
    yield "never recovers", _make_bad(record, indicator, period)
    late = _late_recovery_period(record, objective, indicator, period)
    if late is not None:
        yield "recovers late", _make_bad(record, indicator, late)
    yield "vanishes", _distort_record(record, indicator, period, _where_present(lambda _t, _value: None))
    yield "is NaN", _distort_record(record, indicator, period, _where_present(lambda _t, _value: math.nan))
    flat = _Period(_fault_start(record, objective, period), period.end)
    yield "stays flat", _distort_record(record, indicator, flat, _repeat_value_before(flat.begin))
    yield "is not sampled", _drop_rounds(record, indicator, period)


def _mutation_period(record: Record, objective: Objective) -> _Period | None:
    """Return the period in which to distort samples, to test whether an objective can fail.

    It is the phase of a ``stay`` objective, or else everything after the injection or revert.
    """
    last = record.entries[-1].t + 1
    if objective.type.measures == "share":
        spans = [span for span in phase_spans(record) if span.phase == objective.during or objective.type.invariant]
        return _Period(spans[0].start, spans[-1].end) if spans else None
    origin = find_main_origin(record, objective)
    return None if isinstance(origin, str) else _Period(origin.begun, last)


def _fault_start(record: Record, objective: Objective, period: _Period) -> int:
    """Return when the injection that an objective is measured from began.

    For a ``stay`` objective, or if there was no injection, return the start of ``period``.
    """
    origin = find_main_origin(record, objective) if objective.type.measures == "recovery" else ""
    return period.begin if isinstance(origin, str) else origin.since


def _late_recovery_period(record: Record, objective: Objective, indicator: Indicator, period: _Period) -> _Period | None:
    """Return the period in which an indicator must be bad to simulate a recovery that just misses the time limit.

    It is the part of ``period`` that ends a few samples after the objective's limit, or None if there is no limit.
    """
    origin = find_main_origin(record, objective) if objective.type.measures == "recovery" else ""
    if isinstance(origin, str) or objective.within is None:
        return None
    until = origin.acknowledged + objective.within.ns + _LATE_ROUNDS * sampling_interval(record, indicator)
    return _Period(period.begin, min(until, period.end))


def _make_bad(record: Record, indicator: Indicator, period: _Period) -> Record:
    """Return a copy of the record whose samples are distorted so that the indicator is bad during the period.

    Several distortions are tried, and the first that works is used. If none does, use the first one that leaves the indicator
    good: an objective that passes there can never fail.
    """
    fallback = None
    changed = record
    for distortion in _candidate_distortions(record, indicator, period):
        changed = _distort_record(record, indicator, period, distortion)
        states = [point.state for point in series_of(changed, indicator) if period.begin <= point.requested < period.end]
        if states and states[-1] == "bad" and states.count("good") <= _MAX_GOOD_SHARE * len(states):
            return changed
        if fallback is None and states and states[-1] == "good":
            fallback = changed
    return fallback or changed


def _candidate_distortions(record: Record, indicator: Indicator, period: _Period) -> Iterator[Distortion]:
    """Yield functions that replace recorded sample values and may make an indicator bad, for mutation testing.

    They produce the values of its last bad sample, then zero, huge, rising and absent values.
    """
    bad = [point.tick for point in series_of(record, indicator) if point.state == "bad"]
    if bad and indicator.kind == "state":
        inside = [tick for tick in bad if period.contains(tick)]
        yield _repeat_value_at((inside or bad)[-1])
    yield _where_present(lambda _t, _value: 0.0)
    yield _where_present(lambda _t, _value: _HUGE)
    yield _where_present(lambda t, value: value + _RISE_PER_SECOND * (t - period.begin) / 1e9)
    yield _where_present(lambda _t, _value: None)


def _where_present(transform: Callable[[int, float], float | None]) -> Distortion:
    """Return a function that replaces a series' samples with ``transform(time, value)``, and leaves gaps as they are."""
    return lambda _series, t, recorded: None if is_stale(recorded) else transform(t, recorded)


def _repeat_value_at(tick: int) -> Distortion:
    """Return a function that replaces a series' samples with its value at the time ``tick``, or removes them if none."""
    return lambda series, _t, _recorded: _value_at(series, tick)


def _repeat_value_before(before: int) -> Distortion:
    """Return a function that replaces a series' samples with its last value before a time, or removes them if none."""
    last: dict[int, float] = {}

    def last_value(series: Series, _t: int, _recorded: float) -> float | None:
        """Return the series' cached last value before the cut-off, or None if it had none."""
        if id(series) not in last:
            past = [found for time, found in zip(series.times, series.values, strict=True) if time < before]
            last[id(series)] = past[-1] if past else STALE
        return None if is_stale(last[id(series)]) else last[id(series)]

    return last_value


def _value_at(series: Series, tick: int) -> float | None:
    """Return the value of a series at exactly ``tick``, or None if it is missing or stale."""
    index = bisect_left(series.times, tick)
    present = index < len(series.times) and series.times[index] == tick
    return series.values[index] if present and not is_stale(series.values[index]) else None


def _distort_record(record: Record, indicator: Indicator, period: _Period, distortion: Distortion) -> Record:
    """Return a copy of the record in which ``distortion`` replaces the values that an indicator reads in ``period``."""
    try:
        query = parse(indicator.query)
    except PromQLError:
        return record
    ticks = tuple(a_round.tick for a_round in record.samples.rounds.get(indicator.source, ()) if period.contains(a_round.tick))
    view = PrometheusView(query, JournalFacts(record.entries).scrape_config)

    def is_selected(candidate: Series) -> bool:
        return any(view.selects(selector, candidate.labels) for selector in query.selectors)

    series = {
        name: tuple(_distort_series(one, ticks, period, distortion) if is_selected(one) else one for one in group)
        for name, group in record.samples.series.items()
    }
    return replace(record, samples=Samples(rounds=record.samples.rounds, series=series))


def _distort_series(series: Series, ticks: Sequence[int], period: _Period, distortion: Distortion) -> Series:
    """Return a copy of a series whose samples in ``period`` are replaced by the result of ``distortion`` at ``ticks``."""
    recorded = dict(zip(series.times, series.values, strict=True))
    changed = {time: found for time, found in recorded.items() if not period.contains(time)}
    for tick in ticks:
        new = distortion(series, tick, recorded.get(tick, STALE))
        changed[tick] = STALE if new is None else new
    times = tuple(sorted(changed))
    return Series(series.labels, times, tuple(changed[time] for time in times))


def _drop_rounds(record: Record, indicator: Indicator, period: _Period) -> Record:
    """Return a copy of the record in which the indicator's source was not scraped or probed during the period."""
    rounds = {
        source: tuple(one for one in group if source != indicator.source or not period.contains(one.tick))
        for source, group in record.samples.rounds.items()
    }
    return replace(record, samples=Samples(rounds=rounds, series=record.samples.series))
