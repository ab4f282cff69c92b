"""Rendering of a trend as a one-line text sparkline, for channels that cannot show images.

The line has the trend's label, a bar for each value, the newest value and the limit. A missing value is a dot, never a low bar.
"""

from __future__ import annotations

import math
from typing import Final

from meshkit_chaos.deliver.message import Trend

BARS: Final = "▁▂▃▄▅▆▇█"
ABSENT: Final = "·"
MOST: Final = 30


def sparkline(trend: Trend) -> str:
    """Format a trend with its label, such as ``convergence ▁▁▂·█ 9.8s, limit 5s``."""
    return f"{trend.label} {figures(trend)}"


def figures(trend: Trend) -> str:
    """Format a trend without its label: the bars, the newest value and the limit."""
    values = tuple(value if value is not None and math.isfinite(value) else None for value in trend.values[-MOST:])
    newest = values[-1] if values else None
    said = "newest: no value" if newest is None else f"{_number(newest)}{trend.unit}"
    limit = f", limit {_number(trend.limit)}{trend.unit}" if trend.limit is not None and math.isfinite(trend.limit) else ""
    return f"{bars(values)} {said}{limit}"


def bars(values: tuple[float | None, ...]) -> str:
    """Return one bar character per value, scaled from the minimum to the maximum. Equal values give the lowest bar."""
    there = [value for value in values if value is not None]
    if not there:
        return ABSENT * len(values)
    low, span = min(there), max(there) - min(there)
    return "".join(ABSENT if value is None else BARS[_height(value - low, span)] for value in values)


def _height(above: float, span: float) -> int:
    """Return the index of the bar character for a value that is ``offset`` above the minimum of a range ``span``."""
    share = above / span if span > 0 and math.isfinite(span) else 0.0
    return min(len(BARS) - 1, int(share * len(BARS)))


def _number(value: float) -> str:
    """Format a number compactly: three significant digits below 1000, then whole numbers, then scientific notation."""
    return f"{value:.3g}" if abs(value) < 1000 else f"{value:.0f}" if abs(value) < 10**9 else f"{value:.3e}"
