"""A cache for results that stay valid until the newest value of a recorded series changes.

Values such as the current leader rarely change, but they are evaluated in every round. One pass over each series finds all
changes.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import chain, compress
from operator import ne, sub
from typing import Generic, TypeVar

from meshkit_chaos.promql.evaluation_settings import EvaluationSettings
from meshkit_chaos.promql.series_and_storage_types import Series, SeriesLike, Storage

Value = TypeVar("Value")


class ChangeCache(Generic[Value]):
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
        yield from compress(later, map(ne, bits, bits[1:]))
    for index, gap in enumerate(map(sub, later, times)):
        if gap > lifetime:
            yield from (times[index] + lifetime, later[index])
