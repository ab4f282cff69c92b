"""Selection of series and samples from storage: by selector, at an instant, and in a range."""

from __future__ import annotations

import math
from array import array
from bisect import bisect_right
from collections.abc import Callable, Sequence

from meshkit_chaos.promql.evaluation_settings import EvaluationSettings
from meshkit_chaos.promql.prometheus_target_label_view import AS_STORED, LabelView
from meshkit_chaos.promql.range_functions import Window
from meshkit_chaos.promql.series_and_storage_types import Labels, SeriesLike, Storage, is_stale
from meshkit_chaos.promql.syntax_tree import Selector
from meshkit_chaos.promql.unchanged_series_cache import ChangeCache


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
        self._newest = ChangeCache(selector.metric, self._read_snapshot)

    def matching_series(self, storage: Storage) -> list[tuple[Labels, SeriesLike]]:
        """Return the series in the storage that the selector matches, each with the labels that the query sees."""
        found = storage.named(self._selector.metric)
        if found is self._last_candidates and isinstance(found, tuple):
            return self._last_matches
        self._last_candidates = found
        self._last_matches = [(labels, series) for series in found if (labels := self._labels(series.labels)) is not None]
        return self._last_matches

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


def select_window(
    series: SeriesLike, labels: Labels, *, start_ns: int, end_ns: int, settings: EvaluationSettings
) -> Window | None:
    """Return a series' samples in a range, without staleness markers; None if there are none."""
    first = bisect_right(series.times, start_ns - 1 if settings.closed else start_ns)
    last = bisect_right(series.times, end_ns)
    if first >= last:
        return None
    times, values = list(series.times[first:last]), list(series.values[first:last])
    if any(map(math.isnan, values)):
        kept = [(time, value) for time, value in zip(times, values, strict=True) if not is_stale(value)]
        times, values = [time for time, _ in kept], [value for _, value in kept]
    return Window(labels, times, values, start_ns, end_ns) if times else None
