"""Computes an indicator's series from a record: one good, bad or unknown point per round, with the reason.

Anything that the run did not record is unknown, and raises no error.
"""

import dataclasses
import difflib
import re
from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import Final

from msgspec.structs import replace

from meshkit_chaos.slo import Band, Indicator, IndicatorKind, Probe
from meshkit_chaos.slo.promql import EvaluationSettings, PromQLError, parse
from meshkit_chaos.verdict.indicators import (
    SCRAPE,
    IndicatorPoint,
    IndicatorTracker,
    JournalFacts,
    describe_unrecorded,
    probes_by_name,
)
from meshkit_chaos.verdict.indicators.cached_pages import discount_cache_effects
from meshkit_chaos.verdict.indicators.pending_alerts import settle_pending
from meshkit_chaos.verdict.indicators.tracker import unknown_point
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.objectives.estimator import Reading

_MAX_LISTED_VALUES: Final = 3
_ORIGINAL: Final = "record without excused samples"
_VALUE: Final = re.compile(r"(?: =|the value) [^ ,]+")


def series_of(record: Record, indicator: Indicator) -> tuple[IndicatorPoint, ...]:
    """Return an indicator's good, bad or unknown result for each sampling round of a run, oldest first.

    The result is cached.
    """
    return record.cached(repr(indicator), lambda: _compute_series(record, indicator))


def with_excused_samples(record: Record, ticks: Iterable[int]) -> Record:
    """Return a record in which the bad samples at ``ticks`` are unknown. It shares the evaluated queries with ``record``."""
    changed = dataclasses.replace(record, excused=frozenset(ticks))
    changed.cached(_ORIGINAL, lambda: _find_original(record) or record)
    return changed


def _find_original(record: Record) -> Record | None:
    return record.cached(_ORIGINAL, lambda: None)


def _compute_series(record: Record, indicator: Indicator) -> tuple[IndicatorPoint, ...]:
    if (original := _find_original(record)) is not None:
        return tuple(_mask_if_excused(record, point) for point in series_of(original, indicator))
    tracker = IndicatorTracker(indicator, _collect_probes(record, indicator))
    rounds = record.samples.rounds_of(tracker.source)
    if reason := _describe_unrecorded(record, indicator):
        return tuple(unknown_point(round_, reason) for round_ in rounds)
    facts = JournalFacts(record.entries)
    points = [point for round_ in rounds if (point := tracker.at(record.samples, round_, facts)) is not None]
    if indicator.kind == "state" and not indicator.pending_for and any(point.cached for point in points):
        points = discount_cache_effects(points, parse(indicator.query), record.samples)
    return tuple(_mask_if_excused(record, point) for point in settle_pending(points, indicator))


def _mask_if_excused(record: Record, point: IndicatorPoint) -> IndicatorPoint:
    is_excused = point.state == "bad" and point.tick in record.excused
    return replace(point, state="unknown", reason="the sample is excused") if is_excused else point


def _collect_probes(record: Record, indicator: Indicator) -> dict[str, Probe]:
    """Return the run's probes by name, plus the probe of ``indicator``.

    That probe may be new if the record is being evaluated again with a modified scenario.
    """
    return probes_by_name((indicator, *(record.started.plan.scenario.indicators if record.started is not None else ())))


def _describe_unrecorded(record: Record, indicator: Indicator) -> str:
    """Explain why a run's record lacks the data to evaluate an indicator whose query was changed after the run.

    Return an empty string if the data is there.
    """
    recorded = record.started.plan.scenario.indicators if record.started is not None else ()
    if not recorded or any(one.query == indicator.query for one in recorded):
        return ""
    try:
        query = parse(indicator.query)
    except PromQLError:
        return ""  # every round reports the parse error
    elsewhere = record.first(ev.SourceDescribed) is not None
    return describe_unrecorded(query, recorded, kept=record.samples.series, by_matchers=elsewhere)


def evaluation_settings(record: Record, source: str) -> EvaluationSettings:
    """Return the PromQL settings of a source's server. The built-in scraping evaluates like Prometheus 3."""
    return JournalFacts(record.entries).settings(source)


