"""What a scrape proves if the exporter may answer from a cache.

A page was generated at most the plan's ``page_age`` before its scrape. A series that has changed was generated after the
previous page was served, and no page was generated before its own timestamps. An identical page is no new sample until it has
lasted longer than ``page_age``. Only the metrics that a query reads count, because an exporter may cache a part of its page.
"""

import math
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from msgspec.structs import replace

from meshkit_chaos.slo import Band
from meshkit_chaos.slo.probe import PROBE_SERIES
from meshkit_chaos.slo.promql import EvaluationSettings, Labels, Query, Storage, label
from meshkit_chaos.slo.promql.selection import exporter_timestamps, latest_sample
from meshkit_chaos.verdict.indicators.counters import NEARLY_WHOLE, CounterSpan
from meshkit_chaos.verdict.indicators.points import IndicatorPoint
from meshkit_chaos.verdict.indicators.sample_gaps import find_lookbacks
from meshkit_chaos.verdict.indicators.thresholds import combines_members
from meshkit_chaos.verdict.journal.samples import Round, Samples

_NEVER_CACHED: Final = frozenset({"up", *PROBE_SERIES})
_SETTINGS: Final = EvaluationSettings()
_MS: Final = 10**6
_AVERAGED_ROUNDS: Final = 20
"""The most rounds, beyond the age of the pages, over which a counter's increase is averaged."""


type _Metrics = dict[Labels, float | None]
"""The values of one member's series. NaN is None, so that it equals itself."""


class Pages(NamedTuple):
    """The pages that a query reads in one round.

    ``since`` is the earliest time that they can be from. ``repeated`` names the members whose page is no new sample.
    """

    since: int
    repeated: frozenset[str] = frozenset()


class _Page(NamedTuple):
    """When a member's latest page was ``requested``, can have been generated (``since``), and last counted as a sample."""

    requested: int
    since: int
    sampled: int
    metrics: _Metrics


class PageAges:
    """Tracks how old the pages can be that one query reads. Pass it each scrape round once, oldest first."""

    def __init__(self, query: Query, *, max_age: int) -> None:
        self._selectors = [selector for selector in query.selectors if selector.metric not in _NEVER_CACHED]
        self._query, self._max_age = query, max_age
        self._pages: dict[str, _Page] = {}

    def at(self, storage: Storage, a_round: Round) -> Pages:
        """Return what is known about the pages of the next round."""
        stamps: dict[str, int] = {}
        for labels, stamp in exporter_timestamps(storage, a_round.tick, _SETTINGS):
            if stamp <= a_round.end:  # a clock that runs ahead proves nothing
                member = label(labels, "member")
                stamps[member] = max(stamps.get(member, 0), stamp + _MS)  # exporters truncate to milliseconds
        since, repeated, pages = a_round.start, set[str](), _read_metrics(storage, self._query, a_round.tick)
        for member in filter(self._is_read, _scraped_members(storage, a_round)):
            last, oldest, sampled = self._pages.get(member), a_round.start - self._max_age, a_round.start
            metrics = pages.get(member, {})
            if last is not None and (not metrics or not metrics.items().isdisjoint(last.metrics.items())):
                if last.sampled >= oldest and metrics == last.metrics:
                    repeated.add(member)
                    sampled = last.sampled
                oldest = max(oldest, last.since)
            elif last is not None:
                oldest = max(oldest, last.requested)
            oldest = max(oldest, stamps.get(member, oldest))
            self._pages[member], since = _Page(a_round.start, oldest, sampled, metrics), min(since, oldest)
        return Pages(since, frozenset(repeated))

    def _is_read(self, member: str) -> bool:
        return any(
            all(matcher.matches(member) for matcher in selector.matchers if matcher.name == "member")
            for selector in self._selectors
        )


def _scraped_members(storage: Storage, a_round: Round) -> Iterator[str]:
    for series in storage.named("up"):
        if latest_sample(series, a_round.tick, _SETTINGS) == (a_round.tick, 1.0):
            yield label(series.labels, "member")


class _Counted(NamedTuple):
    """The increase that one round showed, on pages that were generated between ``since`` and ``end``."""

    increase: float
    since: int
    end: int


class _Rate(NamedTuple):
    """A member's increase per interval between its last two samples, the first of which is no older than ``start``.

    The second is no older than ``since``, and has been repeated in ``repeats`` rounds.
    """

    value: float
    start: int
    since: int
    repeats: int = 0


