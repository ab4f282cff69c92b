"""The time ranges that the zoom buttons of a run's charts offer: its faults and its recoveries."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.report.chart_axes import TimeAxis
from meshkit_chaos.report.indicator_plot import PlotMark
from meshkit_chaos.run_journal.completed_run_data import FaultWindow

_MAX_RANGES: Final = 5
_MARGIN_SHARE: Final = 0.15
_AROUND_INJECTION_NS: Final = 5 * 10**9


class ZoomRange(Struct, frozen=True, kw_only=True):
    """A named time range to zoom to. ``start`` and ``end`` are seconds from the first injection, as text."""

    name: str
    start: str
    end: str


def find_zoom_ranges(windows: Sequence[FaultWindow], marks: Sequence[PlotMark], *, axis: TimeAxis) -> tuple[ZoomRange, ...]:
    """Return the time ranges that the zoom buttons of a run's charts offer, clamped to the axis.

    They cover the first few periods with an active fault (``windows``), the first few measured recoveries (``marks``), and ±5 s
    around the first injection.
    """
    faults = [(window.intended, axis.end if window.reverted is None else window.reverted) for window in windows]
    named = [
        ("fault" if len(faults) == 1 else f"fault {number}", *span) for number, span in enumerate(faults[:_MAX_RANGES], start=1)
    ]
    recoveries = {(mark.acted[0], mark.hi): mark.name for mark in marks if mark.hi is not None and mark.hi > mark.acted[1]}
    one = len(recoveries) == 1
    named += [
        ("convergence" if one else name, start, end)
        for (start, end), name in list(recoveries.items())[:_MAX_RANGES]
        if end is not None
    ]
    found = [
        _clamp_range(name, start - _margin(start, end), end + _margin(start, end), axis=axis) for name, start, end in named
    ]
    if faults:
        found.append(_clamp_range("±5 s", faults[0][0] - _AROUND_INJECTION_NS, faults[0][0] + _AROUND_INJECTION_NS, axis=axis))
    return tuple(part for part in found if part is not None)


def _margin(start: int, end: int) -> int:
    """Return the padding in ns to add to each side of a zoom range."""
    return round(max(end - start, 10**8) * _MARGIN_SHARE)


def _clamp_range(name: str, start: int, end: int, *, axis: TimeAxis) -> ZoomRange | None:
    """Return a zoom range clamped to the axis, or None if it would be empty or cover the whole axis."""
    start, end = max(start, axis.start), min(end, axis.end)
    if end <= start or (start, end) == (axis.start, axis.end):
        return None
    return ZoomRange(name=name, start=f"{(start - axis.zero) / 1e9:.3f}", end=f"{(end - axis.zero) / 1e9:.3f}")