def sampling_interval(record: Record, indicator: Indicator) -> int:
    """Return the nominal time between two scrapes or probes of an indicator's source, in ns."""
    probes = _collect_probes(record, indicator)
    source = IndicatorTracker(indicator, probes).source
    if source != SCRAPE and source in probes:
        return probes[source].every.ns
    return record.started.plan.round_every.ns if record.started is not None else 0


def effective_kind(indicator: Indicator) -> IndicatorKind:
    """Return whether an indicator is evaluated as a count of bad events, or as a state that is good or bad.

    A counter that must keep rising counts as a state, because a good interval only shows that it rose at some time in that
    interval.
    """
    return "event" if indicator.kind == "event" and indicator.band.assess(0) == "good" else "state"


def to_readings(points: tuple[IndicatorPoint, ...], band: Band) -> tuple[Reading, ...]:
    """Convert an indicator's evaluated samples to the input of the recovery time estimator.

    ``band`` is the threshold that defines good values.
    """
    return tuple(
        Reading(
            tick=point.tick,
            start=point.start,
            end=point.end,
            state=point.state,
            beyond=distance_outside(band, point.value),
            cached=point.cached,
        )
        for point in points
    )


def distance_outside(band: Band, value: float | None) -> float:
    """Return how far a value is outside the threshold ``band``, or 0 if it is not bad."""
    if value is None or band.assess(value) != "bad":
        return 0.0
    if band.upper is not None and value > band.upper:
        return value - band.upper
    return abs(value - band.value)


def describe_bad_values(record: Record, points: Iterable[IndicatorPoint], indicator: Indicator) -> str:
    """Describe an indicator's bad values, such as ``one-leader was 0, then 2 (expected == 1)``.

    This distinguishes a missing leader from a second one.
    """
    bad = [point for point in points if point.state == "bad" and point.value is not None]
    if not bad or indicator.kind == "event":
        return ""
    reasons = [point.reason for point in bad if point.reason]
    if not reasons and not indicator.alert:
        tracker, facts = IndicatorTracker(indicator, _collect_probes(record, indicator)), JournalFacts(record.entries)
        reasons = [named for point in (bad[0], bad[-1]) if (named := tracker.name_culprits(record.samples, point, facts))]
    reason = "; and at the end ".join(dict.fromkeys((*reasons[:1], *reasons[-1:])))
    if indicator.alert:
        return f"{indicator.name}: {_describe_fired_series(reasons)}"
    values = [value for value, _ in groupby(f"{point.value:g}" for point in bad)]
    history = ", then ".join(values[:_MAX_LISTED_VALUES]) + (f", … {values[-1]}" if len(values) > _MAX_LISTED_VALUES else "")
    return f"{indicator.name} was {history} (expected {indicator.band})" + (f": {reason}" if reason else "")


def _describe_fired_series(reasons: Sequence[str]) -> str:
    """Describe the first and last series for which an alert fired, given the explanations of its bad samples.

    Prometheus times ``for`` separately for each series.
    """
    if len(series := [_VALUE.sub("", reason) for reason in reasons]) < 2 or series[0] == series[-1]:
        return next(iter(reasons), "")
    return f"{reasons[0]}, and later {reasons[-1]}; unlike `for`, `tolerate` joins the outages of different series"


def missing_metrics_hint(record: Record, query: str) -> str:
    """Return a hint that lists a query's metric names that were never recorded, with similar names."""
    try:
        names = parse(query).metric_names
    except PromQLError:
        return ""
    recorded = sorted(record.samples.series)
    similar = {event.metric: event.near for _, event in record.of(ev.MetricMissing)}
    others = {event.metric: event.others for _, event in record.of(ev.MetricMissing) if event.others}
    unmatched = [event for _, event in record.of(ev.MetricMissing) if event.matcher and event.metric in names]
    hints = [event.matcher for event in unmatched]
    for name in names:
        if name in record.samples.series or any(event.metric == name for event in unmatched):
            continue
        if name in others:
            hints.append(f"no member exports {name}: {others[name]}")
            continue
        near = similar.get(name) or tuple(difflib.get_close_matches(name, recorded, n=3, cutoff=0.6))
        hints.append(f"no series named {name} was recorded" + (f"; similar names: {', '.join(near)}" if near else ""))
    return "; ".join(hints)