class CachedCounter:
    """Corrects the state of an indicator with ``kind: event`` for pages whose time is uncertain.

    A cache shows a steady counter as 0, 20, 0, 20. So a repeated page keeps its member's last increase, and an increase is bad
    only if that holds whenever the pages were generated. Pass it each round once, oldest first.
    """

    def __init__(self, band: Band, *, every: int, max_age: int) -> None:
        self._band, self._every = band, every
        self._counted: deque[_Counted] = deque(maxlen=_AVERAGED_ROUNDS + 2 * math.ceil(max_age / every))
        self._rates: dict[str, _Rate] = {}
        self._excess: tuple[IndicatorPoint, frozenset[str]] | None = None

    def correct(self, point: IndicatorPoint, span: CounterSpan, pages: Pages) -> IndicatorPoint:
        """Return the state of a round, given the ``point`` that it would have without a cache."""
        if span.increase is None or span.doubt or not self._counted:
            self._counted.clear()
            self._counted.append(_Counted(0, span.start, span.start if span.increase is not None else span.end))
        self._counted.append(_Counted(span.increase or 0, pages.since, span.end))
        if span.increase is None:
            self._counted.clear()
        if self._band.assess(0) == "good":
            return self._correct_excess(point, span, pages)
        self._rates = {member: self._rate(member, rise, span, pages) for member, rise in span.by_member.items()}
        if point.state == "unknown":
            return point
        value = sum(rate.value for rate in self._rates.values())
        if self._band.assess(value) != "good":
            return self._confirm(replace(point, value=value))
        start = min((rate.start for rate in self._rates.values()), default=point.start)
        return _reach_back(replace(point, state="good", value=value), start)

    def _correct_excess(self, point: IndicatorPoint, span: CounterSpan, pages: Pages) -> IndicatorPoint:
        """Correct a counter that must not rise too much. A cache delays an increase, and loses none."""
        if point.state == "bad":
            point = self._confirm(point)
            self._excess = point, frozenset(member for member, rise in span.by_member.items() if rise)
        elif point.state == "good" and self._excess is not None and (waiting := self._excess[1] & pages.repeated):
            point = replace(self._excess[0], tick=point.tick)
            self._excess = point, waiting
        else:
            self._excess = None
        return point

    def _rate(self, member: str, rise: float, span: CounterSpan, pages: Pages) -> _Rate:
        last = self._rates.get(member)
        if last is None:
            return _Rate(rise, span.start, pages.since)
        if member in pages.repeated:
            return last._replace(repeats=last.repeats + 1)
        return _Rate(rise / (last.repeats + 1), last.since, pages.since)

    def _confirm(self, point: IndicatorPoint) -> IndicatorPoint:
        """Return a bad point for the shortest period that certainly had a bad interval, or else an unknown point."""
        total, last = 0.0, self._counted[-1]
        for later, first in pairwise(reversed(self._counted)):
            total += later.increase
            shortest, longest = (last.since - first.end) / self._every, (last.end - first.since) / self._every
            most, least = total / shortest if shortest >= NEARLY_WHOLE else math.inf, total / longest
            if most <= self._band.value and self._band.assess(most) == "bad" and self._band.assess(0) == "bad":
                return _reach_back(replace(point, state="bad"), first.end)
            least = math.ceil(least) if total.is_integer() else least  # whole events cannot be spread more evenly
            if least >= max(self._band.value, self._band.upper or 0) and self._band.assess(least) == "bad" and total:
                if later is last:
                    return replace(point, state="bad")
                return _reach_back(replace(point, state="bad", rose=point.rose and ((first.since, last.end),)), first.since)
        return replace(point, state="unknown", reason="the pages may be cached, so the increase within one interval is unknown")


def _reach_back(point: IndicatorPoint, start: int) -> IndicatorPoint:
    return replace(point, start=start, cached=point.requested - start)


def discount_cache_effects(points: Sequence[IndicatorPoint], query: Query, samples: Samples) -> list[IndicatorPoint]:
    """Make an outage unknown if it was no longer than its pages were old, and a cache alone can have caused it.

    Pages of different ages can show both sides of a handover at once, and a repeated page distorts a short range.
    """
    result = list(points)
    has_range, combines = any(find_lookbacks(query.root)), combines_members(query)
    for state, group in groupby(range(len(points)), key=lambda index: points[index].state):
        first, *_, last = [*group] * 2
        if state != "bad" or first == 0 or last == len(points) - 1 or points[last].start > points[first].end:
            continue
        if not points[last].cached:
            continue
        began = _changed_members(samples, query, points[first - 1].tick, points[first].tick)
        ended = _changed_members(samples, query, points[last].tick, points[last + 1].tick)
        is_handover = combines and began and ended and began.isdisjoint(ended)
        ticks = [point.tick for point in points[max(0, first - 2) : last + 1]]
        if is_handover or (has_range and any(_has_repeated_page(samples, query, *pair) for pair in pairwise(ticks))):
            reason = "cached pages alone can have made it look bad"
            result[first : last + 1] = (replace(point, state="unknown", reason=reason) for point in points[first : last + 1])
    return result


def _changed_members(storage: Storage, query: Query, earlier: int, later: int) -> set[str]:
    """Return the members whose pages had different values for a query's metrics in two rounds."""
    before = _read_metrics(storage, query, earlier)
    return {
        member for member, metrics in _read_metrics(storage, query, later).items() if before.get(member, metrics) != metrics
    }


def _has_repeated_page(storage: Storage, query: Query, earlier: int, later: int) -> bool:
    before = _read_metrics(storage, query, earlier)
    return any(before.get(member) == metrics for member, metrics in _read_metrics(storage, query, later).items())


def _read_metrics(storage: Storage, query: Query, tick: int) -> dict[str, _Metrics]:
    """Return the values of a query's metrics in one round, by member."""
    pages: dict[str, _Metrics] = {}
    for metric in {selector.metric for selector in query.selectors} - _NEVER_CACHED:
        for series in storage.named(metric):
            if sample := latest_sample(series, tick, _SETTINGS):
                values = pages.setdefault(label(series.labels, "member"), {})
                values[series.labels] = None if math.isnan(sample[1]) else sample[1]
    return pages
