"""The median recovery time of a scenario in a release, compared with the previous and the fastest release.

A median is an interval, because each measured time is an interval. Its width does not reflect how few results there are. A
release is therefore called slower only if its whole interval lies above the other and a statistical test agrees, which never
happens with few results.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

from msgspec import Struct

from meshkit_chaos.dashboard.changes.change_points import chance_of_slower
from meshkit_chaos.dashboard.shared.releases import Release
from meshkit_chaos.gate.exact_tests import Span, median
from meshkit_chaos.history.model import Cell
from meshkit_chaos.judge.phrases import counted, say_time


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
        return say_time(self.lo, self.hi)

    @property
    def counted(self) -> str:
        """The formatted median followed by the number of results, which may be small for an old release."""
        return f"{self.words} ({counted(self.results, 'result')})"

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
        parts = [f"{self.objective}: {self.own.words}, the median of {counted(self.own.results, 'result')}"]
        if self.before is not None:
            parts.append(f"{'significantly slower than ' if self.slower else ''}{self.before.release}: {self.before.counted}")
        if self.best is not None and self.before is not None and self.best.release != self.before.release:
            parts.append(f"best {self.best.release}: {self.best.counted}")
        return "; ".join(parts)


def median_times(
    columns: Sequence[Sequence[Cell]], held: Sequence[Release], column: int, *, level: float
) -> MedianTimes | None:
    """Compare the median time of the release at index ``column`` with earlier releases. None if it has no times.

    ``columns`` holds the timed results of each release. Times are compared only for the same objective, environment class and
    injection window. ``level`` is the maximum probability of calling a release slower although nothing changed.
    """
    if not columns[column]:
        return None
    newest = columns[column][0]
    timed = [(one.name, _spans(cells, newest)) for one, cells in zip(held[column:], columns[column:], strict=True)]
    own, *earlier = [(_median(name, spans), spans) for name, spans in timed if spans]
    before, old = earlier[0] if earlier else (None, [])
    return MedianTimes(
        objective=newest.slowest,
        own=own[0],
        before=before,
        best=min((one for one, _ in earlier), key=lambda one: one.slowness, default=None),
        slower=before is not None and _apart(own[0], before) and chance_of_slower(old, own[1]) <= level,
    )


def _apart(own: Median, before: Median) -> bool:
    """Return whether the whole interval of the current median lies above the previous median."""
    return before.hi is not None and own.lo > before.hi


def _alike(cell: Cell, newest: Cell) -> bool:
    """Return whether two results have the same injection window, slowest objective and environment class."""
    struck = cell.window == newest.window
    return struck and cell.slowest == newest.slowest and cell.environment_class == newest.environment_class


def _spans(cells: Sequence[Cell], newest: Cell) -> list[Span]:
    """Return the time intervals of the results that are comparable with the newest result."""
    return [Span(cell.lo, cell.hi) for cell in cells if cell.lo is not None and _alike(cell, newest)]


def _median(release: str, spans: Sequence[Span]) -> Median:
    """Compute the median interval of a release's times."""
    upper = median(spans, upper=True)
    hi = None if upper == inf else int(upper)
    return Median(release=release, lo=int(median(spans, upper=False)), hi=hi, results=len(spans))
