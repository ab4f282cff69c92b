"""Select series and samples from storage, with the timestamps that targets put on them, and cache results until a series
changes.
"""

import math
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from itertools import chain, compress
from operator import ne, sub
from typing import Final

from msgspec import Struct

from meshkit_chaos.slo.promql.label_sets import drop_metric_name
from meshkit_chaos.slo.promql.range_functions import Window
from meshkit_chaos.slo.promql.results import Sample
from meshkit_chaos.slo.promql.storage import (
    EvaluationSettings,
    Labels,
    Series,
    SeriesLike,
    Storage,
    is_stale,
    make_labels,
)
from meshkit_chaos.slo.promql.syntax_tree import Selector
from meshkit_chaos.slo.promql.target_labels import AS_STORED, LabelView

# A cache for results that stay valid until the newest value of a recorded series changes.
#
# Values such as the current leader rarely change, but they are evaluated in every round. One pass over each series finds all
# changes.


class ChangeCache[Value]:
    """A cache of the result of ``read``, which is recomputed only when a series of ``metric`` changes.

    ``read`` may depend only on the newest value of each series. Nothing is cached for series that are still growing.
    """

    def __init__(self, metric: str, read: Callable[[Storage, int, EvaluationSettings], Value]) -> None:
        """Create an empty cache for the function ``read``, whose result depends on the newest values of ``metric``."""
        self._metric, self._read = metric, read
        self._series: Sequence[SeriesLike] | None = None
        self._settings: EvaluationSettings | None = None
        self._changes: list[int] | None = None
        self._last: tuple[int, Value] | None = None

    def at(self, storage: Storage, at_ns: int, settings: EvaluationSettings) -> Value:
        """Return the cached function's result for the stored metrics at the time ``at_ns``.

        The function is called again only if a series of its metric changes between the time of the last call and ``at_ns``.
        """
        series = storage.named(self._metric)
        if series is not self._series or settings is not self._settings:
            finished = isinstance(series, tuple) and all(isinstance(one, Series) for one in series)
            self._series, self._settings, self._changes, self._last = series if finished else None, settings, None, None
            return self._read(storage, at_ns, settings)
        if self._changes is None:
            self._changes = sorted(chain.from_iterable(_change_times(one, settings) for one in series if one.times))
        passed = bisect_right(self._changes, at_ns)
        if self._last is None or self._last[0] != passed:
            self._last = passed, self._read(storage, at_ns, settings)
        return self._last[1]


def _change_times(series: SeriesLike, settings: EvaluationSettings) -> Iterator[int]:
    """Yield the times at which a series starts, changes its value, expires or reappears."""
    times, later = series.times, series.times[1:]
    lifetime = settings.lookback_ns + settings.closed
    bits = array("q", array("d", series.values).tobytes())  # as floats, 0 == -0 and NaN != NaN
    yield from (times[0], times[-1] + lifetime)
    if bits[:-1] != bits[1:]:
        yield from compress(later, map(ne, bits, bits[1:], strict=False))
    for index, gap in enumerate(map(sub, later, times, strict=False)):
        if gap > lifetime:
            yield from (times[index] + lifetime, later[index])


class _Outline(Struct):
    """The ``breaks`` of a series from index ``first`` to ``last``: the samples that decrease, are NaN, or follow a NaN."""

    series: SeriesLike
    first: int
    last: int
    breaks: list[int]


class _IdleState(Struct):
    """How many of the first samples of a series are known to be zero or ``stale``, and the series' rate while that lasts."""

    series: SeriesLike
    rate: Sample
    checked: int = 0
    stale: int = 0


