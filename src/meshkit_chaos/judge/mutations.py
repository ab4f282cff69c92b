"""Mutation testing for objectives: distorts a recorded run's samples in memory, and evaluates them again.

An objective that still passes although its indicator never recovered, vanished or never moved is a defect of the scenario: its
query or limits do not measure what they claim. Samples are distorted, not verdicts, so the query is tested too. The record
itself is unchanged.

A mutation changes the series that the indicator's query selects, from the injection or revert that the objective counts from
(for ``stay``, within its phase). Bad values are found by trial: those of the last bad round, then zero, huge, rising and absent
values.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final, Literal

from meshkit_chaos.indicators import Facts
from meshkit_chaos.journal.record import Record, phase_spans
from meshkit_chaos.journal.samples import Samples
from meshkit_chaos.judge.indicators import every_of, series_of
from meshkit_chaos.judge.objectives import judge_objective
from meshkit_chaos.judge.observation import act_of
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.promql import STALE, PromQLError, Series, is_stale, parse
from meshkit_chaos.promql.label_view import PrometheusView
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Indicator, Objective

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
_RISE: Final = 1e4
_MOST_GOOD: Final = 0.5  # a range query takes a while to turn bad
Value = Callable[[Series, int, float], float | None]
"""A function from (series, time, recorded value) to the replacement value, or None for no sample.

The recorded value is the staleness marker where the series had no sample.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Mutant:
    """The result of evaluating one objective under one mutation. ``must``: a pass would be a defect of the scenario."""

    objective: str
    mutation: MutationName
    verdict: VerdictName
    sentence: str
    must: bool

    @property
    def survives(self) -> bool:
        """Whether the objective still passes under a mutation that it should have detected."""
        return self.must and self.verdict == "pass"


@dataclass(frozen=True, slots=True)
class _Stretch:
    """The half-open time range in which samples are distorted."""

    begin: int
    end: int

    def holds(self, t: int) -> bool:
        return self.begin <= t < self.end


def mutants(record: Record, *, scenario: Scenario | None = None) -> Iterator[Mutant]:
    """Yield the result of every applicable mutation for each non-informational objective that passed."""
    started = record.started
    if started is None:
        return
    chosen = scenario or started.plan.scenario
    for objective in chosen.objectives:
        indicator = next((known for known in chosen.indicators if known.name == objective.indicator), None)
        if objective.informational or indicator is None or judge_objective(record, objective, chosen).verdict != "pass":
            continue
        for name, changed in _distorted(record, objective, indicator):
            finding = judge_objective(changed, objective, chosen)
            yield Mutant(
                objective=objective.id,
                mutation=name,
                verdict=finding.verdict,
                sentence=finding.sentence,
                must=name != "stays flat" or (objective.type.measures == "time" and objective.disturbance == "required"),
            )


def _distorted(record: Record, objective: Objective, indicator: Indicator) -> Iterator[tuple[MutationName, Record]]:
    """Yield each applicable mutation for an objective, with a copy of the record that has the distorted samples."""
    whole = _stretch(record, objective)
    if whole is None:
        return
    yield "never recovers", _made_bad(record, indicator, whole)
    late = _late(record, objective, indicator, whole)
    if late is not None:
        yield "recovers late", _made_bad(record, indicator, late)
    yield "vanishes", _changed(record, indicator, whole, _where_it_was(lambda _t, _value: None))
    yield "is NaN", _changed(record, indicator, whole, _where_it_was(lambda _t, _value: math.nan))
    flat = _Stretch(_fault_began(record, objective, whole), whole.end)
    yield "stays flat", _changed(record, indicator, flat, _kept(flat.begin))
    yield "is not sampled", _silenced(record, indicator, whole)


def _stretch(record: Record, objective: Objective) -> _Stretch | None:
    """Return the period to distort: the phase of a ``stay`` objective, or everything after the injection or revert."""
    last = record.entries[-1].t + 1
    if objective.type.measures == "share":
        spans = [span for span in phase_spans(record) if span.phase == objective.during]
        return _Stretch(spans[0].start, spans[-1].end) if spans else None
    act = act_of(record, objective)
    return None if isinstance(act, str) else _Stretch(act.begun, last)


def _fault_began(record: Record, objective: Objective, whole: _Stretch) -> int:
    """Return when the objective's fault was intended, or the start of ``period`` for a ``stay`` objective."""
    act = act_of(record, objective) if objective.type.measures == "time" else ""
    return whole.begin if isinstance(act, str) else act.since


