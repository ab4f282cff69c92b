"""Detection of a stalled or restarted Prometheus from its own samples."""

from __future__ import annotations

from bisect import bisect_right
from itertools import pairwise
from typing import Final

from meshkit_chaos.promql import EvaluationSettings, SeriesLike, Storage
from meshkit_chaos.promql.series_and_storage_types import is_stale
from meshkit_chaos.promql.series_selection import latest_sample

_STALL_INTERVALS: Final = 2.5
"""The number of scrape intervals without any scrape that count as a stall."""
_OVERRUN_INTERVALS: Final = 1.5
"""The scrape duration, in intervals, that indicates a stalled server. A timeout is at most one interval."""


def last_sample_times(series: SeriesLike, until_ns: int, count: int) -> list[int]:
    """Return the times of the last ``count`` samples up to a time, oldest first and without staleness markers."""
    end = bisect_right(series.times, until_ns)
    return [series.times[place] for place in range(max(0, end - 2 * count), end) if not is_stale(series.values[place])][-count:]


def has_just_resumed(storage: Storage, tick: int, every: int) -> bool:
    """Return whether the newest scrape is the first after a period in which no target was scraped."""
    recent = [times for series in storage.named("up") if (times := last_sample_times(series, tick, 4))]
    gaps = [(times[-2], times[-1], _scrape_interval(times, every)) for times in recent if len(times) > 2]
    return any(
        not any(start + spacing < at < end - spacing for times in recent for at in times)
        and not any(times[0] > start + spacing and len(times) > 2 for times in recent)
        for start, end, spacing in gaps
        if end - start > _STALL_INTERVALS * spacing
    )


def scrape_overran(storage: Storage, tick: int, every: int) -> bool:
    """Return whether the newest scrape of any target took longer than its timeout allows."""
    for series in storage.named("scrape_duration_seconds"):
        sample, times = latest_sample(series, tick, EvaluationSettings()), last_sample_times(series, tick, 4)
        if sample is not None and len(times) > 1 and sample[1] * 10**9 > _OVERRUN_INTERVALS * _scrape_interval(times, every):
            return True
    return False


def _scrape_interval(times: list[int], every: int) -> int:
    """Return the observed scrape interval, which is at least ``every``. A server may scrape less often than configured."""
    return max(every, min(later - earlier for earlier, later in pairwise(times)))