class Selection:
    """The stored series that one PromQL selector matches, cached by label set because the storage grows with each scrape.

    If the storage returns the same tuple again, the whole result is reused. ``only`` is an additional filter. Label sets are
    returned as ``view`` shows them, and the stored labels remain available on each series.
    """

    def __init__(
        self, selector: Selector, view: LabelView = AS_STORED, *, only: Callable[[Labels], bool] = lambda _: True
    ) -> None:
        """Prepare to find the series that a PromQL selector matches.

        ``view`` translates stored labels to those that the query sees, and ``only`` is an additional filter on stored labels.
        """
        self._selector, self._view, self._only = selector, view, only
        self._known: dict[Labels, Labels | None] = {}
        self._last_candidates: Sequence[SeriesLike] = ()
        self._last_matches: list[tuple[Labels, SeriesLike]] = []
        self._outlines: dict[int, _Outline] = {}
        self._idle: dict[int, _IdleState] = {}
        self._newest = ChangeCache(selector.metric, self._read_snapshot)

    def matching_series(self, storage: Storage) -> list[tuple[Labels, SeriesLike]]:
        """Return the series in the storage that the selector matches, each with the labels that the query sees."""
        found = storage.named(self._selector.metric)
        if found is self._last_candidates and isinstance(found, tuple):
            return self._last_matches
        self._last_candidates = found
        self._last_matches = [(labels, series) for series in found if (labels := self._labels(series.labels)) is not None]
        return self._last_matches

    def split_idle(self, storage: Storage, start_ns: int, end_ns: int) -> tuple[list[Sample], list[tuple[Labels, SeriesLike]]]:
        """Return the rates of the matching counters that have always been zero, and the other matching series.

        Exporters create a counter for every combination of labels, so most are idle. Those need no calculation, provided that
        they have two samples in the range.
        """
        rates, others = [], []
        for match in self.matching_series(storage):
            labels, series = match
            known = self._idle.get(id(labels))  # cheaper than hashing the labels
            if known is None or known.series is not series:
                known = self._idle[id(labels)] = _IdleState(series, Sample(drop_metric_name(labels), 0.0))
            count = bisect_right(series.times, end_ns)
            while known.checked < count and (not (value := series.values[known.checked]) or is_stale(value)):
                known.checked += 1
                known.stale += bool(value)
            second_last = count - known.stale - 2
            if known.checked >= count and second_last >= 0 and series.times[second_last] > start_ns:
                rates.append(known.rate)
            else:
                others.append(match)
        return rates, others

    def outline(self, series: SeriesLike, labels: Labels, start_ns: int, end_ns: int, *, closed: bool) -> Window | None:
        """Return a range of a matching series like ``select_window``, but only the samples that ``OUTLINE_FUNCTIONS`` need.

        Each sample is examined once, so the cost of a round does not grow with the length of the range.
        """
        times, values = series.times, series.values
        first, last = bisect_right(times, start_ns - closed), bisect_right(times, end_ns) - 1
        if first > last:
            return None
        known = self._outlines.get(id(labels))
        if known is None or known.series is not series or not known.first <= first <= known.last + 1:
            known = self._outlines[id(labels)] = _Outline(series, first, first - 1, [])
        breaks = known.breaks
        while known.last < last:
            index = known.last = known.last + 1
            if not values[index] >= values[index - 1 if index else 0]:  # also true for NaN
                breaks.append(index)
        if first < last and (not breaks or breaks[-1] <= first):
            return Window(
                labels, [times[first], times[last]], [values[first], values[last]], start_ns, end_ns, last - first - 1
            )
        inside = breaks[bisect_right(breaks, first) : bisect_left(breaks, last + 1)]
        needed = sorted({first, last, *inside, *(index - 1 for index in inside)})
        kept = [index for index in needed if not is_stale(values[index])]
        if not kept:
            return None
        omitted = last - first + 1 - len(needed)
        return Window(labels, [times[index] for index in kept], [values[index] for index in kept], start_ns, end_ns, omitted)

    def newest(self, storage: Storage, at_ns: int, settings: EvaluationSettings) -> tuple[list[Labels], bytes]:
        """Return the labels and values that the instant selector reads at a time, for use as a cache key.

        The values are raw bytes, because as floats 0 equals -0 and NaN equals nothing.
        """
        return self._newest.at(storage, at_ns - self._selector.offset_ns, settings)

    def _read_snapshot(self, storage: Storage, at_ns: int, settings: EvaluationSettings) -> tuple[list[Labels], bytes]:
        """Return the labels and packed newest values of the matching series within the lookback, without the cache."""
        oldest = at_ns - settings.lookback_ns + (0 if settings.closed else 1)
        label_sets, values = [], []
        for labels, series in self.matching_series(storage):
            index = bisect_right(series.times, at_ns) - 1
            if index >= 0 and series.times[index] >= oldest:
                label_sets.append(labels)
                values.append(series.values[index])
        return label_sets, array("d", values).tobytes()

    def _labels(self, stored: Labels) -> Labels | None:
        """Return the label set that the query sees, or None if the selector does not match the series."""
        if stored not in self._known:
            wanted = self._view.selects(self._selector, stored) and self._only(stored)
            self._known[stored] = self._view.shown(stored) if wanted else None
        return self._known[stored]


def latest_sample(series: SeriesLike, at_ns: int, settings: EvaluationSettings) -> tuple[int, float] | None:
    """Return the time and value of the newest sample up to ``at_ns``; None if it is stale or beyond the lookback."""
    index = bisect_right(series.times, at_ns) - 1
    if index < 0:
        return None
    time, value = series.times[index], series.values[index]
    oldest = at_ns - settings.lookback_ns
    if time < oldest or (time == oldest and not settings.closed) or (math.isnan(value) and is_stale(value)):
        return None
    return time, value


def select_window(series: SeriesLike, labels: Labels, start_ns: int, end_ns: int, *, closed: bool) -> Window | None:
    """Return a series' samples in a range, without staleness markers; None if there are none. ``closed`` includes the start."""
    first = bisect_right(series.times, start_ns - closed)
    last = bisect_right(series.times, end_ns)
    if first >= last:
        return None
    times, values = list(series.times[first:last]), list(series.values[first:last])
    if any(map(math.isnan, values)):
        kept = [(time, value) for time, value in zip(times, values, strict=True) if not is_stale(value)]
        times, values = [time for time, _ in kept], [value for _, value in kept]
    return Window(labels, times, values, start_ns, end_ns) if times else None


# Storage of the timestamps that a target puts on its own samples.
#
# A sample is stored at the time of its scrape. If it carries a timestamp, a companion series stores its age at that time, in
# seconds. The companion's labels have a prefix, so that no label matcher of a user's query selects it.

_AGE_METRIC: Final = "__sample_age_seconds__"
_PREFIX: Final = "__of_"


@lru_cache(maxsize=65_536)
def age_labels(labels: Labels) -> Labels:
    """Return the labels of the helper series that stores how old a series' samples were when they were scraped."""
    return make_labels(_AGE_METRIC, {f"{_PREFIX}{name}": value for name, value in labels})


@lru_cache(maxsize=65_536)
def _original_labels(companion: Labels) -> Labels:
    """Return the labels of the original series, given those of the helper series that stores the age of its samples."""
    return tuple((name.removeprefix(_PREFIX), value) for name, value in companion if name.startswith(_PREFIX))


def exporter_timestamps(storage: Storage, at_ns: int, settings: EvaluationSettings) -> Iterator[tuple[Labels, int]]:
    """Yield each series whose newest sample at ``at_ns`` was timestamped by its exporter, with that timestamp.

    The timestamp is in ns on the storage's clock.
    """
    for companion in storage.named(_AGE_METRIC):
        if (newest := latest_sample(companion, at_ns, settings)) is not None:
            yield _original_labels(companion.labels), newest[0] - round(newest[1] * 10**9)
