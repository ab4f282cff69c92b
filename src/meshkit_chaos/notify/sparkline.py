"""Rendering of a trend as a one-line text sparkline, for channels that cannot show images.

The line has the trend's label, a bar for each value, the newest value and the limit. A missing value is a dot, never a low bar.
"""

from __future__ import annotations

import math
from typing import Final

from meshkit_chaos.notify.message_content import Trend

BARS: Final = "▁▂▃▄▅▆▇█"
NO_VALUE: Final = "·"
MAX_VALUES: Final = 30


def sparkline(trend: Trend) -> str:
    """Format a trend with its label, such as ``convergence ▁▁▂·█ 9.8s, limit 5s``."""
    return f"{trend.label} {format_trend_values(trend)}"


def format_trend_values(trend: Trend) -> str:
    """Format a series of values as a text sparkline without a label: the bars, the newest value and the limit."""
    values = tuple(value if value is not None and math.isfinite(value) else None for value in trend.values[-MAX_VALUES:])
    newest = values[-1] if values else None
    latest = "newest: no value" if newest is None else f"{_format_number(newest)}{trend.unit}"
    limit = (
        f", limit {_format_number(trend.limit)}{trend.unit}" if trend.limit is not None and math.isfinite(trend.limit) else ""
    )
    return f"{render_bars(values)} {latest}{limit}"


def render_bars(values: tuple[float | None, ...]) -> str:
    """Return one bar character per value, scaled from the minimum to the maximum. Equal values give the lowest bar."""
    present = [value for value in values if value is not None]
    if not present:
        return NO_VALUE * len(values)
    low, span = min(present), max(present) - min(present)
    return "".join(NO_VALUE if value is None else BARS[_bar_index(value - low, span)] for value in values)


def _bar_index(offset: float, span: float) -> int:
    """Return the index of the bar character for a value that is ``offset`` above the minimum of a range ``span``."""
    share = offset / span if span > 0 and math.isfinite(span) else 0.0
    return min(len(BARS) - 1, int(share * len(BARS)))


def _format_number(value: float) -> str:
    """Format a number compactly: three significant digits below 1000, then whole numbers, then scientific notation."""
    return f"{value:.3g}" if abs(value) < 1000 else f"{value:.0f}" if abs(value) < 10**9 else f"{value:.3e}"