def _late(record: Record, objective: Objective, indicator: Indicator, whole: _Stretch) -> _Stretch | None:
    """Return the part of ``period`` that ends a few rounds after the objective's limit, or None without a limit."""
    act = act_of(record, objective) if objective.type.measures == "time" else ""
    if isinstance(act, str) or objective.within is None:
        return None
    until = act.acknowledged + objective.within.ns + _LATE_ROUNDS * every_of(record, indicator)
    return _Stretch(whole.begin, min(until, whole.end))


def _made_bad(record: Record, indicator: Indicator, stretch: _Stretch) -> Record:
    """Return the record under the first distortion that makes the indicator bad during the period.

    If none does, use the first one that leaves it good: an objective that passes there can never fail.
    """
    known = None
    changed = record
    for value in _bad_values(record, indicator, stretch):
        changed = _changed(record, indicator, stretch, value)
        states = [point.state for point in series_of(changed, indicator) if stretch.begin <= point.start < stretch.end]
        if states and states[-1] == "bad" and states.count("good") <= _MOST_GOOD * len(states):
            return changed
        if known is None and states and states[-1] == "good":
            known = changed
    return known or changed


def _bad_values(record: Record, indicator: Indicator, stretch: _Stretch) -> Iterator[Value]:
    """Yield distortions that may make an indicator bad: its last bad values, then zero, huge, rising and absent."""
    bad = [point.tick for point in series_of(record, indicator) if point.state == "bad"]
    if bad and indicator.kind == "state":
        inside = [tick for tick in bad if stretch.holds(tick)]
        yield _held((inside or bad)[-1])
    yield _where_it_was(lambda _t, _value: 0.0)
    yield _where_it_was(lambda _t, _value: _HUGE)
    yield _where_it_was(lambda t, value: value + _RISE * (t - stretch.begin) / 1e9)
    yield _where_it_was(lambda _t, _value: None)


def _where_it_was(value: Callable[[int, float], float | None]) -> Value:
    """Return a distortion that applies ``transform`` to (time, value) only where the series has a sample."""
    return lambda _series, t, recorded: None if is_stale(recorded) else value(t, recorded)


def _held(tick: int) -> Value:
    """Return a distortion that repeats each series' value at ``tick``, or its absence at that time."""
    return lambda series, _t, _recorded: _at(series, tick)


def _kept(before: int) -> Value:
    """Return a distortion that repeats each series' last value before a time, or its absence."""
    last: dict[int, float] = {}

    def value(series: Series, _t: int, _recorded: float) -> float | None:
        """Return the series' cached last value before the cut-off, or None if it had none."""
        if id(series) not in last:
            past = [found for time, found in zip(series.times, series.values, strict=True) if time < before]
            last[id(series)] = past[-1] if past else STALE
        return None if is_stale(last[id(series)]) else last[id(series)]

    return value


def _at(series: Series, tick: int) -> float | None:
    """Return the value of a series at exactly ``tick``, or None if it is missing or stale."""
    place = bisect_left(series.times, tick)
    there = place < len(series.times) and series.times[place] == tick
    return series.values[place] if there and not is_stale(series.values[place]) else None


def _changed(record: Record, indicator: Indicator, stretch: _Stretch, value: Value) -> Record:
    """Return a copy of the record in which the series that the indicator's query selects are distorted."""
    try:
        query = parse(indicator.query)
    except PromQLError:
        return record
    ticks = tuple(a_round.tick for a_round in record.samples.rounds.get(indicator.source, ()) if stretch.holds(a_round.tick))
    view = PrometheusView(query, Facts(record.entries).scrape_config)

    def selected(one: Series) -> bool:
        """Return whether a selector of the query matches the series."""
        return any(view.selects(selector, one.labels) for selector in query.selectors)

    series = {
        name: tuple(_rewritten(one, ticks, stretch, value) if selected(one) else one for one in several)
        for name, several in record.samples.series.items()
    }
    return replace(record, samples=Samples(rounds=record.samples.rounds, series=series))


def _rewritten(series: Series, ticks: Sequence[int], stretch: _Stretch, value: Value) -> Series:
    """Return a copy of a series whose values in the period are replaced at each of ``ticks``."""
    recorded = dict(zip(series.times, series.values, strict=True))
    changed = {time: found for time, found in recorded.items() if not stretch.holds(time)}
    for tick in ticks:
        new = value(series, tick, recorded.get(tick, STALE))
        changed[tick] = STALE if new is None else new
    times = tuple(sorted(changed))
    return Series(series.labels, times, tuple(changed[time] for time in times))


def _silenced(record: Record, indicator: Indicator, stretch: _Stretch) -> Record:
    """Return a copy of the record without the rounds of the indicator's source during the period."""
    rounds = {
        source: tuple(one for one in several if source != indicator.source or not stretch.holds(one.tick))
        for source, several in record.samples.rounds.items()
    }
    return replace(record, samples=Samples(rounds=rounds, series=record.samples.series))
