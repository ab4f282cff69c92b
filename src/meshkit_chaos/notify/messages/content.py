"""The channel-independent content of a notification, and the text form of its trend.

The line has the trend's label, a bar for each value, the newest value and the limit. A missing value is a dot, never a low bar.
"""

import math
from typing import Final, Literal

from msgspec import Struct

# The channel-independent content of a notification, which each channel renders, escapes and shortens itself.
#
# Texts contain no markup and no secrets. Lists are ordered by importance, so a channel that lacks space omits items from the
# end.

Tone = Literal["good", "bad", "unsure", "neutral"]
"""The colour and mark of a message or item. ``unsure`` is never shown as ``good``, because a pass needs evidence."""


class Link(Struct, frozen=True, kw_only=True):
    """A link to more information. It is shown as a link only if ``url`` uses http or https."""

    text: str
    url: str


class Fact(Struct, frozen=True, kw_only=True):
    """A name and its value, such as *commit* and *4f2a91c*."""

    label: str
    value: str


class Point(Struct, frozen=True, kw_only=True):
    """One bullet point of a list in a notification, with an optional link. ``count``: how many items it names."""

    text: str
    tone: Tone = "neutral"
    url: str = ""
    count: int = 1


class Section(Struct, frozen=True, kw_only=True):
    """A list of bullet points under a heading in a notification."""

    heading: str
    points: tuple[Point, ...]


class Trend(Struct, frozen=True, kw_only=True):
    """A series of values for a sparkline, oldest first. None is a nightly run without a value. ``limit`` is in the same
    unit.
    """

    label: str
    values: tuple[float | None, ...]
    limit: float | None = None
    unit: str = "s"


class Message(Struct, frozen=True, kw_only=True):
    """The content of one notification.

    ``title`` and ``lead`` (the first paragraph) are always shown, shortened if necessary. ``command`` is a command to run,
    shown under ``command_label``. ``cause`` is the failure's key, which is used to find its ticket. ``mention`` lists owners by
    the names that scenarios use, which each channel maps to its own accounts.
    """

    title: str
    lead: str
    tone: Tone
    facts: tuple[Fact, ...] = ()
    sections: tuple[Section, ...] = ()
    trend: Trend | None = None
    command: str = ""
    links: tuple[Link, ...] = ()
    cause: str = ""
    mention: tuple[str, ...] = ()
    command_label: str = "To reproduce"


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
