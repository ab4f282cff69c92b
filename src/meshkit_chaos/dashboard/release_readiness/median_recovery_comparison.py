"""The median recovery time of a scenario in a release, compared with the previous and the fastest release.

A median is an interval, because each measured time is an interval. Its width does not reflect how few results there are. A
release is therefore called slower only if its whole interval lies above the other and a statistical test agrees, which never
happens with few results.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

from msgspec import Struct

from meshkit_chaos.gate.exact_statistics import TimeInterval, interval_median
from meshkit_chaos.history.data_model import ResultCell
from meshkit_chaos.text_formatting import format_count, format_measured_time
from meshkit_chaos.trends.change_points import slowdown_p_value
from meshkit_chaos.trends.release_grouping import Release


class Median(Struct, frozen=True, kw_only=True):
    """The median recovery time in one release, as an interval in nanoseconds.

    ``hi`` is None if at least half of the results had no upper bound.
    """

    release: str
    lo: int
    hi: int | None
    results: int

    @property
    def words(self) -> str:
        """The median interval, formatted for display."""
        return format_measured_time(self.lo, self.hi)

    @property
    def text_with_count(self) -> str:
        """The formatted median followed by the number of results, which may be small for an old release."""
        return f"{self.words} ({format_count(self.results, 'result')})"

    @property
    def slowness(self) -> tuple[float, int]:
        """A sort key that orders medians from fastest to slowest, with unbounded medians last."""
        return inf if self.hi is None else float(self.hi), self.lo


class MedianTimes(Struct, frozen=True, kw_only=True):
    """The median times of one objective in a release and in earlier releases.

    ``own`` belongs to this release, ``before`` to the latest earlier release with times, and ``best`` to the fastest earlier
    release. ``slower`` is true if this release is significantly slower than ``before``.
    """

    objective: str
    own: Median
    before: Median | None = None
    best: Median | None = None
    slower: bool = False

    @property
    def sentence(self) -> str:
        """A sentence that compares this release's median with the previous and the best release."""
        parts = [f"{self.objective}: {self.own.words}, the median of {format_count(self.own.results, 'result')}"]
        if self.before is not None:
            parts.append(
                f"{'significantly slower than ' if self.slower else ''}{self.before.release}: {self.before.text_with_count}"
            )
        if self.best is not None and self.before is not None and self.best.release != self.before.release:
            parts.append(f"best {self.best.release}: {self.best.text_with_count}")
        return "; ".join(parts)


def compare_median_times(
    columns: Sequence[Sequence[ResultCell]], releases: Sequence[Release], column: int, *, level: float
) -> MedianTimes | None:
    """Compare a scenario's median recovery time in the release at index ``column`` with earlier releases.

    Returns None if that release has no times. ``columns`` holds the timed results of each release. Times are compared only for
    the same objective, environment class and range of injection times. ``level`` is the maximum probability of calling a
    release slower although nothing changed.
    """
    if not columns[column]:
        return None
    newest = columns[column][0]
    timed = [
        (one.name, _comparable_times(cells, newest)) for one, cells in zip(releases[column:], columns[column:], strict=True)
    ]
    own, *earlier = [(_compute_median(name, spans), spans) for name, spans in timed if spans]
    before, old = earlier[0] if earlier else (None, [])
    return MedianTimes(
        objective=newest.slowest,
        own=own[0],
        before=before,
        best=min((one for one, _ in earlier), key=lambda one: one.slowness, default=None),
        slower=before is not None and _is_entirely_above(own[0], before) and slowdown_p_value(old, own[1]) <= level,
    )


def _is_entirely_above(current: Median, previous: Median) -> bool:
    """Return whether the whole interval of the current median lies above the previous median."""
    return previous.hi is not None and current.lo > previous.hi


def _is_comparable(cell: ResultCell, newest: ResultCell) -> bool:
    """Return whether the recovery times of two results can be compared.

    They must have the same range of injection times, slowest objective and environment class.
    """
    same_window = cell.window == newest.window
    return same_window and cell.slowest == newest.slowest and cell.environment_class == newest.environment_class


def _comparable_times(cells: Sequence[ResultCell], newest: ResultCell) -> list[TimeInterval]:
    """Return the time intervals of the results that are comparable with the newest result."""
    return [TimeInterval(cell.lo, cell.hi) for cell in cells if cell.lo is not None and _is_comparable(cell, newest)]


def _compute_median(release: str, spans: Sequence[TimeInterval]) -> Median:
    """Compute the median interval of a release's times."""
    upper = interval_median(spans, upper=True)
    hi = None if upper == inf else int(upper)
    return Median(release=release, lo=int(interval_median(spans, upper=False)), hi=hi, results=len(spans))
