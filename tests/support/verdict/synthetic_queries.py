"""Evaluates queries over a synthetic run in which m1 is down from 3 s to 7 s, with addresses, ``up`` and a wall clock."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from msgspec import structs

from meshkit_chaos.slo import Band, Indicator
from meshkit_chaos.slo.promql import Series, is_stale
from meshkit_chaos.verdict.indicators import IndicatorPoint, IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.samples import Samples
from tests.support.verdict.synthetic_run import T0, S, SyntheticRun, Value

WALL_S = 1_767_274_620
"""2026-01-01T13:37:00Z"""
HOLD = 5_500_000_000


def record_of(page: Mapping[str, Value], *, failed: Callable[[str, int], str] = lambda member, at: "") -> Record:
    record = SyntheticRun(series={**page, "up": lambda member, at: 1.0}, failed=failed).record()
    ups = tuple(
        Series(one.labels, one.times, tuple(0.0 if is_stale(value) else value for value in one.values))
        for one in record.samples.series["up"]
    )
    samples = Samples(rounds=record.samples.rounds, series={**record.samples.series, "up": ups})
    entries = tuple(structs.replace(entry, event=_completed(entry.event)) for entry in record.entries)
    return replace(record, entries=entries, samples=samples)


def _completed(event: ev.AnyEvent | ev.Unknown) -> ev.AnyEvent | ev.Unknown:
    if isinstance(event, ev.RunStarted):
        return structs.replace(event, wall_ns=WALL_S * S)
    if isinstance(event, ev.DeployDone):
        members = (structs.replace(one, metrics=f"http://10.0.0.{one.name[1]}:2379/metrics") for one in event.members)
        return ev.DeployDone(members=tuple(members))
    return event


def query_points(record: Record, query: str, good: str = "", **options: Any) -> list[IndicatorPoint]:
    band = Band.parse(good or ("== 0" if options.get("alert") or options.get("kind") else ">= -1"))
    follower, facts = (
        IndicatorTracker(Indicator(name="watched", query=query, band=band, **options), {}),
        JournalFacts(record.entries),
    )
    found = (follower.at(record.samples, one, facts) for one in record.samples.rounds_of("scrape"))
    return [point for point in found if point is not None]


def point_in_hold(record: Record, query: str, good: str = "", **options: Any) -> IndicatorPoint:
    return next(point for point in query_points(record, query, good, **options) if point.tick == T0 + HOLD)


def query_states(record: Record, query: str, good: str = "", **options: Any) -> set[str]:
    """Return the states of a query from 2 s on, when every range has samples."""
    return {point.state for point in query_points(record, query, good, **options) if point.tick >= T0 + 2 * S}
